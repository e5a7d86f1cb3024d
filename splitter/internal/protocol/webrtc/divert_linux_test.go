//go:build !portable

package webrtc

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// The old process gets the checks of a peer that has only had its answer. Once that has a path, the new process gets
// the other datagrams of its host again.
func TestUpgradeKeepsAnsweredSessions(t *testing.T) {
	received := make(chan int, 1)
	c := newAnsweredSession(t, received)
	port := c.server.listener.UDPConn
	edge := netip.AddrPortFrom(c.host, port.LocalAddr().(*net.UDPAddr).AddrPort().Port())
	peer := must(net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(edge)))
	defer peer.Close()
	neighbor := must(net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(edge)))
	defer neighbor.Close()
	wantAtOldProcess := func(size int) {
		t.Helper()
		proxytest.WaitFor(t, "a datagram at the old process", func() bool {
			must(peer.Write(make([]byte, size)))
			return len(received) > 0 && <-received == size
		})
	}
	startDivert(t, c, nil)
	wantAtOldProcess(1)

	c.agent.choose(&path{link: link{remote: peer.LocalAddr().(*net.UDPAddr).AddrPort(), local: c.host}}, time.Now())
	proxytest.WaitFor(t, "a datagram at the new process", func() bool {
		must(neighbor.Write(make([]byte, 2)))
		proxytest.Must(t, port.SetReadDeadline(time.Now().Add(10*time.Millisecond)))
		size, _ := port.Read(make([]byte, maxDatagram))
		return size == 2
	})
	wantAtOldProcess(3)
}
