package mpegts

import (
	"weir/splitter/internal/format/codec"
)

// Alone takes sound that stands alone, as live playlists may have it beside their pictures (RFC 8216 §3.4): whole frames of AAC, MPEG
// audio or AC-3, behind a tag that says when the first one is heard. If none does, that is at a time of the stream's clock.
func (d *Demuxer) DemuxPackedAudio(b []byte, near int64) error {
	b, at := codec.CutTimestampTags(b, near)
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
