package store

import (
	"os"
	"syscall"

	"weir/proxy/host"
)

// allocate preallocates a file, to avoid fragmentation and to detect a full disk before writing. It does nothing on
// file systems without fallocate.
func allocate(f *os.File, size int64) error {
	err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
	if host.IsDiskFull(err) {
		return &os.PathError{Op: "fallocate", Path: f.Name(), Err: err}
	}
	return nil
}
