package frames

import (
	"bytes"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// TelevisionOf is PicturesOf for MPEG-1 and MPEG-2 video, which only transport streams have. The data of its pictures is as an encoder
// wrote it: there are no units with lengths, and no parameter sets but before the key frames.
func NewMPEG2Depacketizer(m *sdp.Media) *VideoDepacketizer {
	if m.Type != "video" || rtp.CodecOf(m.Encoding) != rtp.MPEG {
		return nil
	}
	return &VideoDepacketizer{Rate: 90000, codec: rtp.MPEG, current: newPendingFrame(rtp.MPEG), previous: newPendingFrame(rtp.MPEG)}
}

// slices takes some of a picture (RFC 2250 §3.4). After a loss it waits for the next slice. What the picture is says its own header: that
// of ffmpeg's packets does not where a picture fits into one.
func (u *nalAssembler) addMPEG2(p []byte, contiguous bool) {
	const (
		more     = 4    // in the first byte: there is a header of MPEG-2
		begins   = 0x10 // in the third one: with a slice, or what stands before the first one
		backward = 3    // the type of a picture that needs a later one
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
