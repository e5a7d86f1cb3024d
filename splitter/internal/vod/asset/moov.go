package asset

import (
	"bytes"
	"encoding/binary"

	"weir/splitter/internal/format/bmff"
)

// trackMatrix returns the transformation matrix of the nth track of a moov box, which mp4ff does not parse. It is nil
// for upright video.
func trackMatrix(moov []byte, n int) []byte {
	const fromEnd, size = 44, 36 // only the width and the height follow it
	traks := bmff.Find(moov, "moov", "trak")
	if n >= len(traks) {
		return nil
	}
	for _, tkhd := range bmff.Find(traks[n], "tkhd") {
		if len(tkhd) >= fromEnd {
			return nonIdentity(tkhd[len(tkhd)-fromEnd:][:size])
		}
	}
	return nil
}

// nonIdentity returns a copy of a tkhd matrix, or nil if it neither rotates nor scales. An all-zero matrix also yields
// nil, because players would apply it.
func nonIdentity(matrix []byte) []byte {
	var m [9]int32
	binary.Decode(matrix, binary.BigEndian, &m) //nolint:errcheck // the caller passes 36 bytes
	if x := [4]int32{m[0], m[1], m[3], m[4]}; x == [4]int32{1 << 16, 0, 0, 1 << 16} || x == [4]int32{} {
		return nil
	}
	return bytes.Clone(matrix)
}
