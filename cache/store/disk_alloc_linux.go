package store

import (
	"errors"
	"math"
	"os"
	"syscall"
)

// allocate preallocates a file, to avoid fragmentation and to detect a full disk before writing. It does nothing on
// file systems without fallocate.
func allocate(f *os.File, size int64) error {
	err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return &os.PathError{Op: "fallocate", Path: f.Name(), Err: err}
	}
	return nil
}

// freeSpace returns the free and total bytes of the file system that holds dir.
func freeSpace(dir string) (free, total int64) {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return math.MaxInt64 / 2, 0
	}
	block := int64(s.Bsize) //nolint:unconvert // the type differs between architectures
	return int64(s.Bavail) * block, int64(s.Blocks) * block
}
