//go:build !linux || portable

package udp

import (
	"errors"
	"net"
	"net/netip"
)

// Divert needs Linux.
func Divert(*net.UDPConn, netip.Addr, netip.AddrPort) (*net.UDPConn, error) {
	return nil, errors.ErrUnsupported
}
