//go:build !linux

package store

import (
	"math"
	"os"
)

// allocate does nothing on this platform, so a full disk is detected only when writing.
func allocate(*os.File, int64) error { return nil }

// freeSpace reports unlimited space on this platform, so a full disk is detected only when writing.
func freeSpace(string) (free, total int64) { return math.MaxInt64 / 2, 0 }
