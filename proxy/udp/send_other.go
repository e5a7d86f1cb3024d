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

// A batchSender sends messages with golang.org/x/net.
type batchSender struct {
	pc interface {
		WriteBatch([]ipv4.Message, int) (int, error)
	}
	ms []ipv4.Message
}

func newSender(c syscall.Conn, v6 bool) platformSender {
	s := &batchSender{}
	if u := c.(*net.UDPConn); v6 {
		s.pc = ipv6.NewPacketConn(u)
	} else {
		s.pc = ipv4.NewPacketConn(u)
	}
	return s
}

// send implements platformSender.
func (s *batchSender) send(msgs []message) (int, error) {
	s.ms = s.ms[:0]
	for _, p := range msgs {
		s.ms = append(s.ms, ipv4.Message{Buffers: p.bufs, Addr: p.to, OOB: sourceControl(p.from)})
	}
	defer clear(s.ms) // do not keep the packets alive
	n, err := s.pc.WriteBatch(s.ms, dontWait)
	return max(n, 0), err
}

// wait implements platformSender.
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

// hasGSO reports false: only Linux has UDP segmentation offload.
func hasGSO(syscall.Conn) bool { return false }

// openSendSocket fails: send-only sockets are a Linux optimization.
func openSendSocket(*net.UDPConn, int, bool) (*os.File, error) { return nil, errors.ErrUnsupported }
