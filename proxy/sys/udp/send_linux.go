//go:build !portable

package udp

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// An mmsgSender sends messages with sendmmsg(2).
type mmsgSender struct {
	raw  syscall.RawConn
	v6   bool
	zone ipv6ZoneCache
	ms   [batchSize]mmsghdr
	to   [batchSize]unix.RawSockaddrInet6 // holds a RawSockaddrInet4 for an IPv4 socket
	iovs []unix.Iovec
	oobs [batchSize][2*unix.SizeofCmsghdr + 8 + 24]byte // UDP_SEGMENT and IPV6_PKTINFO, with padding

	n     int // messages to send; after the call, messages sent
	bytes int // in those messages
	errno syscall.Errno
	call  func(fd uintptr) // s.sendmmsg, bound once to avoid an allocation per call
}

// mmsghdr is struct mmsghdr (sendmmsg(2)); the compiler pads it as C does.
type mmsghdr struct {
	hdr unix.Msghdr
	len uint32
}

// An ipv6ZoneCache remembers the index of the last IPv6 zone, because a lookup costs a system call.
type ipv6ZoneCache struct {
	name  string
	index uint32
}

func newSender(c syscall.Conn, v6 bool) platformSender {
	raw, err := c.SyscallConn()
	if err != nil {
		return closedSocketSender{err}
	}
	s := &mmsgSender{raw: raw, v6: v6}
	s.call = s.sendmmsg
	return s
}

// A closedSocketSender stands in for a socket that is already closed.
type closedSocketSender struct{ err error }

func (s closedSocketSender) send([]message) (int, error) { return 0, s.err }
func (closedSocketSender) wait()                         {}

// send implements platformSender.
func (s *mmsgSender) send(msgs []message) (int, error) {
	var starts [batchSize + 1]int // of each message in iovs
	s.iovs, s.bytes = s.iovs[:0], 0
	for i := range msgs {
		s.iovs = appendIovecs(s.iovs, msgs[i].bufs)
		starts[i+1], s.bytes = len(s.iovs), s.bytes+msgs[i].length
	}
	for i := range msgs {
		p, h, at := &msgs[i], &s.ms[i].hdr, starts[i]
		*h = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&s.to[i])), Namelen: s.putAddress(i, p.to), Iov: &s.iovs[at]}
		h.SetIovlen(starts[i+1] - at)
		oob, n := s.oobs[i][:], 0
		if len(p.bufs) > 1 {
			n = putSegmentSize(oob, p.segmentSize)
		}
		if p.from.IsValid() {
			n += s.putSource(oob[n:], p.from)
		}
		if n > 0 {
			h.Control = &oob[0]
			h.SetControllen(n)
		}
	}
	s.n, s.errno = len(msgs), 0
	err := s.raw.Control(s.call)
	clear(s.iovs) // do not keep the packets alive
	for i := range msgs {
		s.ms[i].hdr.Iov = nil // iovs may be reallocated, and this would keep the old array alive
	}
	if err != nil {
		return 0, err
	}
	if s.errno != 0 {
		return 0, os.NewSyscallError("sendmmsg", s.errno)
	}
	return s.n, nil
}

// maxRawSend is the most bytes that are sent with a raw system call. Package tcp explains the gain and the limit.
const maxRawSend = 256 << 10

// sendmmsg sends the first s.n messages without blocking, and sets s.n and s.errno.
func (s *mmsgSender) sendmmsg(fd uintptr) {
	call := unix.Syscall6
	if s.bytes <= maxRawSend {
		call = unix.RawSyscall6
	}
	for { // s is on the heap, so its address stays valid
		n, _, errno := call(unix.SYS_SENDMMSG, fd, uintptr(unsafe.Pointer(&s.ms[0])), uintptr(s.n),
			unix.MSG_DONTWAIT, 0, 0)
		if errno != unix.EINTR {
			s.n, s.errno = int(n), errno
			return
		}
	}
}

// wait implements platformSender. Linux reports a socket as writable while its send buffer is less than half full.
func (s *mmsgSender) wait() {
	s.raw.Write(func(fd uintptr) bool { //nolint:errcheck // the next send reports a closed socket
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
		return n > 0 || err != nil
	})
}

