package mp4

import "encoding/binary"

// flacInfo is what a stream says of itself (RFC 9639 §8.2): 16 bits a sample, frames of any length.
func flacStreamInfo(rate, channels int) []byte {
	b := append(uint16s(16, 0xffff), make([]byte, 6)...)                                 // frames in samples, and in bytes: not known
	b = binary.BigEndian.AppendUint64(b, uint64(rate)<<44|uint64(channels-1)<<41|15<<36) // of no known length
	return append(b, make([]byte, 16)...)
}

// flac is a frame of samples as they are (RFC 9639 §9), big endian, which take turns by channel. It begins with the
// at-th sample of the stream.
func flacFrame(at, channels int, samples []byte) []byte {
	n := len(samples) / 2 / channels
	b := make([]byte, 0, len(samples)+24)
	b = append(b, 0xff, 0xf9, 0x70, byte(channels-1)<<4|0x08)
	b = be16(appendCodedNumber(b, uint64(at)&(1<<36-1)), n-1)
	b = append(b, crc8(b))
	for c := range channels {
		b = append(b, 0x02) // not compressed
		for i := c; i < n*channels; i += channels {
			b = append(b, samples[2*i], samples[2*i+1])
		}
	}
	return be16(b, int(crc16(b)))
}

// appendNumber writes a number as UTF-8 does, which FLAC takes up to 36 bits.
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
			if crc&0x80 != 0 {
				crc = crc<<1 ^ 0x07
			} else {
				crc <<= 1
			}
		}
	}
	return crc
}

// crc16Table is for the polynomial 0x8005.
var crc16Table = func() (t [256]uint16) {
	for i := range t {
		crc := uint16(i) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x8005
			} else {
				crc <<= 1
			}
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
