package frames

import (
	"bytes"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// NewMPEG2Depacketizer returns a depacketizer for an MPEG-1 or MPEG-2 video track, and nil for any other. The Data of
// its access units is the raw elementary stream, without length prefixes or separate parameter sets.
func NewMPEG2Depacketizer(m *sdp.Media) *VideoDepacketizer {
	if m.Type != "video" || rtp.CodecOf(m.Encoding) != rtp.MPEG {
		return nil
	}
	return &VideoDepacketizer{Rate: 90000, encoding: m.Encoding, current: videoFrameAssembler{codec: rtp.MPEG}}
}

// addMPEG2 appends an MPEG video payload (RFC 2250 §3.4). It reads the picture type from the picture header, because
// ffmpeg's RTP header is wrong for pictures that fit in one packet.
func (a *videoFrameAssembler) addMPEG2(p []byte) {
	const (
		more                   = 4             // T bit, in byte 0: an MPEG-2 extension header follows
		backward               = 3             // picture type of a B-frame
		picture, sequence, gop = 0, 0xb3, 0xb8 // start codes
	)
	header := 4
	if p[0]&more != 0 {
		header = 8
	}
	if len(p) <= header {
		return
	}
	p = p[header:]
	if a.slices++; a.slices == 1 {
		if i := bytes.Index(p, []byte{0, 0, 1, picture}); i >= 0 && i+5 < len(p) {
			a.isLeading = p[i+5]>>3&7 == backward
		}
		a.hasStart = len(p) > 3 && bytes.HasPrefix(p, startCode) && (p[3] == picture || p[3] == sequence || p[3] == gop)
	}
	a.key = a.key || bytes.HasPrefix(p, []byte{0, 0, 1, sequence})
	a.data = append(a.data, p...)
}
