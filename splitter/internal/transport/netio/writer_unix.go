//go:build unix && !portable

package netio

import (
	"errors"
	"net"
	"syscall"

	"weir/proxy/sys/tcp"
)

// RawConn returns the handle for non-blocking writes to c, or nil if c is nil or closed.
func RawConn(c *net.TCPConn) syscall.RawConn {
	if c == nil {
		return nil
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return nil // a blocking write will report the error
	}
	return raw
}

// WriteSocket writes to a non-blocking socket. A short count without an error means that the socket is full.
func WriteSocket(fd uintptr, b []byte) (int, error) {
	for {
		n, err := tcp.Write(fd, b)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EAGAIN):
			return 0, nil
		case err != nil:
			return 0, err
		}
		return n, nil
	}
}
