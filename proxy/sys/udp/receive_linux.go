//go:build !portable

package udp

import (
	"net"
	"net/netip"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A rawReceiver holds the arguments and results of recvmsg(2).
type rawReceiver struct {
	msg   unix.Msghdr
	iov   unix.Iovec
	from  unix.RawSockaddrInet6 // holds a RawSockaddrInet4 for an IPv4 socket
	zone  ipv6ZoneCache
	n     uintptr
	errno syscall.Errno
}

// NewReceiver returns a function that reads from c with raw system calls, whose gain package tcp explains.
func NewReceiver(c *net.UDPConn) ReceiveFunc {
	raw, err := c.SyscallConn()
	if err != nil {
		return c.ReadMsgUDPAddrPort
	}
	r := &rawReceiver{}
	attempt := r.attempt
	return func(b, oob []byte) (n, oobn, flags int, from netip.AddrPort, err error) {
		r.iov.Base = unsafe.SliceData(b)
		r.iov.SetLen(len(b))
		r.msg = unix.Msghdr{
			Name: (*byte)(unsafe.Pointer(&r.from)), Namelen: unix.SizeofSockaddrInet6, Iov: &r.iov, Iovlen: 1,
			Control: unsafe.SliceData(oob),
		}
		r.msg.SetControllen(len(oob))
		if err := raw.Read(attempt); err != nil {
			return 0, 0, 0, from, err
		}
		if r.errno != 0 {
			return 0, 0, 0, from, os.NewSyscallError("recvmsg", r.errno)
		}
		return int(r.n), int(r.msg.Controllen), int(r.msg.Flags), r.source(), nil
	}
}

// attempt returns false if no datagram is waiting.
func (r *rawReceiver) attempt(fd uintptr) (done bool) {
	r.n, _, r.errno = unix.RawSyscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&r.msg)), 0)
	return r.errno != unix.EAGAIN
}

func (r *rawReceiver) source() netip.AddrPort {
	port := bigEndian(int(r.from.Port)) // the swap is its own inverse
	if r.from.Family == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(&r.from)).Addr), port)
	}
	return netip.AddrPortFrom(netip.AddrFrom16(r.from.Addr).WithZone(r.zone.nameOf(r.from.Scope_id)), port)
}

func (z *ipv6ZoneCache) nameOf(index uint32) string {
	if index == 0 {
		return ""
	}
	if index != z.index {
		*z = ipv6ZoneCache{index: index}
		if i, err := net.InterfaceByIndex(int(index)); err == nil {
			z.name = i.Name
		}
	}
	return z.name
}
