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