// appendIovecs appends one iovec for each run of buffers that are adjacent in memory.
func appendIovecs(iovs []unix.Iovec, bufs [][]byte) []unix.Iovec {
	var end uintptr
	for i, b := range bufs {
		base := unsafe.SliceData(b)
		if i == 0 || uintptr(unsafe.Pointer(base)) != end {
			iovs = append(iovs, unix.Iovec{Base: base})
		}
		last := &iovs[len(iovs)-1]
		last.SetLen(int(last.Len) + len(b))
		end = uintptr(unsafe.Pointer(base)) + uintptr(len(b))
	}
	return iovs
}

// putAddress stores the destination of message i in the socket's address family, and returns its length. For an address
// of another family it returns 0, which the kernel rejects.
func (s *mmsgSender) putAddress(i int, to *net.UDPAddr) uint32 {
	if to == nil {
		return 0
	}
	a := &s.to[i]
	if !s.v6 {
		ip := to.IP.To4()
		if ip == nil {
			return 0
		}
		a4 := (*unix.RawSockaddrInet4)(unsafe.Pointer(a))
		*a4 = unix.RawSockaddrInet4{Family: unix.AF_INET, Port: bigEndian(to.Port), Addr: [4]byte(ip)}
		return unix.SizeofSockaddrInet4
	}
	*a = unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: bigEndian(to.Port), Scope_id: s.zone.indexOf(to.Zone)}
	copy(a.Addr[:], to.IP.To16())
	return unix.SizeofSockaddrInet6
}

func bigEndian(port int) (n uint16) {
	binary.BigEndian.PutUint16((*[2]byte)(unsafe.Pointer(&n))[:], uint16(port))
	return n
}

func (z *ipv6ZoneCache) indexOf(name string) uint32 {
	if name == "" {
		return 0
	}
	if name != z.name {
		*z = ipv6ZoneCache{name: name}
		if i, err := net.InterfaceByName(name); err == nil {
			z.index = uint32(i.Index)
		}
	}
	return z.index
}

// hasGSO reports whether the kernel supports UDP segmentation offload (Linux 4.18).
func hasGSO(c syscall.Conn) bool {
	rc, err := c.SyscallConn()
	if err != nil {
		return false
	}
	var getErr error
	err = rc.Control(func(fd uintptr) { _, getErr = unix.GetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_SEGMENT) })
	return err == nil && getErr == nil
}

// putSegmentSize writes the UDP_SEGMENT control message (udp(7)), and returns its length.
func putSegmentSize(oob []byte, size int) int {
	*(*uint16)(putControl(oob, unix.SOL_UDP, unix.UDP_SEGMENT, 2)) = uint16(size)
	return unix.CmsgSpace(2)
}

// putSource writes the control message that sets the source address (ip(7), RFC 3542 §6), and returns its length.
// A dual-stack socket accepts IP_PKTINFO for IPv4 destinations.
func (s *mmsgSender) putSource(oob []byte, from netip.Addr) int {
	if from.Is4() {
		data := putControl(oob, unix.IPPROTO_IP, unix.IP_PKTINFO, unix.SizeofInet4Pktinfo)
		*(*unix.Inet4Pktinfo)(data) = unix.Inet4Pktinfo{Spec_dst: from.As4()}
		return unix.CmsgSpace(unix.SizeofInet4Pktinfo)
	}
	data := putControl(oob, unix.IPPROTO_IPV6, unix.IPV6_PKTINFO, unix.SizeofInet6Pktinfo)
	*(*unix.Inet6Pktinfo)(data) = unix.Inet6Pktinfo{Addr: from.As16(), Ifindex: s.zone.indexOf(from.Zone())}
	return unix.CmsgSpace(unix.SizeofInet6Pktinfo)
}

// putControl writes the header of a control message, and returns where its data of the given size belongs.
func putControl(oob []byte, level, kind int32, size int) unsafe.Pointer {
	h := (*unix.Cmsghdr)(unsafe.Pointer(&oob[0]))
	h.Level, h.Type = level, kind
	h.SetLen(unix.CmsgLen(size))
	return unsafe.Pointer(&oob[unix.CmsgLen(0)])
}
