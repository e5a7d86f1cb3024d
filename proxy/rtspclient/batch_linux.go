package rtspclient

import (
	"io"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// pollableSocket returns the socket of a connection, or nil if it exposes none or is closed.
func pollableSocket(conn io.Reader) (socket syscall.RawConn) {
	if c, ok := conn.(syscall.Conn); ok {
		socket, _ = c.SyscallConn()
	}
	return socket
}

// hasInput reports whether a read would return data, EOF or an error. The system call is a raw one, for the reason
// that package tcp gives.
func hasInput(fd uintptr) bool {
	var b byte
	_, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&b)), 1,
		unix.MSG_PEEK|unix.MSG_DONTWAIT, 0, 0)
	return errno != unix.EAGAIN && errno != unix.EINTR
}

// setLowWater sets SO_RCVLOWAT.
func setLowWater(fd uintptr, bytes int) {
	unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, bytes) //nolint:errcheck // fails only if closed
}
