package codec

import "encoding/binary"

// DTSHeaderLen is the number of bytes that ParseDTS needs.
const DTSHeaderLen = 12

// A DTSHeader describes a core frame of DTS audio, or an extension substream, which has only a size.
type DTSHeader struct{ Size, Samples, Rate int }

var dtsRates = [16]int{1: 8000, 16000, 32000, 6: 11025, 22050, 44100, 11: 12000, 24000, 48000}

// ParseDTS parses the header at the start of b (ETSI TS 102 114 §5.4.1 and §7.5.2). It is zero if there is none.
func ParseDTS(b []byte) (h DTSHeader) {
	if len(b) < DTSHeaderLen {
		return h
	}
	field := func(offset, bits int) int { return int(binary.BigEndian.Uint64(b[4:]) << offset >> (64 - bits)) }
	switch string(b[:4]) {
	case "\x7f\xfe\x80\x01":
		if rate := dtsRates[field(34, 4)]; rate > 0 {
			h = DTSHeader{Size: 1 + field(14, 14), Samples: 32 * (1 + field(7, 7)), Rate: rate}
		}
	case "\x64\x58\x20\x25":
		wider := 4 * field(10, 1)
		h.Size = 1 + field(19+wider, 16+wider)
	}
	return h
}
