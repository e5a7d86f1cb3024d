//go:build !portable

package front

import (
	"net"
	"unsafe"

	"golang.org/x/sys/unix"
)

// unackedBytes returns the number of unacknowledged bytes in the send buffer (SIOCOUTQ, tcp(7)).
func unackedBytes(c *net.TCPConn) (n int, ok bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, false
	}
	var errno error
	err = raw.Control(func(fd uintptr) { n, errno = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	return n, err == nil && errno == nil
}

// hasHungUp reports whether the client has closed its side of the connection, even if bytes are still unread.
func hasHungUp(c *net.TCPConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	state := unix.PollFd{Events: unix.POLLRDHUP}
	var noWait unix.Timespec
	raw.Control(func(fd uintptr) { // after an error, the next write fails
		state.Fd = int32(fd)
		unix.RawSyscall(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&state)), 1, uintptr(unsafe.Pointer(&noWait)))
	})
	return state.Revents&unix.POLLRDHUP != 0
}
