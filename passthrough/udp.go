package passthrough

import (
	"encoding/binary"
	"net"
	"net/netip"
	"sync/atomic"
	"time"
)

// relatchInterval is the minimum time between changes of a viewer's UDP port, which happen when its NAT rebinds.
const relatchInterval = 5 * time.Second

// bindUDP opens the RTP and RTCP ports of a track that is delivered over UDP.
func (t *track) bindUDP(uc *upstreamConn, client [2]int) error {
	local, _ := t.conn.rc.LocalAddr().(*net.TCPAddr)
	if local == nil {
		local = &net.TCPAddr{}
	}
	pair, err := uc.relay.ports.listen(local)
	if err != nil {
		return err
	}
	t.pair = pair
	t.lanes[0], t.lanes[1] = pair.Batches()
	for kind := range t.latches {
		t.latches[kind] = newSymmetricRTPLatch(t.conn.rc.RemoteAddr(), client[kind])
	}
	t.backChannel = uc.currentSDP().BackChannel() && uc.canSendMedia()
	return nil
}

// readUDP reads the viewer's datagrams on one of the track's ports: RTCP reports, back-channel media and NAT
// hole-punching packets.
func (t *track) readUDP(c *net.UDPConn, kind byte) {
	size := 2 << 10 // enough for RTCP reports
	if t.backChannel {
		size = 64 << 10
	}
	b := make([]byte, 4+size) // with room for the interleaved frame header
	for {
		n, from, err := c.ReadFromUDPAddrPort(b[4:])
		if err != nil { // the socket is closed when the track ends
			return
		}
		pkt := b[4 : 4+n]
		if !t.latches[kind].accept(from, pkt, time.Now()) {
			continue
		}
		t.session.keepalive.touch()
		// Packets before PLAY only punch holes in NATs, and some origins close a connection that sends data too early.
		if !t.session.playing.Load() || kind == 1 && !isRTCP(pkt) || kind == 0 && (!t.backChannel || n < 12) {
			continue
		}
		w := t.source.Load()
		b[0], b[1], b[2], b[3] = '$', byte(w.channels[kind]), byte(n>>8), byte(n)
		w.splicer.rewriteFeedback(kind, pkt)
		w.conn.write(b[:4+n])
	}
}

func isRTCP(b []byte) bool { return len(b) >= 8 && b[0]>>6 == 2 && b[1] >= 192 && b[1] <= 223 }

// A symmetricRTPLatch holds the UDP destination of one port (symmetric RTP). It starts as the port from SETUP and
// latches onto the source of the first packet, because a NAT may have changed the port. The IP address must match that
// of the RTSP connection. After that, only RTCP from the same SSRC changes the port, at most once per relatchInterval.
// Only the readUDP goroutine modifies it.
type symmetricRTPLatch struct {
	ip        netip.Addr
	addr      atomic.Pointer[net.UDPAddr]
	latched   bool      // a packet has been received
	ssrc      uint32    // SSRC of the first packet
	changedAt time.Time // time of the last change of address
	remote    netip.AddrPort
}

func newSymmetricRTPLatch(viewer net.Addr, port int) *symmetricRTPLatch {
	a, ok := viewer.(*net.TCPAddr)
	if !ok {
		return &symmetricRTPLatch{}
	}
	l := &symmetricRTPLatch{ip: addrOf(viewer)}
	l.addr.Store(&net.UDPAddr{IP: a.IP, Port: port, Zone: a.Zone})
	return l
}

// accept reports whether a packet comes from the viewer, and updates the latched address.
func (l *symmetricRTPLatch) accept(a netip.AddrPort, pkt []byte, now time.Time) bool {
	a = netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
	if a.Addr().WithZone("") != l.ip.WithZone("") {
		return false
	}
	ssrc := senderSSRC(pkt)
	switch {
	case !l.latched:
		l.latched, l.ssrc = true, ssrc
	case a == l.remote:
		return true
	case !isRTCP(pkt) || ssrc != l.ssrc || now.Sub(l.changedAt) < relatchInterval:
		return false
	}
	l.remote, l.changedAt = a, now
	l.addr.Store(net.UDPAddrFromAddrPort(a))
	return true
}

// senderSSRC returns the sender's SSRC from an RTP or RTCP packet, or 0 if the packet is too short.
func senderSSRC(pkt []byte) uint32 {
	switch {
	case isRTCP(pkt):
		return binary.BigEndian.Uint32(pkt[4:])
	case len(pkt) >= 12:
		return binary.BigEndian.Uint32(pkt[8:])
	}
	return 0
}
