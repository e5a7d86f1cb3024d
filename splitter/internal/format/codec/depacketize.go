package codec

import (
	"encoding/binary"

	"weir/proxy/rtp"
)

// A NALPart is a NAL unit in an RTP payload, or a fragment of one.
type NALPart struct {
	Data            []byte
	IsFirst, IsLast bool // both are set for a whole unit

	// The Data of a fragment lacks the unit's header, which is the first HeaderLen bytes of Header. HeaderLen is 0 for
	// a whole unit.
	Header    [2]byte
	HeaderLen int
}

// SplitNALs passes the parts of a payload of H.264 (RFC 6184 §5.6 to §5.8) or H.265 (RFC 7798 §4.4) to add. It reports
// false if the payload ends inside an aggregated unit, which it leaves out.
func SplitNALs(c rtp.Codec, p []byte, add func(NALPart)) (ok bool) {
	headerLen, aggregation, fragment := 1, byte(24), byte(28)
	if c == rtp.H265 {
		headerLen, aggregation, fragment = 2, 48, 49
	}
	if len(p) <= headerLen {
		return true
	}
	switch kind := NALType(c, p[0]); {
	case kind == fragment:
		flags := p[headerLen]
		header := [2]byte{p[0]&0xe0 | flags&31}
		if c == rtp.H265 {
			header = [2]byte{p[0]&0x81 | flags&63<<1, p[1]}
		}
		add(NALPart{p[headerLen+1:], flags&0x80 != 0, flags&0x40 != 0, header, headerLen})
	case kind < aggregation:
		add(NALPart{Data: p, IsFirst: true, IsLast: true})
	case kind == aggregation:
		return splitAggregation(p[headerLen:], add)
	}
	return true
}

func splitAggregation(p []byte, add func(NALPart)) (ok bool) {
	for len(p) > 2 {
		end := 2 + int(binary.BigEndian.Uint16(p))
		if end > len(p) {
			return false
		}
		if end > 2 {
			add(NALPart{Data: p[2:end], IsFirst: true, IsLast: true})
		}
		p = p[end:]
	}
	return true
}
