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

// A udpTarget sends one session's media over UDP.
type udpTarget struct {
	from netip.Addr // the source address: the one that the viewer dialed

	mu        sync.Mutex
	rtp, rtcp []*net.UDPAddr // by track; nil if the track is not set up
	s         *liveSession   // nil while it does not play
	pacing    bool           // its own goroutine is sending the start burst
	stop      chan struct{}  // closed to end the pacing
}

func newUDPTarget(tracks int) *udpTarget {
	return &udpTarget{rtp: make([]*net.UDPAddr, tracks), rtcp: make([]*net.UDPAddr, tracks)}
}

// setUp sets a track's destination. It locks, because the pacing of an earlier PLAY may still be running.
func (u *udpTarget) setUp(track int, rtp, rtcp *net.UDPAddr) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.rtp[track], u.rtcp[track] = rtp, rtcp
}

// start sends the cached packets that a new viewer gets first, paced by a goroutine of their own. The fan-out workers
// take over once the viewer has caught up.
func (u *udpTarget) start(s *liveSession, o *flow.StartPoint) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.s != nil || !s.isPlaying() {
		return // a PLAY on another connection has started it, or it has ended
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

// pace sends the initial burst of cached packets at a limited rate, until the session has reached the live edge or is
// stopped.
func (u *udpTarget) pace(s *liveSession, reports [][]byte, stop <-chan struct{}) {
	b := s.conn.s.batches.Get().(*netio.DatagramBatch)
	defer func() {
		b.Send() // a batch must be empty when it is returned to the pool
		s.conn.s.batches.Put(b)
	}()
	u.addReports(b, reports)
	s.joinFlow(u) // the workers skip it while pacing is set
	tick := time.NewTicker(netio.PaceInterval)
	defer tick.Stop()
	for !u.paceOnce(b, stop) {
		select {
		case <-stop:
		case <-tick.C:
		}
	}
}

// paceOnce sends the next few packets of the initial burst from the cache, and reports whether the burst is finished or
// stopped.
func (u *udpTarget) paceOnce(b *netio.DatagramBatch, stop <-chan struct{}) (done bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stop != stop { // a later PLAY has its own pacing goroutine
		return true
	}
	u.pacing = !u.addPackets(b, netio.PacePackets)
	b.Send() // under mu, so that the workers' packets cannot overtake it
	return !u.pacing
}

// addReports adds one RTCP packet per track to b.
func (u *udpTarget) addReports(b *netio.DatagramBatch, reports [][]byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i, r := range reports {
		if u.rtcp[i] != nil && r != nil {
			b.AddRTCP(r, u.rtcp[i], u.from)
		}
	}
}

// halt stops sending. A packet that is already in a batch is still sent.
func (u *udpTarget) halt() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.s != nil {
		u.s.Stop()
		close(u.stop)
		u.s, u.stop = nil, nil
	}
}

// isCaughtUp reports whether the viewer has been sent all packets in the feed's ring buffer.
func (u *udpTarget) isCaughtUp() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.s == nil || !u.s.Ready() || !u.s.More() && !u.pacing
}

// Flush implements flow.Receiver.
func (u *udpTarget) Flush(b flow.DatagramBatch) (left bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.s != nil && !u.pacing && !u.addPackets(b.(*netio.DatagramBatch), netio.MaxFlushPackets)
}

// Abort implements flow.AbortableReceiver.
func (u *udpTarget) Abort(cause error) {
	u.mu.Lock()
	s := u.s
	u.mu.Unlock()
	if s != nil {
		s.control.Close(cause.Error())
	}
}

// addPackets adds at most n packets to b, and reports whether none are left. u.mu must be held.
func (u *udpTarget) addPackets(b *netio.DatagramBatch, n int) bool {
	s := u.s
	if s.Ready() {
		s.catchUp() // skipping ahead keeps an overloaded worker from falling further behind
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
