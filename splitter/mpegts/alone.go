package mpegts

import (
	"bytes"
	"encoding/binary"
)

// Alone takes sound that stands alone, as live playlists may have it beside their pictures (RFC 8216 §3.4): whole frames of AAC, MPEG
// audio or AC-3, behind a tag that says when the first one is heard. If none does, that is at a time of the stream's clock.
func (d *Demuxer) DemuxPackedAudio(b []byte, near int64) error {
	b, at := untagged(b, near)
	if d.tracks == nil {
		v := voiceOf(b)
		if v == nil {
			return ErrNoSupportedTracks
		}
		d.tracks = []*track{d.trackOf(v, 0)}
	}
	t := d.tracks[0]
	if at, ok := d.date(t, at); ok {
		t.voice.frames(t, b, at, true, d.give)
	}
	return d.same(t)
}

// stampOwner names the time that stands before frames of sound that are no transport stream.
const stampOwner = "com.apple.streaming.transportStreamTimestamp\x00"

// untagged is sound without the tags (ID3) before it, and the time that they tell, of 33 bits; near if they tell none.
func untagged(b []byte, near int64) (sound []byte, at int64) {
	at = near & (1<<33 - 1)
	for len(b) > 10 && string(b[:3]) == "ID3" {
		n := min(len(b), 10+int(b[6]&127)<<21+int(b[7]&127)<<14+int(b[8]&127)<<7+int(b[9]&127))
		if i := bytes.Index(b[:n], []byte(stampOwner)); i >= 0 && i+len(stampOwner)+8 <= n {
			at = int64(binary.BigEndian.Uint64(b[i+len(stampOwner):])) & (1<<33 - 1)
		}
		b = b[n:]
	}
	return b, at
}

// voiceOf is the codec of sound that begins with a frame, nil if it is none.
func voiceOf(b []byte) *voice {
	switch {
	case len(b) < 2:
		return nil
	case b[0] == 0x0b:
		return ac3Sound
	case b[1]&0xf6 == 0xf0:
		return aacSound
	}
	return mpegSound
}
