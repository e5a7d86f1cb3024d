package rtsp

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/udp"
	"weir/splitter/flow"
	"weir/splitter/internal/netio"
)

// A udpTarget is where a session's datagrams go.
type udpTarget struct {
	from netip.Addr // the source address: the one that the viewer dialed

	mu        sync.Mutex
	rtp, rtcp []*net.UDPAddr // by track; nil: not set up
	s         *session       // while it plays
	pacing    bool           // a goroutine of its own is catching up
	stop      chan struct{}  // closed to end the pacing
}

func newUDPTarget(tracks int) *udpTarget {
	return &udpTarget{rtp: make([]*net.UDPAddr, tracks), rtcp: make([]*net.UDPAddr, tracks)}
}

// setUp names where a track goes. A pacing that has been told to end may still look.
func (u *udpTarget) setUp(track int, rtp, rtcp *net.UDPAddr) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.rtp[track], u.rtcp[track] = rtp, rtcp
}

// begin sends the start burst at its own pace and then joins the fan-out.
func (u *udpTarget) start(s *session, o *flow.StartPoint) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.s != nil || !s.isPlaying() {
		return // it began by a PLAY on another connection, or has ended meanwhile
	}
	s.Start(o)
	u.s, u.pacing, u.stop = s, true, make(chan struct{})
	stop := u.stop
	if s.isMulticast() {
		s.conn.spawn(func() { u.sendUnicastBurst(s, o.Reports(), stop) })
		return
	}
	s.conn.spawn(func() { u.pace(s, o.Reports(), stop) })
}

// pace owns the cursor until it has caught up; it ends with rest at the latest.
func (u *udpTarget) pace(s *session, reports [][]byte, stop <-chan struct{}) {
	b := s.conn.s.batches.Get().(*netio.Batch)
	defer func() {
		b.Send() // reports, if it was stopped at once: what comes next is another's
		s.conn.s.batches.Put(b)
	}()
	u.addReports(b, reports)
	s.joinFlow(u) // while it paces, the workers pass it by
	tick := time.NewTicker(netio.PaceInterval)
	defer tick.Stop()
	for !u.paceOnce(b, stop) {
		select {
		case <-stop:
		case <-tick.C:
		}
	}
}

// paceOnce sends the next part of the start burst, and reports whether the pacing is over.
func (u *udpTarget) paceOnce(b *netio.Batch, stop <-chan struct{}) (done bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stop != stop { // s may play again by now, with a pacing of its own
		return true
	}
	u.pacing = !u.addPackets(b, netio.PacePackets)
	b.Send() // with mu held: nothing may overtake it
	return !u.pacing
}

// report adds RTCP to b, by track.
func (u *udpTarget) addReports(b *netio.Batch, reports [][]byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i, r := range reports {
		if u.rtcp[i] != nil && r != nil {
			b.AddRTCP(r, u.rtcp[i], u.from)
		}
	}
}

// rest stops sending. A packet being sent may still arrive.
func (u *udpTarget) halt() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.s != nil {
		u.s.Stop()
		close(u.stop)
		u.s, u.stop = nil, nil
	}
}

// served reports whether all that the ring has is sent.
func (u *udpTarget) isCaughtUp() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.s == nil || !u.s.Ready() || !u.s.More() && !u.pacing
}

// Flush implements flow.Receiver.
func (u *udpTarget) Flush(b flow.Batch) (left bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.s != nil && !u.pacing && !u.addPackets(b.(*netio.Batch), netio.MaxFlushPackets)
}

// Abort implements flow.Aborter.
func (u *udpTarget) Abort(cause error) {
	u.mu.Lock()
	s := u.s
	u.mu.Unlock()
	if s != nil {
		s.control.Close(cause.Error())
	}
}

// some adds at most n packets to b, and reports whether none are left.
func (u *udpTarget) addPackets(b *netio.Batch, n int) bool {
	s := u.s
	if s.Ready() {
		s.catchUp() // workers may be behind; a worker's round must not grow with it
	}
	if !s.Ready() {
		return true
	}
	for range n {
		pkt, ch, needsRewrite := s.next()
		if needsRewrite {
			pkt = b.Copy(pkt)
			s.Restamp(pkt)
		}
		switch {
		case pkt == nil:
			return true
		case ch%2 == 1:
			b.AddRTCP(pkt, u.rtcp[ch/2], u.from)
		case len(pkt) > udp.MaxPayload || !rtp.Valid(pkt):
			b.CountTooLong()
			continue
		default:
			b.AddRTP(pkt, u.rtp[ch/2], u.from)
		}
		s.meter.Sent(len(pkt))
		s.conn.Sent(len(pkt))
	}
	return !s.More()
}
