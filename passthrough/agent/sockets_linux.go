package agent

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// A sock_diag(7) message is a 16-byte header followed by a 56-byte request, or by a response of at least 72 bytes plus
// attributes. Integers are in host byte order; ports and addresses are big-endian.
const (
	diagHeader, diagRequest, diagResponse = 16, 56, 72

	diagState   = 1 << 1 // state mask that selects TCP_ESTABLISHED
	diagTimeout = 1      // in seconds; the kernel responds immediately
)

// established calls visit with the local port and remote address of each established TCP connection in this network
// namespace. It uses netlink, which filters by state in the kernel; reading /proc/net/tcp takes about twice as long.
func established(visit func(port uint16, remote netip.AddrPort)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return fmt.Errorf("count connections: netlink: %w", err)
	}
	defer unix.Close(fd) //nolint:errcheck // a failed close cannot be handled
	err = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: diagTimeout})
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		if err == nil {
			err = dump(fd, family, visit)
		}
	}
	if err != nil {
		return fmt.Errorf("count connections: netlink: %w", err)
	}
	return nil
}

// bindPort gives a new socket its source port. It returns 0 if that is left to connect(2).
func bindPort(fd uintptr) uint16 {
	wildcard, err := unix.Getsockname(int(fd))
	if err != nil || unix.Bind(int(fd), wildcard) != nil {
		return 0
	}
	bound, _ := unix.Getsockname(int(fd))
	switch a := bound.(type) {
	case *unix.SockaddrInet4:
		return uint16(a.Port)
	case *unix.SockaddrInet6:
		return uint16(a.Port)
	}
	return 0
}

// dump visits the established connections of one address family.
func dump(fd int, family byte, visit func(uint16, netip.AddrPort)) error {
	if err := unix.Sendto(fd, newDiagRequest(family), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	buf := make([]byte, 64<<10) // the kernel sends at most 32 KiB per datagram
	for {
		n, _, err := unix.Recvfrom(fd, buf, 0)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return err
		}
		if done, err := diagRead(buf[:n], visit); done || err != nil {
			return err
		}
	}
}

// newDiagRequest returns the netlink request for all established TCP connections of an address family.
func newDiagRequest(family byte) []byte {
	b := make([]byte, diagHeader+diagRequest)
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	binary.NativeEndian.PutUint16(b[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(b[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	b[diagHeader], b[diagHeader+1] = family, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(b[diagHeader+4:], diagState)
	return b
}

var errDiag = errors.New("malformed netlink message")

// diagRead parses the netlink messages in one datagram. done is true after the final message of the dump.
func diagRead(b []byte, visit func(uint16, netip.AddrPort)) (done bool, err error) {
	for len(b) >= diagHeader {
		n := int(binary.NativeEndian.Uint32(b))
		if n < diagHeader || n > len(b) {
			return false, errDiag
		}
		body := b[diagHeader:n]
		switch binary.NativeEndian.Uint16(b[4:]) {
		case unix.NLMSG_DONE:
			return true, nil
		case unix.NLMSG_ERROR:
			if len(body) < 4 {
				return false, errDiag
			}
			if code := int32(binary.NativeEndian.Uint32(body)); code != 0 {
				return true, unix.Errno(-code)
			}
			return true, nil
		case unix.SOCK_DIAG_BY_FAMILY:
			if len(body) < diagResponse {
				return false, errDiag
			}
			visit(diagSocket(body))
		}
		b = b[min((n+3)&^3, len(b)):]
	}
	return false, nil
}

// diagSocket extracts the local port and the remote address from an inet_diag_msg.
func diagSocket(b []byte) (port uint16, remote netip.AddrPort) {
	far := b[24:40]
	addr, _ := netip.AddrFromSlice(far[:4])
	if b[0] == unix.AF_INET6 {
		addr, _ = netip.AddrFromSlice(far)
	}
	return binary.BigEndian.Uint16(b[4:]), netip.AddrPortFrom(addr.Unmap(), binary.BigEndian.Uint16(b[6:]))
}
