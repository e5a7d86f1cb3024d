package rtsp

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/live"
)

const (
	// maxRecordDatagram is the largest datagram that a publisher may send, in bytes: a jumbo frame. It also bounds what
	// the reorder buffer holds.
	maxRecordDatagram = 9000
	// firstDatagramTimeout is how long after RECORD the log warns that no UDP packet has arrived.
	firstDatagramTimeout = 3 * time.Second
)

// listen binds a port pair for the track. The viewers' pair will not do: after an upgrade two processes hold that one,
// and would get each other's datagrams.
func (t *recordTrack) listen(local netip.Addr) (err error) {
	if t.ports, err = udp.Listen(*net.UDPAddrFromAddrPort(netip.AddrPortFrom(local, 0))); err == nil {
		udp.SetReceiveBuffer(t.ports.RTP, udp.BufferSize)
	}
	return err
}

// receiveUDP delivers the media of the tracks that use UDP, until stop is called.
func (c *recordConn) receiveUDP(to live.Sink) (stop func()) {
	var wg sync.WaitGroup
	usesUDP := false
	for i, t := range c.tracks {
		if t.ports != nil {
			usesUDP = true
			wg.Go(func() { c.readRTP(i, to) })
			wg.Go(func() { c.readRTCP(i, to) })
		}
	}
	warning := time.AfterFunc(firstDatagramTimeout, func() {
		if usesUDP && !c.hasDatagrams.Load() {
			c.log.Warn("no UDP packet of the publisher has arrived; a firewall may block it, so publish over TCP")
		}
	})
	return func() {
		warning.Stop()
		c.Close()
		wg.Wait()
	}
}

func (c *recordConn) readRTP(track int, to live.Sink) {
	var order rtp.ReorderBuffer
	t := c.tracks[track]
	c.readDatagrams(t.ports.RTP, func(pkt []byte, _ netip.AddrPort) {
		if !rtp.Valid(pkt) {
			return
		}
		c.hasDatagrams.Store(true)
		t.reporter.ObserveRTP(pkt)
		if lost := order.Push(pkt, time.Now(), func(pkt []byte) { deliver(to, track, pkt, false) }); lost > 0 {
			to.Lost(lost)
		}
	})
}

func (c *recordConn) readRTCP(track int, to live.Sink) {
	t := c.tracks[track]
	c.readDatagrams(t.ports.RTCP, func(pkt []byte, from netip.AddrPort) {
		t.reportTo.Store(&from)
		t.reporter.ObserveRTCP(pkt)
		deliver(to, track, pkt, true)
	})
}

// readDatagrams passes on the publisher's datagrams until the port is closed. They must come from the address of the
// RTSP connection, but from any port, because a NAT changes the one in the Transport header.
func (c *recordConn) readDatagrams(port *net.UDPConn, handle func(pkt []byte, from netip.AddrPort)) {
	defer proxy.Recover(c.log, proxy.ScopeSource, func(error) { c.conn.Close() })
	b, publisher := make([]byte, maxRecordDatagram+1), c.conn.Viewer.Addr.Addr().Unmap().WithZone("")
	for {
		n, from, err := port.ReadFromUDPAddrPort(b)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil && n <= maxRecordDatagram && from.Addr().Unmap().WithZone("") == publisher {
			handle(b[:n], from)
		}
	}
}
