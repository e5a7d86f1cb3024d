package rtsp

import (
	"net"
	"sync"

	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/transport/netio"
)

// A udpTarget sends one session's media over UDP.
type udpTarget struct {
	mu     sync.Mutex
	to     netio.RTPTarget // from the address that the viewer dialed
	s      *liveSession    // nil while it does not play
	pacing bool            // its own goroutine is sending the start burst
	stop   chan struct{}   // closed to end the pacing
}

func newUDPTarget(tracks int) *udpTarget {
	return &udpTarget{to: netio.RTPTarget{Tracks: make([]netio.TrackAddrs, tracks)}}
}

// setUp sets a track's destination. It locks, because the pacing of an earlier PLAY may still be running.
func (u *udpTarget) setUp(track int, rtp, rtcp *net.UDPAddr) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.to.Tracks[track] = netio.TrackAddrs{RTP: rtp, RTCP: rtcp}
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
	netio.Pace(stop, func() bool { return u.paceOnce(b, stop) })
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
	u.to.AddReports(b, reports)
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
	rtpBytes, rtcpBytes := u.to.AddPackets(b, &s.Reader, n)
	if bytes := rtpBytes + rtcpBytes; bytes > 0 {
		s.meter.Sent(bytes)
		s.conn.Sent(bytes)
	}
	return !s.More()
}
