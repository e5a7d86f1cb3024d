//go:build !portable

package udp

import (
	"errors"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
)

// Incoming datagrams reach the RTP socket although the send-only sockets share its port, and outgoing datagrams have
// that port as their source.
func TestSendSocketsShareThePort(t *testing.T) {
	f := func(at, from net.IP) {
		t.Helper()
		p, err := Listen(net.UDPAddr{IP: at})
		if err != nil {
			t.Skip(err) // no IPv6
		}
		defer p.Close()
		p.OpenSendSockets()
		if p.sendOnly == nil {
			t.Fatalf("%v: no quiet socket", at)
		}
		if other, err := Listen(net.UDPAddr{IP: at, Port: p.Port()}); err == nil {
			other.Close()
			t.Errorf("%v: the pair is free for others", at)
		}
		batch, _ := p.Batches()
		b := make([]byte, 100)
		for i := range byte(50) {
			c, err := net.ListenUDP("udp", &net.UDPAddr{IP: from})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			deadline := time.Now().Add(proxytest.Timeout)
			c.SetReadDeadline(deadline)     //nolint:errcheck // the read reports it
			p.RTP.SetReadDeadline(deadline) //nolint:errcheck // the read reports it
			if _, err := c.WriteToUDP([]byte{i}, &net.UDPAddr{IP: from, Port: p.Port()}); err != nil {
				t.Fatal(err)
			}
			n, viewer, err := p.RTP.ReadFromUDP(b)
			if err != nil || n != 1 || b[0] != i {
				t.Fatalf("%v: datagram %d came as % x, %v", at, i, b[:n], err)
			}
			batch.Add([]byte{i, i}, viewer)
			if lost := batch.Send(); lost != 0 {
				t.Errorf("%v: %d lost", at, lost)
			}
			n, edge, err := c.ReadFromUDP(b)
			if err != nil || n != 2 || edge.Port != p.Port() {
				t.Fatalf("%v: % x from %v, %v", at, b[:n], edge, err)
			}
		}
	}
	loopback := net.IPv4(127, 0, 0, 1)
	f(loopback, loopback)
	f(net.IPv4zero, loopback)
	f(nil, loopback)
	f(net.IPv6unspecified, net.IPv6loopback)
	f(net.IPv6loopback, net.IPv6loopback)
}

// The new process of an upgrade may open its send sockets after the old one has diverted a peer.
func TestDivertBesideSendSockets(t *testing.T) {
	for _, at := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv4zero, nil} {
		p, err := Listen(net.UDPAddr{IP: at})
		proxytest.Must(t, err)
		defer p.Close()
		p.OpenSendSockets()
		edge := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1).To4(), Port: p.Port()}
		var peers [2]*net.UDPConn
		for i := range peers {
			peers[i], err = net.DialUDP("udp", nil, edge)
			proxytest.Must(t, err)
			defer peers[i].Close()
		}
		diverted, err := Divert(p.RTP, edge.AddrPort().Addr(), peers[0].LocalAddr().(*net.UDPAddr).AddrPort())
		proxytest.Must(t, err)
		defer diverted.Close()
		later, err := openSendSocket(p.RTP, spareBuffer, false)
		proxytest.Must(t, err)
		defer later.Close()
		for i, c := range []*net.UDPConn{diverted, p.RTP} {
			b := []byte{byte(i)}
			_, err := peers[i].Write(b)
			proxytest.Must(t, errors.Join(err, c.SetReadDeadline(time.Now().Add(proxytest.Timeout))))
			if _, err := c.Read(b); err != nil || int(b[0]) != i {
				t.Errorf("%v: socket %d got the datagram of peer %d: %v", at, i, b[0], err)
			}
		}
	}
}

// After a failed join, no other socket can bind to the port.
func TestFailedJoinClearsReusePort(t *testing.T) {
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	other, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(other)
	rc, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	another, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer another.Close()
	taken := &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: another.LocalAddr().(*net.UDPAddr).Port}
	err = rc.Control(func(fd uintptr) {
		if err := joinReusePort(int(fd), other, unix.AF_INET, taken); err == nil {
			t.Error("bound to a port in use")
		}
		if shares, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT); err != nil || shares != 0 {
			t.Errorf("SO_REUSEPORT is %d, %v", shares, err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
