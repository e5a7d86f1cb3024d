package mpegts

import (
	"encoding/binary"
	"math/bits"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/splitter/internal/media"
)

// TS players do not support G.711, but do support SMPTE 302M PCM, which needs no encoder. The muxer writes it as 48
// kHz, 16-bit stereo.
const (
	s302mRate = 48000
	pairSize  = 5 // bytes per stereo sample
)

// newS302MEncoder returns a function that decodes G.711 and appends it as SMPTE 302M, upsampled by linear
// interpolation. It returns nil for more than two channels, or a rate that does not divide 48000.
func newS302MEncoder(s *media.AudioParams, rate int) func(b, frame []byte) []byte {
	steps := s302mRate / rate
	if s.Channels > 2 || steps*rate != s302mRate {
		return nil
	}
	last, n := [2]int{}, 0
	return func(b, frame []byte) []byte {
		dts := decodeG711(s.Codec, frame)
		for len(dts) >= 2*s.Channels {
			var next [2]int
			for c := range 2 {
				next[c] = int(int16(binary.BigEndian.Uint16(dts[2*min(c, s.Channels-1):])))
			}
			dts = dts[2*s.Channels:]
			for i := 1; i <= steps; i++ {
				b = appendSamplePair(b, uint16(last[0]+(next[0]-last[0])*i/steps),
					uint16(last[1]+(next[1]-last[1])*i/steps), n == 0)
				n = (n + 1) % 192
			}
			last = next
		}
		return b
	}
}

func decodeG711(v media.Codec, frame []byte) []byte {
	if v == media.Alaw {
		var c g711.Alaw
		c.Unmarshal(frame)
		return c
	}
	var c g711.Mulaw
	c.Unmarshal(frame)
	return c
}

// appendSamplePair appends one stereo sample, least significant bit first. Four flag bits follow each channel; one of
// them marks the start of an AES3 block.
func appendSamplePair(b []byte, left, right uint16, block bool) []byte {
	mark := byte(0)
	if block {
		mark = 0x10
	}
	l, r := bits.Reverse16(left), bits.Reverse16(right)
	return append(b, byte(l>>8), byte(l), mark|byte(r>>12), byte(r>>4), byte(r<<4))
}

// s302mHeader returns the SMPTE 302M header for 16-bit stereo data.
func s302mHeader(data []byte) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(data))), 0, 0)
}
