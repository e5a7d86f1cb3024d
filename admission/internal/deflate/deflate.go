// Package deflate writes gzip streams (RFC 1952) of manifests that are compressed for a single viewer.
//
// Such a text repeats long lines with a token. Package compress/flate compares those byte by byte, and builds Huffman
// codes for every 64 KiB. This encoder compares eight bytes at a time, and uses the fixed codes (RFC 1951 §3.2.6). It
// also keeps no window between the pieces of a stream, so a slow viewer holds no memory. BenchmarkAppend compares the
// two.
package deflate

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
)

// header has no name and no time.
const header = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"

const (
	minMatch, maxMatch = 4, 258 // bytes; the format allows 3
	maxDistance        = 32 << 10
	endOfBlock         = 256
	hashBits           = 11
)

// A Stream is the state of one gzip stream. The zero value is a new one.
type Stream struct {
	hasHeader bool
	crc, size uint32 // of the text so far

	out     []byte
	pending uint64 // bits that are not in out yet, the first in the lowest place
	count   uint   // of those
}

// Append compresses the next piece of the text, and appends the next bytes of the stream to b.
func (s *Stream) Append(b, piece []byte, isLast bool) []byte {
	if !s.hasHeader {
		b, s.hasHeader = append(b, header...), true
	}
	s.crc = crc32.Update(s.crc, crc32.IEEETable, piece)
	s.size += uint32(len(piece))
	s.out = b
	s.writeBlock(piece, isLast)
	b, s.out = s.out, nil
	if !isLast {
		return b
	}
	for range (s.count + 7) / 8 {
		b = append(b, byte(s.pending))
		s.pending >>= 8
	}
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, s.crc), s.size)
}

// writeBlock looks for a match only at the last place where a search began with the same four bytes. Similar lines have
// their searches at the same places.
func (s *Stream) writeBlock(text []byte, isLast bool) {
	blockHeader := code{0b010, 3} // fixed codes
	if isLast {
		blockHeader.bits |= 1
	}
	s.write(blockHeader)
	var searched [1 << hashBits]int32
	for at := 0; at < len(text); {
		length, distance := 0, 0
		if at+minMatch <= len(text) {
			last := &searched[binary.LittleEndian.Uint32(text[at:])*0x1e35a7bd>>(32-hashBits)]
			distance = at - int(*last)
			*last = int32(at)
		}
		if distance > 0 && distance <= maxDistance {
			length = commonPrefix(text[at:], text[at-distance:])
		}
		if length < minMatch {
			s.write(literalCodes[text[at]])
			at++
		}
		for length >= minMatch {
			n := min(length, maxMatch)
			s.writeMatch(n, distance)
			at, length = at+n, length-n
		}
	}
	s.write(symbolCode(endOfBlock))
}

// commonPrefix returns the number of equal bytes at the start of a and b. b must not be shorter.
func commonPrefix(a, b []byte) (n int) {
	b = b[:len(a)]
	for ; n+8 <= len(a); n += 8 {
		if diff := binary.LittleEndian.Uint64(a[n:n+8]) ^ binary.LittleEndian.Uint64(b[n:n+8]); diff != 0 {
			return n + bits.TrailingZeros64(diff)/8
		}
	}
	for n < len(a) && a[n] == b[n] {
		n++
	}
	return n
}

// A code is a sequence of bits, the first in the lowest place.
type code struct {
	bits uint32
	size uint8
}

// huffman returns a Huffman code, which unlike a number begins with its highest bit (RFC 1951 §3.1.1).
func huffman(value, size int) code {
	return code{bits.Reverse32(uint32(value)) >> (32 - size), uint8(size)}
}

// lowestBits returns the n lowest bits of a number.
func lowestBits(number, n int) code {
	return code{uint32(number & (1<<n - 1)), uint8(n)}
}

// followedBy joins two codes. The result must fit into 32 bits.
func (c code) followedBy(next code) code {
	return code{c.bits | next.bits<<(c.size%32), c.size + next.size}
}

// symbolCode returns the fixed code of a literal, a length symbol or endOfBlock.
func symbolCode(symbol int) code {
	switch {
	case symbol < 144:
		return huffman(0b00110000+symbol, 8)
	case symbol < 256:
		return huffman(0b110010000+symbol-144, 9)
	case symbol < 280:
		return huffman(symbol-256, 7)
	}
	return huffman(0b11000000+symbol-280, 8)
}

// lengthCodes has the symbol and the extra bits of each length (RFC 1951 §3.2.5).
var lengthCodes = func() (codes [maxMatch + 1]code) {
	for n := range maxMatch - 3 {
		extra := max(bits.Len(uint(n))-3, 0)
		codes[3+n] = symbolCode(257 + 4*extra + n>>extra).followedBy(lowestBits(n, extra))
	}
	codes[maxMatch] = symbolCode(285)
	return codes
}()

// literalCodes has the code of each byte.
var literalCodes = func() (codes [256]code) {
	for n := range codes {
		codes[n] = symbolCode(n)
	}
	return codes
}()

// distanceSymbolCodes has the code of each distance symbol.
var distanceSymbolCodes = func() (codes [30]code) {
	for n := range codes {
		codes[n] = huffman(n, 5)
	}
	return codes
}()

// writeMatch writes at most 13 bits for the length, and 18 for the distance.
func (s *Stream) writeMatch(length, distance int) {
	n := distance - 1
	extra := max(bits.Len(uint(n)), 2) - 2
	s.write(lengthCodes[length].followedBy(distanceSymbolCodes[2*extra+n>>extra]).followedBy(lowestBits(n, extra)))
}

func (s *Stream) write(c code) {
	s.pending |= uint64(c.bits) << (s.count % 64)
	s.count += uint(c.size)
	if s.count >= 32 {
		s.out = binary.LittleEndian.AppendUint32(s.out, uint32(s.pending))
		s.pending >>= 32
		s.count -= 32
	}
}
