// Package filmtest makes the synthetic assets of splitter/internal/vod/vodtest available to tests outside the splitter
// tree, which cannot import that package.
package filmtest

import (
	"weir/splitter/internal/vod/vodtest"
)

// Aliases of the types that moved.
type (
	Memory    = vodtest.Memory
	Recording = vodtest.Recording
)

// Constants that moved.
const (
	Pictures = vodtest.Pictures
	Sounds   = vodtest.Sounds
)

// File calls [vodtest.File].
func File(seconds int) []byte {
	return vodtest.File(seconds)
}

// Number calls [vodtest.Number].
func Number(payload []byte) (int, bool) {
	return vodtest.Number(payload)
}

// Picture calls [vodtest.Picture].
func Picture(sample []byte) int {
	return vodtest.Picture(sample)
}
