package rtsp

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"time"
)

// maxRTCPSize is the size in bytes at which a client's datagrams are truncated.
const maxRTCPSize = 1500

// readUDP reads the clients' datagrams from a server port until it is closed or its deadline passes. Every datagram
// counts as a keepalive, including the NAT hole-punching packets that clients send to the RTP port.
func (s *Server) readUDP(port *net.UDPConn, reports bool) {
	b := make([]byte, maxRTCPSize)
	for {
		n, from, err := port.ReadFromUDPAddrPort(b)
		switch {
		case errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded):
			return
		case err != nil: // such as an ICMP error for an earlier datagram
			continue
		}
		switch ss := s.sessionAt(netip.AddrPortFrom(from.Addr().Unmap(), from.Port())); {
		case ss == nil:
		case reports:
			ss.ReceiveRTCP(b[:n])
		default:
			ss.touch(time.Now())
		}
	}
}

// sessionAt returns the session that has claimed a client address, or nil.
func (s *Server) sessionAt(from netip.AddrPort) *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ports[from]
}
