//go:build !portable

package front

import (
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"weir/proxy/sys/tcp"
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

// tryWrite writes as much of b as the socket accepts without waiting, and returns that length. It ignores the
// deadline, which crypto/tls expires after its close_notify alert.
func tryWrite(raw syscall.RawConn, b []byte) (n int) {
	_ = raw.Control(func(fd uintptr) { n, _ = tcp.Write(fd, b) }) // a blocking write reports any error
	return max(n, 0)
}

// limitUnsent makes the socket accept no more once n bytes wait for the network (TCP_NOTSENT_LOWAT). Bytes in flight do
// not count, so a distant client loses no throughput.
func limitUnsent(raw syscall.RawConn, n int) {
	_ = raw.Control(func(fd uintptr) { // without it, the send buffer is the limit
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, n)
	})
}
