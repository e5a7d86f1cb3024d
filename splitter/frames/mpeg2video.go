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
	return &VideoDepacketizer{
		Rate: 90000, encoding: m.Encoding, codec: rtp.MPEG, current: newPendingFrame(rtp.MPEG),
		previous: newPendingFrame(rtp.MPEG),
	}
}

// addMPEG2 appends an MPEG video payload (RFC 2250 §3.4). After packet loss it waits for the next slice. It reads the
// picture type from the picture header, because ffmpeg's RTP header is wrong for pictures that fit in one packet.
func (u *nalAssembler) addMPEG2(p []byte, contiguous bool) {
	const (
		more     = 4    // T bit, in byte 0: an MPEG-2 extension header follows
		begins   = 0x10 // B bit, in byte 2: the payload starts with a slice or its headers
		backward = 3    // picture type of a B-frame
	)
	header := 4
	if len(p) > 0 && p[0]&more != 0 {
		header = 8
	}
	if len(p) <= header {
		return
	}
	if p[2]&begins != 0 {
		u.fragmentStart = 0
	} else if !contiguous {
		u.fragmentStart = -1
	}
	if u.fragmentStart < 0 {
		return
	}
	p = p[header:]
	if i := bytes.Index(p, []byte{0, 0, 1, 0}); !u.hasSlice && i >= 0 && i+5 < len(p) {
		u.isLeading = p[i+5]>>3&7 == backward
	}
	u.hasSlice = true
	u.key = u.key || bytes.HasPrefix(p, []byte{0, 0, 1, 0xb3})
	u.data = append(u.data, p...)
}
