package codec

import (
	"encoding/binary"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/vp9"
)

// vp9Levels lists VP9 levels with their maximum picture size in pixels. Where levels share a size, it has the one that
// allows 60 fps.
var vp9Levels = []struct{ pixels, level int }{
	{36864, 10}, {73728, 11}, {122880, 20}, {245760, 21}, {552960, 30}, {983040, 31}, {2228224, 41}, {8912896, 51},
}

// VP9RecordLen is the length of a VPCodecConfigurationRecord.
const VP9RecordLen = 8

// VP9Config returns the VPCodecConfigurationRecord for a keyframe ("VP Codec ISO Media File Format Binding" §2.2),
// followed by the width and height in 16 bits each. VP9 does not signal its level, so that is estimated.
func VP9Config(h *vp9.Header) []byte {
	const unspecified = 2
	level := 61
	for _, l := range vp9Levels {
		if h.Width()*h.Height() <= l.pixels {
			level = min(level, l.level)
		}
	}
	format := h.ColorConfig.BitDepth<<4 | h.ChromaSubsampling()<<1
	if h.ColorConfig.ColorRange {
		format |= 1
	}
	matrix := [8]byte{unspecified, 5, 1, 6, 7, 9, unspecified, 0}[h.ColorConfig.ColorSpace]
	b := []byte{h.Profile, byte(level), format, unspecified, unspecified, matrix, 0, 0}
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, uint16(h.Width())), uint16(h.Height()))
}
