//go:build !linux

package udp

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// A socket sends messages by x/net.
type batchSender struct {
	pc interface {
		WriteBatch([]ipv4.Message, int) (int, error)
	}
	ms []ipv4.Message
}

func newSender(c syscall.Conn, v6 bool) sender {
	s := &batchSender{}
	if u := c.(*net.UDPConn); v6 {
		s.pc = ipv6.NewPacketConn(u)
	} else {
		s.pc = ipv4.NewPacketConn(u)
	}
	return s
}

// send implements sender.
func (s *batchSender) send(msgs []message) (int, error) {
	s.ms = s.ms[:0]
	for _, p := range msgs {
		s.ms = append(s.ms, ipv4.Message{Buffers: p.bufs, Addr: p.to, OOB: sourceControl(p.from)})
	}
	defer clear(s.ms) // they keep packets alive
	n, err := s.pc.WriteBatch(s.ms, dontWait)
	return max(n, 0), err
}

// wait implements sender.
func (*batchSender) wait() { time.Sleep(time.Millisecond) }

// sourceControl returns the control message that sets the source address, or nil if the system has none.
func sourceControl(from netip.Addr) []byte {
	switch {
	case from.Is4():
		return (&ipv4.ControlMessage{Src: from.AsSlice()}).Marshal()
	case from.Is6():
		return (&ipv6.ControlMessage{Src: from.AsSlice()}).Marshal()
	}
	return nil
}

// cuts: no other system is known to cut messages into datagrams.
func hasGSO(syscall.Conn) bool { return false }

// quiet: no other system is known to need one.
func openSendSocket(*net.UDPConn, int, bool) (*os.File, error) { return nil, errors.ErrUnsupported }
