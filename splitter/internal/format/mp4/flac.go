package mp4

import "encoding/binary"

// flacStreamInfo returns a STREAMINFO block (RFC 9639 §8.2) for 16-bit samples and a variable block size.
func flacStreamInfo(rate, channels int) []byte {
	// block size range; frame sizes unknown
	b := append(uint16s(16, 0xffff), make([]byte, 6)...)
	b = binary.BigEndian.AppendUint64(b, uint64(rate)<<44|uint64(channels-1)<<41|15<<36) // total length unknown
	return append(b, make([]byte, 16)...)
}

// flacFrame returns an uncompressed FLAC frame (RFC 9639 §9) of interleaved big-endian 16-bit samples. at is the number
// of its first sample in the stream.
func flacFrame(at, channels int, samples []byte) []byte {
	n := len(samples) / 2 / channels
	b := make([]byte, 0, len(samples)+24)
	b = append(b, 0xff, 0xf9, 0x70, byte(channels-1)<<4|0x08)
	b = be16(appendCodedNumber(b, uint64(at)&(1<<36-1)), n-1)
	b = append(b, crc8(b))
	for c := range channels {
		b = append(b, 0x02) // verbatim subframe
		for i := c; i < n*channels; i += channels {
			b = append(b, samples[2*i], samples[2*i+1])
		}
	}
	return be16(b, int(crc16(b)))
}

// appendCodedNumber appends n in FLAC's extension of UTF-8 to 36 bits.
func appendCodedNumber(b []byte, n uint64) []byte {
	if n < 0x80 {
		return append(b, byte(n))
	}
	more := 1
	for n >= 1<<(5*more+6) {
		more++
	}
	b = append(b, byte(0xff<<(7-more))|byte(n>>(6*more)))
	for more--; more >= 0; more-- {
		b = append(b, 0x80|byte(n>>(6*more))&0x3f)
	}
	return b
}

func crc8(b []byte) (crc byte) {
	for _, x := range b {
		crc ^= x
		for range 8 {
			crc = crc<<1 ^ crc>>7*0x07
		}
	}
	return crc
}

// crc16Table is the lookup table for the CRC of FLAC frames, with polynomial 0x8005.
var crc16Table = func() (t [256]uint16) {
	for i := range t {
		crc := uint16(i) << 8
		for range 8 {
			crc = crc<<1 ^ crc>>15*0x8005
		}
		t[i] = crc
	}
	return t
}()

func crc16(b []byte) (crc uint16) {
	for _, x := range b {
		crc = crc<<8 ^ crc16Table[byte(crc>>8)^x]
	}
	return crc
}
