//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package osfile

import (
	"errors"
	"io/fs"
	"os"
)

// TryLock opens name as a lock file. This works on Windows, where an open file cannot be removed. On the other
// platforms that use this file, it does not exclude other processes.
func TryLock(name string) (*os.File, error) {
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, ErrInUse
	}
	return os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}
