package asset

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"
)

// inside gives the boxes that are in another one, with their kinds, as far as they are whole.
func inside(b []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for rest := b[8:]; len(rest) >= 8; {
			size := int(binary.BigEndian.Uint32(rest))
			if size < 8 || size > len(rest) || !yield(string(rest[4:8]), rest[:size]) {
				return
			}
			rest = rest[size:]
		}
	}
}

// only are the boxes of a kind that are in another one.
func only(kind string, b []byte) (all [][]byte) {
	for k, x := range inside(b) {
		if k == kind {
			all = append(all, x)
		}
	}
	return all
}

// needed are the boxes of a header that say how a film is played, by the one they are in. QuickTime has others in forms of its own, which
// mp4ff does not read.
var needed = map[string][]string{
	"moov": {"mvhd", "trak", "mvex"},
	"trak": {"tkhd", "edts", "mdia"},
	"mdia": {"mdhd", "hdlr", "minf"},
	"minf": {"stbl"},
	"stbl": {"stsd", "stts", "ctts", "stss", "stsc", "stsz", "stco", "co64"},
	"wave": {"esds", "dac3", "dec3"},
}

// lean appends a box, without what is not needed.
func lean(to, b []byte) []byte {
	kind, at := string(b[4:8]), len(to)
	switch wanted := needed[kind]; {
	case kind == "stsd" && len(b) >= 16 && b[8] == 0:
		to = append(to, b[:16]...)
		for _, x := range inside(b[8:]) {
			to = described(to, x)
		}
	case wanted == nil:
		return append(to, b...)
	default:
		to = append(to, b[:8]...)
		for kind, x := range inside(b) {
			if slices.Contains(wanted, kind) {
				to = lean(to, x)
			}
		}
	}
	binary.BigEndian.PutUint32(to[at:], uint32(len(to)-at))
	return to
}

// described appends the description of samples. In QuickTime that of sound has 16 bytes more, and a box around what decoders have to know.
func described(to, b []byte) []byte {
	const usual, more = 36, 16 // bytes
	if !slices.Contains([]string{"mp4a", "ac-3", "ec-3"}, string(b[4:8])) || len(b) < usual+more || b[17] != 1 {
		return append(to, b...)
	}
	at := len(to)
	to = append(to, b[:usual]...)
	to[at+17] = 0
	for kind, x := range inside(b[usual+more-8:]) {
		if kind == "wave" {
			to = append(to, lean(nil, x)[8:]...)
		} else if slices.Contains(needed["wave"], kind) {
			to = append(to, x...)
		}
	}
	binary.BigEndian.PutUint32(to[at:], uint32(len(to)-at))
	return to
}

// matrixOf is how the pictures of the nth track are turned, as mp4.Stored has it: mp4ff does not read that.
func matrixOf(header []byte, n int) []byte {
	tkhd := only("tkhd", only("trak", header)[n])[0]
	return turned(tkhd[len(tkhd)-44:][:36]) // before the width and the height
}

// turned is nil for a matrix that leaves pictures upright, and for an empty one: players would turn them by it.
func turned(matrix []byte) []byte {
	var m [9]int32
	binary.Decode(matrix, binary.BigEndian, &m) //nolint:errcheck // it is long enough
	if x := [4]int32{m[0], m[1], m[3], m[4]}; x == [4]int32{1 << 16, 0, 0, 1 << 16} || x == [4]int32{} {
		return nil
	}
	return bytes.Clone(matrix)
}
