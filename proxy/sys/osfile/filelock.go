package osfile

// This file keeps other processes out of a directory.

import (
	"errors"
	"os"
	"time"
)

// ErrInUse means that another process has the lock.
var ErrInUse = errors.New("in use by another process; give each process its own directory")

// Lock is like TryLock, but retries for 2 s, because an exiting process, or a child between fork and exec, may briefly
// hold the lock.
func Lock(name string) (*os.File, error) {
	for range 40 {
		if f, err := TryLock(name); !errors.Is(err, ErrInUse) {
			return f, err
		}
		time.Sleep(50 * time.Millisecond)
	}
	return nil, ErrInUse
}
