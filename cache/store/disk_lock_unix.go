//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package store

import (
	"os"
	"syscall"
	"time"
)

// lockFile opens name and takes an exclusive flock, which ends with the process. It retries for 2 s, because an exiting
// process, or a child between fork and exec, may briefly hold the lock. The file is opened read-only, so that the file
// system can still be remounted read-only.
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
