package mp4

import "encoding/binary"

// box returns a box of the given type that contains parts (ISO/IEC 14496-12 §4.2).
func box(kind string, parts ...[]byte) []byte {
	size := 8
	for _, p := range parts {
		size += len(p)
	}
	b := make([]byte, 0, size)
	b = append(be32(b, size), kind...)
	for _, p := range parts {
		b = append(b, p...)
	}
	return b
}

// fullBox returns a box that starts with a version and flags.
func fullBox(kind string, version, flags int, parts ...[]byte) []byte {
	return box(kind, append([][]byte{uint32s(version<<24 | flags)}, parts...)...)
}

// uint32s encodes big-endian 32-bit integers.
func uint32s(ns ...int) []byte {
	b := make([]byte, 0, 4*len(ns))
	for _, n := range ns {
		b = be32(b, n)
	}
	return b
}

// uint16s encodes big-endian 16-bit integers.
func uint16s(ns ...int) []byte {
	b := make([]byte, 0, 2*len(ns))
	for _, n := range ns {
		b = be16(b, n)
	}
	return b
}

func be16(b []byte, n int) []byte { return binary.BigEndian.AppendUint16(b, uint16(n)) }
func be32(b []byte, n int) []byte { return binary.BigEndian.AppendUint32(b, uint32(n)) }
