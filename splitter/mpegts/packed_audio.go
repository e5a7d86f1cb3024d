package mpegts

import (
	"weir/splitter/internal/format/codec"
)

// Alone takes sound that stands alone, as live playlists may have it beside their pictures (RFC 8216 §3.4): whole frames of AAC, MPEG
// audio or AC-3, behind a tag that says when the first one is heard. If none does, that is at a time of the stream's clock.
func (d *Demuxer) DemuxPackedAudio(b []byte, near int64) error {
	b, at := codec.CutTimestampTags(b, near)
	if d.tracks == nil {
		v := sniffAudio(b)
		if v == nil {
			return ErrNoSupportedTracks
		}
		d.tracks = []*demuxTrack{d.newCodecTrack(v, 0)}
	}
	t := d.tracks[0]
	if at, ok := d.unwrapPTS(t, at); ok {
		t.format.packetize(t, b, at, true, d.emit)
	}
	return d.checkAudioFormat(t)
}

// voiceOf is the codec of sound that begins with a frame, nil if it is none.
func sniffAudio(b []byte) *streamFormat {
	switch {
	case len(b) < 2:
		return nil
	case b[0] == 0x0b:
		return ac3Format
	case b[1]&0xf6 == 0xf0:
		return adtsFormat
	}
	return mpegAudioFormat
}
