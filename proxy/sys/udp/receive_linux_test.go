//go:build !portable

package udp

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

func TestReceiver(t *testing.T) {
	for _, ip := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback} {
		t.Run(ip.String(), func(t *testing.T) {
			c, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip})
			if err != nil {
				t.Skip(err)
			}
			defer c.Close()
			addr, receive, b := c.LocalAddr().(*net.UDPAddr).AddrPort(), NewReceiver(c), make([]byte, 100)
			_, err = c.WriteToUDPAddrPort([]byte("hello"), addr)
			proxytest.Must(t, err)
			if n, _, _, from, err := receive(b, nil); err != nil || string(b[:n]) != "hello" || from != addr {
				t.Errorf("got %q from %v, want %v: %v", b[:n], from, addr, err)
			}
			proxytest.Must(t, c.SetReadDeadline(time.Unix(1, 0)))
			if _, _, _, _, err := receive(b, nil); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("after the deadline: %v", err)
			}
			c.Close()
			if _, _, _, _, err := receive(b, nil); !errors.Is(err, net.ErrClosed) {
				t.Errorf("after Close: %v", err)
			}
		})
	}
}
