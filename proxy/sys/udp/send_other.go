//go:build !linux || portable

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

// A plainSender sends one datagram per system call. The batches of golang.org/x/net do no better outside Linux, and
// always fail on Windows.
type plainSender struct{ conn *net.UDPConn }

func newSender(c syscall.Conn, _ bool) platformSender { return plainSender{c.(*net.UDPConn)} }

// send implements platformSender. Without GSO, a message is one datagram. macOS fails with ENOBUFS instead of
// blocking, but Windows waits while the buffer is full.
func (s plainSender) send(msgs []message) (int, error) {
	for i, m := range msgs {
		if s.conn.RemoteAddr() != nil {
			m.to = nil
		}
		if _, _, err := s.conn.WriteMsgUDP(m.bufs[0], sourceControl(m.from), m.to); err != nil {
			return i, err
		}
	}
	return len(msgs), nil
}

// wait implements platformSender.
func (plainSender) wait() { time.Sleep(time.Millisecond) }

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
