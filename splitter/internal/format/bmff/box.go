package bmff

import (
	"encoding/binary"
	"iter"
)

// A Box is an undecoded box in a byte slice.
type Box struct {
	Type    string
	Offset  int    // from the start of the slice
	Data    []byte // the header and the payload
	Payload []byte
}

// ParseHeader parses the box header at the start of head, which has at least 8 bytes. A size field of 0 means that
// the box takes all remaining bytes. The caller validates the size.
func ParseHeader(head []byte, remaining int64) (typ string, size int64, headerSize int) {
	size, headerSize = int64(binary.BigEndian.Uint32(head)), 8
	switch {
	case size == 0:
		size = remaining
	case size == 1 && len(head) >= 16:
		size, headerSize = int64(binary.BigEndian.Uint64(head[8:])), 16
	}
	return string(head[4:8]), size, headerSize
}

// boxes yields the boxes in b. Like ffmpeg, it cuts a box that overruns b, and stops at a size that is too small for
// a header. It also stops at the zeros with which QuickTime ends some lists.
func boxes(b []byte) iter.Seq[Box] {
	return func(yield func(Box) bool) {
		for rest := b; len(rest) >= 8; {
			typ, size, headerSize := ParseHeader(rest, int64(len(rest)))
			size = min(size, int64(len(rest)))
			if size < int64(headerSize) || typ == "\x00\x00\x00\x00" ||
				!yield(Box{typ, len(b) - len(rest), rest[:size], rest[headerSize:size]}) {
				return
			}
			rest = rest[size:]
		}
	}
}

// Find returns the payload of the first nested box in b that matches path, a list of box types from outermost to
// innermost. It returns nil if there is none.
func Find(b []byte, path ...string) []byte {
	if len(path) == 0 {
		return b
	}
	for x := range boxes(b) {
		if x.Type != path[0] {
			continue
		}
		if payload := Find(x.Payload, path[1:]...); payload != nil {
			return payload
		}
	}
	return nil
}

// A boxFieldReader reads the big-endian fields of a box. The fields that a short box lacks are 0.
type boxFieldReader struct {
	data           []byte
	version, flags uint32
}

// readFullBox returns a reader for the fields after the version and the flags (ISO/IEC 14496-12 §4.2).
func readFullBox(payload []byte) boxFieldReader {
	r := boxFieldReader{data: payload}
	head := r.uint32()
	r.version, r.flags = head>>24, head&0xffffff
	return r
}

// bytes returns the next n bytes, or fewer at the end of the box.
func (r *boxFieldReader) bytes(n int) []byte {
	b := r.data[:min(n, len(r.data))]
	r.data = r.data[len(b):]
	return b
}

func (r *boxFieldReader) uint32() uint32 {
	if b := r.bytes(4); len(b) == 4 {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *boxFieldReader) int64() int64 { return int64(r.uint32())<<32 | int64(r.uint32()) }

// versioned reads a time or an offset, which has 64 bits in version 1 of a box and 32 bits in version 0.
func (r *boxFieldReader) versioned() int64 {
	if r.version == 0 {
		return int64(r.uint32())
	}
	return r.int64()
}

// optional reads a field that is present if the box has the given flag. Otherwise it returns fallback.
func (r *boxFieldReader) optional(flag, fallback uint32) uint32 {
	if r.flags&flag == 0 {
		return fallback
	}
	return r.uint32()
}

// count reads the entry count of a table, and limits it to the entries of the given size that the box contains.
func (r *boxFieldReader) count(entrySize int) int {
	n := r.uint32()
	return int(min(int64(n), int64(len(r.data)/entrySize)))
}

// uint32s reads n fields, which the box must contain.
func (r *boxFieldReader) uint32s(n int) []uint32 {
	all := make([]uint32, n)
	for i, b := 0, r.bytes(4*n); i < n; i++ {
		all[i] = binary.BigEndian.Uint32(b[4*i:])
	}
	return all
}
