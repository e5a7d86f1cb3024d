// Package filmtest makes the synthetic assets of splitter/internal/vod/vodtest available to tests outside the splitter
// tree, which cannot import that package.
package filmtest

import (
	"weir/splitter/internal/vod/vodtest"
)

// Aliases of types in package vodtest.
type (
	Memory    = vodtest.MemoryFile
	Recording = vodtest.TSFile
)

// The video and audio frame rates of the synthetic assets.
const (
	Pictures = vodtest.VideoFrameRate
	Sounds   = vodtest.AudioFrameRate
)

// File calls [vodtest.FragmentedMP4].
func File(seconds int) []byte {
	return vodtest.FragmentedMP4(seconds)
}

// Number calls [vodtest.FrameNumber].
func Number(payload []byte) (int, bool) {
	return vodtest.FrameNumber(payload)
}

// Picture calls [vodtest.TSFrameNumber].
func Picture(sample []byte) int {
	return vodtest.TSFrameNumber(sample)
}
