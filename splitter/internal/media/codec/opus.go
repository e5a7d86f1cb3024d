package codec

import (
	"fmt"
	"strconv"
	"strings"
)

// An OpusMapping is the channel mapping table of multistream Opus (RFC 7845 §5.1.1): the number of streams, the number
// of those that are stereo, and an index for each channel. It is nil for a single mono or stereo stream.
type OpusMapping []byte

// vorbisMappings holds the usual mappings for three to eight channels (RFC 7845 §5.1.1.2).
var vorbisMappings = [...]OpusMapping{
	3: {2, 1, 0, 2, 1}, {2, 2, 0, 1, 2, 3}, {3, 2, 0, 4, 1, 2, 3}, {4, 2, 0, 4, 1, 2, 3, 5},
	{4, 3, 0, 4, 1, 2, 3, 5, 6}, {5, 3, 0, 6, 1, 2, 3, 4, 5, 7},
}

// DefaultOpusMapping returns the mapping of libopus for a number of channels, or nil for other than three to eight.
func DefaultOpusMapping(channels int) OpusMapping {
	if channels < 0 || channels >= len(vorbisMappings) {
		return nil
	}
	return vorbisMappings[channels]
}

// ParseOpusMapping returns the mapping in the values of the SDP parameters num_streams, coupled_streams and
// channel_mapping, or nil if they are invalid.
func ParseOpusMapping(streams, coupled, channels string) (m OpusMapping) {
	for s := range strings.SplitSeq(streams+","+coupled+","+channels, ",") {
		n, err := strconv.ParseUint(s, 10, 8)
		if err != nil || len(m) == 2+255 {
			return nil
		}
		m = append(m, byte(n))
	}
	if m[0] == 0 || m[1] > m[0] {
		return nil
	}
	return m
}

// Channels returns the number of channels. A single stream counts as stereo, which every decoder can produce from it.
func (m OpusMapping) Channels() int {
	if len(m) < 3 {
		return 2
	}
	return len(m) - 2
}

// Family returns the channel mapping family. Beyond eight channels, speaker positions are not defined.
func (m OpusMapping) Family() byte {
	switch {
	case len(m) == 0:
		return 0
	case m.Channels() <= 8:
		return 1
	}
	return 255
}

// Fmtp returns the SDP format parameters of multiopus, or "" for a single stream.
func (m OpusMapping) Fmtp() string {
	if len(m) < 3 {
		return ""
	}
	indexes := strings.ReplaceAll(strings.Trim(fmt.Sprint([]byte(m[2:])), "[]"), " ", ",")
	return fmt.Sprintf("num_streams=%d;coupled_streams=%d;channel_mapping=%s", m[0], m[1], indexes)
}

// Silence returns a silent packet of 20 ms. All streams but the last are self-delimited (RFC 6716 appendix B).
func (m OpusMapping) Silence() (b []byte) {
	for i := 1; len(m) > 0 && i < int(m[0]); i++ {
		b = append(b, 0xf8, 2, 0xff, 0xfe)
	}
	return append(b, 0xf8, 0xff, 0xfe)
}
