//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package store

import (
	"os"
	"syscall"
	"time"
)

// lockFile opens a file that no other process has open in this way. The lock goes with the
// process, however that ends. One that is about to end, and a program that is being started, which
// has copies of all open files for a moment, are waited for: 2 s at most. It is open for reading only, so that it does not keep the file system
// from being made read-only.
func lockFile(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	for range 40 {
		if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
			return f, nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	f.Close() //nolint:errcheck // nothing was written
	return nil, errDirInUse
}
