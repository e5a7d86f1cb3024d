package mp4

import (
	"testing"

	"weir/proxy/rtp"
	"weir/splitter/frames"
)

// FuzzVideoParams checks that any parameter sets that parse also yield a track configuration.
func FuzzVideoParams(f *testing.F) {
	f.Add([]byte{0x64, 0, 0x1f, 0xac})
	f.Fuzz(func(t *testing.T, set []byte) {
		for codec, sets := range map[rtp.Codec][][]byte{
			rtp.H264: {append([]byte{0x67}, set...), {0x68, 1}},
			rtp.H265: {{0x40, 1}, append([]byte{0x42, 1}, set...), {0x44, 1}},
		} {
			if l, err := frames.ParseVideoParams(codec, sets); err == nil {
				videoConfig(l, 90000)
			}
		}
	})
}
