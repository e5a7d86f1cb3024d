//go:build !portable

package udp

import (
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// openSendSocket opens a send-only socket on the port of c. Unless polled is set, Go's poller does not know it. On a
// polled socket, each transmitted datagram wakes the poller with a writability event, which at thousands per second
// costs as much as the sending.
//
// The sockets form an SO_REUSEPORT group whose BPF program steers all incoming datagrams to c. Because c was bound
// without that option, binding it still failed if the port was in use.
func openSendSocket(c *net.UDPConn, buffer int, polled bool) (*os.File, error) {
	rc, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	var f *os.File
	controlErr := rc.Control(func(fd uintptr) { f, err = bindSibling(int(fd), buffer, polled) })
	if controlErr != nil {
		return nil, controlErr
	}
	return f, err
}

func bindSibling(first, buffer int, polled bool) (*os.File, error) {
	to, err := unix.Getsockname(first)
	if err != nil {
		return nil, os.NewSyscallError("getsockname", err)
	}
	family := unix.AF_INET
	if _, ok := to.(*unix.SockaddrInet6); ok {
		family = unix.AF_INET6
	}
	kind := unix.SOCK_DGRAM | unix.SOCK_CLOEXEC
	if polled {
		kind |= unix.SOCK_NONBLOCK // os.NewFile registers only non-blocking descriptors with the poller
	}
	fd, err := unix.Socket(family, kind, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	if err := joinReusePort(first, fd, family, to); err != nil {
		unix.Close(fd) //nolint:errcheck // unused
		return nil, err
	}
	unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, buffer) //nolint:errcheck // a smaller buffer works too
	return os.NewFile(uintptr(fd), "udp"), nil
}

// joinReusePort binds fd to the port of first. If that fails, it restores the SO_REUSEPORT option of first.
func joinReusePort(first, fd, family int, to unix.Sockaddr) (err error) {
	wasShared, _ := unix.GetsockoptInt(first, unix.SOL_SOCKET, unix.SO_REUSEPORT)
	defer func() {
		if err != nil && wasShared == 0 {
			unix.SetsockoptInt(first, unix.SOL_SOCKET, unix.SO_REUSEPORT, 0) //nolint:errcheck // best effort
		}
	}()
	if family == unix.AF_INET6 { // both sockets must agree on dual-stack mode
		only, err := unix.GetsockoptInt(first, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY)
		if err != nil {
			return os.NewSyscallError("getsockopt IPV6_V6ONLY", err)
		}
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, only); err != nil {
			return os.NewSyscallError("setsockopt IPV6_V6ONLY", err)
		}
	}
	for _, fd := range []int{first, fd} {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1); err != nil {
			return os.NewSyscallError("setsockopt SO_REUSEPORT", err)
		}
	}
	// This lets it coexist with the sockets of Divert. The port stays exclusive, because first lacks the option.
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return os.NewSyscallError("setsockopt SO_REUSEADDR", err)
	}
	if err := unix.Bind(fd, to); err != nil {
		return os.NewSyscallError("bind", err)
	}
	return steerToFirst(fd)
}

// steerToFirst delivers all datagrams for the SO_REUSEPORT group of fd to the group's first socket.
func steerToFirst(fd int) error {
	program := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}}
	err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, &program)
	return os.NewSyscallError("setsockopt SO_ATTACH_REUSEPORT_CBPF", err) // nil if err is nil
}
