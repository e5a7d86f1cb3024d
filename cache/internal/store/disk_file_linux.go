package store

import (
	"os"
	"syscall"
)

// renameFile is os.Rename without the lstat that looks for a directory at the target.
func renameFile(from, to string) error {
	if syscall.Rename(from, to) == nil {
		return nil
	}
	return os.Rename(from, to) // retries after EINTR, and names the files in its error
}

// openRegular is os.OpenFile without the five system calls that try to add the file to the poller.
func openRegular(name string, flag int) (*os.File, error) {
	for {
		switch fd, err := syscall.Open(name, flag|syscall.O_CLOEXEC, 0o600); err {
		case nil:
			return os.NewFile(uintptr(fd), name), nil
		case syscall.EINTR:
		default:
			return nil, &os.PathError{Op: "open", Path: name, Err: err}
		}
	}
}
