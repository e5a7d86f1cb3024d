// Package fmp4 forwards to splitter/internal/format/bmff.
//
// Deprecated: This package is kept for compatibility and gets no new features.
package fmp4

import (
	"weir/proxy/sdp"
	"weir/splitter/internal/format/bmff"
)

// Aliases of the types that moved.
type (
	Header = bmff.InitSegment
	Track  = bmff.Track
	Sample = bmff.Sample
)

// Read calls [bmff.ReadInit].
func Read(b []byte) (*Header, error) {
	return bmff.ReadInit(b)
}

// Describe calls [bmff.Describe].
func Describe(tracks []*Track) (*sdp.Session, error) {
	return bmff.Describe(tracks)
}
