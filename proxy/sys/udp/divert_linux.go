//go:build !portable

package udp

import (
	"cmp"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Divert returns a socket that receives what remote sends to the port of c, in place of c: the kernel prefers a
// connected socket. Port 0 in remote stands for all its ports that have no socket of their own. local is the address
// that remote sends to. Zero stands for that of c, or if c has none, for the one that the routing table chooses. Calls
// for the same c must not be concurrent.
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
	from := netip.AddrPortFrom(cmp.Or(local, bound.Addr()).Unmap(), bound.Port())
	d := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		closed := raw.Control(func(fd uintptr) { err = bindDiverted(int(fd), from, remote.Addr().Unmap().Is4()) })
		return cmp.Or(closed, err)
	}}
	diverted, err := d.Dial("udp", remote.String())
	if err != nil {
		return nil, err
	}
	return diverted.(*net.UDPConn), nil
}

// bindDiverted binds a socket that is about to be connected, also next to those of openSendSocket.
//
// It joins their SO_REUSEPORT group, because Linux before 6.13 looks no further than a group without connected members.
// It then clears that option. Later versions take a connected socket out of its group, and the next send socket would
// form a new group with it, and steer all datagrams to it.
func bindDiverted(fd int, from netip.AddrPort, isIPv4 bool) error {
	var addr unix.Sockaddr
	switch ip := from.Addr(); {
	case !isIPv4:
		addr = &unix.SockaddrInet6{Port: int(from.Port()), Addr: ip.As16()}
	case ip.Is4():
		addr = &unix.SockaddrInet4{Port: int(from.Port()), Addr: ip.As4()}
	default: // the unspecified address of a dual-stack socket
		addr = &unix.SockaddrInet4{Port: int(from.Port())}
	}
	set := func(option, value int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, value) }
	return os.NewSyscallError("bind",
		cmp.Or(set(unix.SO_REUSEADDR, 1), set(unix.SO_REUSEPORT, 1), unix.Bind(fd, addr), set(unix.SO_REUSEPORT, 0)))
}

func setReuseAddr(raw syscall.RawConn, value int) error {
	var err error
	closed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, value)
	})
	return cmp.Or(closed, err)
}
