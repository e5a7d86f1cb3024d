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
	tkhd := bmff.Find(bmff.Find(moov, "moov", "trak")[n], "tkhd")[0]
	return nonIdentity(tkhd[len(tkhd)-fromEnd:][:size])
}

// turned is nil for a matrix that leaves pictures upright, and for an empty one: players would turn them by it.
func nonIdentity(matrix []byte) []byte {
	var m [9]int32
	binary.Decode(matrix, binary.BigEndian, &m) //nolint:errcheck // it is long enough
	if x := [4]int32{m[0], m[1], m[3], m[4]}; x == [4]int32{1 << 16, 0, 0, 1 << 16} || x == [4]int32{} {
		return nil
	}
	return bytes.Clone(matrix)
}
