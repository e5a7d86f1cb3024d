package rtsp

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"time"
)

// maxReport is the longest report of a viewer that is looked at, in bytes.
const maxRTCPSize = 1500

// hear reads what viewers send to a port that media leaves from, until it is closed or its time is over.
// Whatever comes is a word of theirs: to the port for RTP they send packets that only open the way through
// a router.
func (s *Server) readUDP(port *net.UDPConn, reports bool) {
	b := make([]byte, maxRTCPSize)
	for {
		n, from, err := port.ReadFromUDPAddrPort(b)
		switch {
		case errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded):
			return
		case err != nil: // what the last datagram met with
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

// speaker is the session that a viewer's address is of; nil for none.
func (s *Server) sessionAt(from netip.AddrPort) *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ports[from]
}
