package udp

import (
	"cmp"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// Divert returns a socket that receives what remote sends to the port of c, in place of c: the kernel prefers a
// connected socket. local is the address that remote sends to, and may be zero if c is bound to it. Calls for the same
// c must not be concurrent.
func Divert(c *net.UDPConn, local netip.Addr, remote netip.AddrPort) (*net.UDPConn, error) {
	raw, err := c.SyscallConn()
	if err == nil {
		err = setReuseAddr(raw, 1)
	}
	if err != nil {
		return nil, err
	}
	defer setReuseAddr(raw, 0) //nolint:errcheck // it has just worked
	bound := c.LocalAddr().(*net.UDPAddr).AddrPort()
	d := net.Dialer{
		LocalAddr: net.UDPAddrFromAddrPort(netip.AddrPortFrom(cmp.Or(local, bound.Addr()), bound.Port())),
		Control:   func(_, _ string, raw syscall.RawConn) error { return setReuseAddr(raw, 1) },
	}
	diverted, err := d.Dial("udp", remote.String())
	if err != nil {
		return nil, err
	}
	return diverted.(*net.UDPConn), nil
}

func setReuseAddr(raw syscall.RawConn, value int) error {
	var err error
	closed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, value)
	})
	return cmp.Or(closed, err)
}
