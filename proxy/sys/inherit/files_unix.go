//go:build unix

package inherit

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// inheritedFile wraps a descriptor passed by the parent, and marks it close-on-exec.
func inheritedFile(fd int, name string) *os.File {
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), name)
}

// duplicate returns a duplicate of c's descriptor. It avoids the File methods of package net, which would put the
// shared socket into blocking mode.
func duplicate(c syscall.Conn, name string) (*os.File, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	fd := -1
	if controlErr := raw.Control(
		func(of uintptr) { fd, err = unix.FcntlInt(of, unix.F_DUPFD_CLOEXEC, 0) }); controlErr != nil {
		return nil, controlErr
	}
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
