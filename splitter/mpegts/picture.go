package mpegts

import (
	"encoding/binary"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
)

func pictureKind(m *sdp.Media) kind {
	switch rtp.CodecOf(m.Encoding) {
	case rtp.H265:
		return kind{0x24, registration("HEVC")}
	case rtp.MPEG:
		return kind{0x02, nil}
	}
	return kind{0x1b, nil}
}

// accessUnit appends a picture as a byte stream (H.264 annex B, H.265 annex B), behind a delimiter, and a key frame behind its
// parameter sets. MPEG-2 video is a byte stream already.
func accessUnit(b []byte, f *frames.AccessUnit) []byte {
	codec := f.Look.Codec
	if codec == rtp.MPEG {
		return append(b, f.Data...)
	}
	delimiter, set := byte(9), byte(7)
	if codec == rtp.H265 {
		delimiter, set = 35, 33
		b = append(b, 0, 0, 0, 1, 35<<1, 1, 0x50)
	} else {
		b = append(b, 0, 0, 0, 1, 9, 0xf0)
	}
	if f.Key && !has(f.Data, codec, set) {
		for _, s := range f.Look.Sets {
			b = append(append(b, 0, 0, 0, 1), s...)
		}
	}
	for data := f.Data; len(data) > 4; {
		n := 4 + int(binary.BigEndian.Uint32(data))
		if frames.NALType(codec, data[4]) != delimiter {
			b = append(append(b, 0, 0, 0, 1), data[4:n]...)
		}
		data = data[n:]
	}
	return b
}

// has reports whether there is a unit of a type.
func has(data []byte, codec rtp.Codec, kind byte) bool {
	for len(data) > 4 {
		if frames.NALType(codec, data[4]) == kind {
			return true
		}
		data = data[4+binary.BigEndian.Uint32(data):]
	}
	return false
}
