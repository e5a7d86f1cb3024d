//go:build unix && !portable

package passthrough

import (
	"errors"
	"net"
	"syscall"
)

// rawConn returns access to the socket of c, or nil if c does not expose one.
func rawConn(c net.Conn) syscall.RawConn {
	s, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil // already closed; the next read reports it
	}
	return raw
}

// isReadable reports whether a read would return data, EOF or an error without blocking.
func isReadable(fd uintptr) bool {
	var b [1]byte
	_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return !errors.Is(err, syscall.EAGAIN) && !errors.Is(err, syscall.EINTR)
}

// setLowWater sets SO_RCVLOWAT. A failure only causes extra wake-ups.
func setLowWater(fd uintptr, bytes int) {
	syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, bytes) //nolint:errcheck // best effort
}
