package mpegts

import (
	"encoding/binary"
	"math/bits"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/splitter/frames"
)

// Players of transport streams know no G.711. They know samples as SMPTE 302M has them: 48000 a second, two channels, here of
// 16 bits. That needs no encoder.
const (
	s302mRate = 48000
	pairSize  = 5 // bytes of a sample for both channels
)

// samples decodes G.711. Between two samples there are steps in a straight line. It is nil for rates that do not go into 48000.
func newS302MEncoder(s *frames.AudioDepacketizer) func(b, frame []byte) []byte {
	steps := s302mRate / s.Rate
	if s.Channels > 2 || steps*s.Rate != s302mRate {
		return nil
	}
	last, n := [2]int{}, 0
	return func(b, frame []byte) []byte {
		dts := decodeG711(s.Voice, frame)
		for len(dts) >= 2*s.Channels {
			var next [2]int
			for c := range 2 {
				next[c] = int(int16(binary.BigEndian.Uint16(dts[2*min(c, s.Channels-1):])))
			}
			dts = dts[2*s.Channels:]
			for i := 1; i <= steps; i++ {
				b = appendSamplePair(b, uint16(last[0]+(next[0]-last[0])*i/steps), uint16(last[1]+(next[1]-last[1])*i/steps), n == 0)
				n = (n + 1) % 192
			}
			last = next
		}
		return b
	}
}

func decodeG711(v frames.AudioCodec, frame []byte) []byte {
	if v == frames.Alaw {
		var c g711.Alaw
		c.Unmarshal(frame)
		return c
	}
	var c g711.Mulaw
	c.Unmarshal(frame)
	return c
}

// pair appends a sample of both channels with the last bits first. Behind each are four bits, one of which marks a block.
func appendSamplePair(b []byte, left, right uint16, block bool) []byte {
	mark := byte(0)
	if block {
		mark = 0x10
	}
	l, r := bits.Reverse16(left), bits.Reverse16(right)
	return append(b, byte(l>>8), byte(l), mark|byte(r>>12), byte(r>>4), byte(r<<4))
}

// samplesHeader says how many bytes follow, of two channels with 16 bits.
func s302mHeader(data []byte) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(data))), 0, 0)
}
