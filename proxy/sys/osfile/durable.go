// Package osfile has the operations on files that package os lacks: changes that survive a power loss once the call
// has returned, locks on directories, and opening only what viewers may read.
package osfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// WriteFile atomically replaces the file name with one that only its owner can read. It first writes the file temp,
// which must be in the same directory, and which a crash may leave behind.
func WriteFile(name, temp string, data []byte) error {
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(temp) //nolint:errcheck // fails after a successful rename
	_, err = f.Write(data)
	if err == nil {
		// The time may be compared with those of a cluster's writes, and a file system's own clock is coarse or remote.
		os.Chtimes(temp, time.Time{}, time.Now()) //nolint:errcheck // then that clock has to do
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temp, name); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(name))
}

// Remove removes a file, if it exists.
func Remove(name string) error {
	switch err := os.Remove(name); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return SyncDir(filepath.Dir(name))
}

// MkdirAll creates a directory and its missing parents, for their owner only.
func MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return os.MkdirAll(dir, 0o700)
	}
	if err := MkdirAll(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return SyncDir(parent)
}

// SyncDir flushes the names in a directory. It succeeds where that is not possible, as on Windows and some network file
// systems.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
