//go:build !portable

package udp

import (
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// bind binds to the exact address. For a multicast group, package net would bind to the wildcard address, and so also
// receive unicast and the groups that other sockets have joined.
func (lc ListenConfig) bind() (*net.UDPConn, error) {
	iface, err := findInterface(lc.Interface)
	if err != nil {
		return nil, err
	}
	family, sa := unix.AF_INET, unix.Sockaddr(nil)
	if addr := lc.At.Addr(); addr.Is4() {
		sa = &unix.SockaddrInet4{Port: int(lc.At.Port()), Addr: addr.As4()}
	} else {
		to := &unix.SockaddrInet6{Port: int(lc.At.Port()), Addr: addr.As16()}
		if iface != nil {
			to.ZoneId = uint32(iface.Index) // link-local groups are scoped to an interface
		}
		family, sa = unix.AF_INET6, to
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "intake")
	defer f.Close() //nolint:errcheck // FilePacketConn duplicates the descriptor
	err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	if family == unix.AF_INET {
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_ALL, 0)) // ignore other joins
	}
	if iface != nil && !lc.At.Addr().IsMulticast() {
		err = errors.Join(err, unix.BindToDevice(fd, iface.Name))
	}
	if err = errors.Join(err, unix.Bind(fd, sa)); err != nil {
		return nil, err
	}
	c, err := net.FilePacketConn(f)
	if err != nil {
		return nil, err
	}
	return c.(*net.UDPConn), nil
}

// SetReceiveBuffer requests a receive buffer of size bytes. With CAP_NET_ADMIN it may exceed net.core.rmem_max.
func SetReceiveBuffer(c *net.UDPConn, size int) {
	c.SetReadBuffer(size) //nolint:errcheck // a smaller buffer works too
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size)
		})
	}
}

// bufferSizes returns the buffer sizes that the kernel granted. Linux reports twice the requested size (socket(7)).
func bufferSizes(c *net.UDPConn) (send, receive int, ok bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, 0, false
	}
	_ = raw.Control(func(fd uintptr) {
		send, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF)
		receive, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF)
	})
	return send / 2, receive / 2, send > 0 && receive > 0
}
