package rtsp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/election"
	"weir/splitter/internal/transport/multicast"
	"weir/splitter/internal/transport/netio"
)

// A multicastGroup is the multicast delivery of one feed. While any member plays, each packet is sent once to the
// group.
type multicastGroup struct {
	feed *liveStream

	mu       sync.Mutex
	addr     netip.Addr            // invalid until the first SETUP
	out      *multicast.Sender     // nil while the group is closed
	members  map[*liveSession]bool // true for those that play
	sender   *netio.RTPSender
	claim    *election.LocalCandidateState // nil until a member plays
	closed   chan struct{}                 // closed when the group is closed
	hasEnded bool                          // the feed has ended
	payer    atomic.Pointer[liveSession]   // the member whose ticket is charged for the bandwidth; written with mu held

	listeners  []*multicast.GroupReceiver
	listenErr  error // why receiver reports cannot be received; logged once mu is released
	goroutines sync.WaitGroup
	receivers  map[netip.AddrPort]time.Time // when each receiver last sent a report
}

var errFeedEnded = errors.New("the stream ended")

var errNoGroup = errors.New("no free address in -splitter.multicast; configure a larger range")

// Casts implements rtsp.Stream.
func (f *liveStream) Casts() bool { return f.s.groups.isEnabled }

// Cast implements rtsp.Stream.
func (f *liveStream) Cast(context.Context) (rtsp.Stream, error) { return f, nil }

// Casts implements rtsp.Stream. Only near-VOD assets can be multicast, and such a viewer stays on one channel
// from SETUP on.
func (f *vodStream) Casts() bool { return f.Near && f.s.groups.isEnabled }

// Cast implements rtsp.Stream. It returns the channel that is closest to the start of the asset.
func (f *vodStream) Cast(ctx context.Context) (rtsp.Stream, error) {
	on, err := f.s.cfg.Feeds.Open(ctx, live.StreamKey{Path: f.Join(0, time.Now()).Path()})
	if err != nil {
		return nil, err
	}
	return f.s.streams.Of(on), nil
}

// Group implements rtsp.Stream. Only the channel that Cast returns has groups.
func (*vodStream) Group(int) (*rtsp.MulticastGroup, error) { return nil, errors.ErrUnsupported }

// Group implements rtsp.Stream.
func (f *liveStream) Group(track int) (*rtsp.MulticastGroup, error) {
	g, warning, err := f.group.describe(track)
	if warning != nil {
		f.Log.Warn("cannot receive RTCP reports from the multicast group", zap.Error(warning))
	}
	if err != nil {
		f.Log.Warn("cannot open the multicast group", zap.Error(err))
		return nil, &proxy.Refusal{Reason: proxy.BadTransport, Err: err}
	}
	return g, nil
}

// describe returns the multicast address and port of a track, and opens the group if necessary. If listening for RTCP
// has failed, one call returns that error as warning.
func (c *multicastGroup) describe(track int) (g *rtsp.MulticastGroup, warning, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.open(); err != nil {
		return nil, nil, err
	}
	port, _ := c.sender.Ports(track)
	warning, c.listenErr = c.listenErr, nil
	return &rtsp.MulticastGroup{Addr: c.addr, Port: port, Source: c.source(), TTL: c.feed.s.groups.Socket.TTL},
		warning, nil
}

// open allocates the address and the sockets, unless the group is open. It sends nothing. c.mu must be held.
func (c *multicastGroup) open() error {
	if c.out != nil {
		return nil
	}
	if c.hasEnded {
		return errFeedEnded
	}
	all := c.feed.s.groups
	if !c.addr.IsValid() {
		var ok bool
		if c.addr, ok = all.allocate(c.feed.StreamKey, c.feed.s.groups.Elector.Candidates()); !ok {
			c.addr = netip.Addr{}
			return errNoGroup
		}
	}
	out, err := all.Socket.Open(c.addr)
	if err != nil {
		return err
	}
	c.closed = make(chan struct{})
	c.out, c.members, c.receivers = out, map[*liveSession]bool{}, map[netip.AddrPort]time.Time{}
	c.sender = netio.NewRTPSender(c.feed.Flow, len(c.feed.SDP.Media), c.sockets(),
		netip.AddrPortFrom(c.addr, uint16(multicast.Port(c.addr))))
	c.sender.Aborted = func(cause error) { c.spawn(func() { c.abort(cause) }) }
	c.sender.Sent = func(n int) {
		c.feed.Counters.Sent(n)
		if p := c.payer.Load(); p != nil {
			p.ticket.Sent(n)
		}
	}
	for track := range c.feed.SDP.Media {
		_, port := c.sender.Ports(track)
		c.listen(port)
	}
	return nil
}

// listen starts receiving RTCP on one port of the multicast group. A failure is only saved in c.listenErr, since media
// can be sent without receiving RTCP.
func (c *multicastGroup) listen(port int) {
	listener, err := c.feed.s.groups.Socket.Listen(c.addr, port)
	if err != nil {
		c.listenErr = err
		return
	}
	c.listeners = append(c.listeners, listener)
	c.spawn(func() { listener.Run(c.handleRTCP) })
}

// close closes the group's sockets and withdraws from the election of its sender. The multicast address stays
// allocated. c.mu must be held.
func (c *multicastGroup) close() {
	if c.out == nil {
		return
	}
	c.feed.s.groups.Elector.Leave(c.claim)
	c.claim = nil
	close(c.closed)
	c.sender.Stop()
	for _, e := range c.listeners {
		e.Close()
	}
	c.out.Close()
	c.out, c.listeners = nil, nil
}

// end closes the group for good, and releases its address.
func (c *multicastGroup) end() {
	c.mu.Lock()
	c.hasEnded = true
	c.close()
	if c.addr.IsValid() {
		c.feed.s.groups.release(c.addr)
	}
	c.mu.Unlock()
	c.goroutines.Wait()
}

// join adds a session to the group. Only the first member reserves the stream's bandwidth with admission control, since
// the group is sent once.
func (c *multicastGroup) join(s *liveSession) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.open(); err != nil {
		return &proxy.Refusal{Reason: proxy.BadTransport, Err: err}
	}
	need := proxy.BitRate(1)
	if c.payer.Load() == nil {
		need = c.feed.BitRate()
	}
	if err := s.ticket.Declare(need); err != nil {
		c.closeIfUnusedLocked()
		return err
	}
	c.payer.CompareAndSwap(nil, s)
	c.members[s] = false
	if a := s.conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap(); a.IsLoopback() || a == c.out.Source {
		c.out.Loop()
	}
	return nil
}

// closeIfUnused closes the multicast group if it has no members. It is called when admission control refuses the viewer
// for which the group was opened.
func (c *multicastGroup) closeIfUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeIfUnusedLocked()
}

// closeIfUnusedLocked closes a group without members. c.mu must be held.
func (c *multicastGroup) closeIfUnusedLocked() {
	if len(c.members) == 0 {
		c.close()
	}
}

// leave removes a member. If that member held the group's bandwidth reservation, another one takes it over. The group
// is closed when its last member has left.
func (c *multicastGroup) leave(s *liveSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.members, s)
	if c.payer.CompareAndSwap(s, nil) {
		for next := range c.members {
			next.ticket.Declare(c.feed.BitRate()) //nolint:errcheck
			c.payer.Store(next)
			break
		}
	}
	c.closeIfUnusedLocked()
}

// play starts sending, if this edge is the sender and has not started yet. The first member's start burst goes to the
// group, so that players that receive only the group also start at once.
func (c *multicastGroup) play(s *liveSession, o *flow.StartPoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, is := c.members[s]; !is || c.out == nil {
		return // the session has ended
	}
	c.members[s] = true
	first := c.claim == nil
	if first {
		c.claim = &election.LocalCandidateState{
			Key: election.ClaimKey(c.feed.ID()), Path: c.feed.StreamKey.Path, Group: c.addr, Source: c.out.Source,
		}
		c.feed.s.groups.Elector.Enter(c.claim)
	}
	sends, changed := c.feed.s.groups.Elector.State(c.claim)
	if first {
		x, gone := c.claim, c.closed
		c.spawn(func() { c.followElection(x, changed, gone) })
	}
	if !sends {
		return
	}
	if c.sender.Start(o) {
		s.conn.spawn(c.sender.Pace)
	}
	c.sender.SendReports(o.Reports()) // such players also need reports to synchronize at once
}

// batch returns a batch for unicast packets to one member, from the group's source address. It returns nil if the group
// is closed.
func (c *multicastGroup) batch() *netio.DatagramBatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out == nil {
		return nil
	}
	b := netio.NewBatch(c.sockets())
	b.SendProbation()
	return b
}

// sockets returns the group's sockets. c.mu must be held, and the group open.
func (c *multicastGroup) sockets() *netio.RTPSocketPair {
	return &netio.RTPSocketPair{Pair: c.out.Pair, UDPDropCounters: c.feed.s.cfg.Losses}
}

// isMulticast reports whether the session receives the feed's multicast group.
func (s *liveSession) isMulticast() bool { return s.control != nil && s.control.IsMulticast() }

// spawn runs f on a goroutine that end waits for. A panic ends the sessions of the group.
func (c *multicastGroup) spawn(f func()) {
	c.goroutines.Go(func() {
		defer proxy.Recover(c.feed.Log, proxy.ScopeRTSP, c.abort)
		f()
	})
}

func (c *multicastGroup) abort(cause error) {
	c.mu.Lock()
	members := slices.Collect(maps.Keys(c.members))
	c.mu.Unlock()
	for _, s := range members {
		s.control.Close(cause.Error())
	}
}

// followElection starts and stops the sender as the election changes, until the group is closed. All edges number a
// stream alike, so receivers continue when another edge takes over. Players that check the source address cannot, and
// are disconnected so that they reconnect.
func (c *multicastGroup) followElection(x *election.LocalCandidateState, changed, gone <-chan struct{}) {
	for !c.feed.s.groups.Elector.MustMove(x) {
		select {
		case <-changed:
		case <-gone:
			return
		}
		var sends bool
		sends, changed = c.feed.s.groups.Elector.State(x)
		c.feed.Log.Info("the sender of the multicast group has changed", zap.Stringer("group", x.Group),
			zap.Bool("this_one", sends))
		for _, s := range c.changeSender(x, sends) {
			s.control.Close("the sender of its multicast group changed")
		}
	}
	c.feed.Log.Info("another edge uses the multicast group for a different stream; moving to a new address",
		zap.Stringer("group", x.Group))
	for _, s := range c.abandonAddress(x) {
		s.control.Close("its multicast group moved to a new address")
	}
}

// abandonAddress gives up the group's address, and returns the members. They must reconnect to get a new one.
func (c *multicastGroup) abandonAddress(x *election.LocalCandidateState) (lost []*liveSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.claim != x {
		return nil
	}
	lost = slices.Collect(maps.Keys(c.members))
	c.close()
	c.feed.s.groups.release(c.addr)
	c.addr = netip.Addr{}
	return lost
}

// changeSender starts or stops sending, and returns the members that must reconnect.
func (c *multicastGroup) changeSender(x *election.LocalCandidateState, sends bool) (lost []*liveSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.claim != x || c.feed.s.groups.Elector.MustMove(x) {
		return nil
	}
	if !sends {
		c.sender.Stop()
	} else if o := c.feed.Flow.FindStart(flow.StartEdge, time.Now()); c.sender.Start(o) {
		c.sender.SendReports(o.Reports())
		c.spawn(c.sender.Pace)
	}
	for s := range c.members {
		if s.acceptsUnicastBurst() {
			lost = append(lost, s)
		}
	}
	return lost
}

// isSender reports whether this edge sends the group. Only then can it send a unicast burst.
func (c *multicastGroup) isSender() bool {
	c.mu.Lock()
	x := c.claim
	c.mu.Unlock()
	if x == nil {
		return false
	}
	sends, _ := c.feed.s.groups.Elector.State(x)
	return sends
}

// source returns the address from which the group is sent, as far as it is known. c.mu must be held.
func (c *multicastGroup) source() netip.Addr {
	for _, o := range c.feed.s.groups.Elector.Candidates() {
		if o.Group == c.addr && o.Sends {
			return o.Source
		}
	}
	return c.out.Source
}

const (
	// receiverTTL is how long a multicast receiver counts as present after its last RTCP report. The report interval is
	// 5 s, or longer in a large group (RFC 3550 §6.3.1).
	receiverTTL = 30 * time.Second
	// maxReceivers limits the receivers that are tracked per group.
	maxReceivers = 10000
)

// rtcpSenderReport is the RTCP packet type that a sender uses, such as another edge.
const rtcpSenderReport = 200

// handleRTCP takes a packet that a receiver has sent to the group, and passes it to the sessions at that IP address as
// a keepalive. Players on one host cannot be distinguished. So if any of those sessions has an open RTSP connection,
// only such sessions get the keepalive; otherwise the abandoned ones would never time out.
func (c *multicastGroup) handleRTCP(from netip.AddrPort, pkt []byte) {
	c.mu.Lock()
	if c.out == nil || len(pkt) > 1 && pkt[1] == rtcpSenderReport ||
		from == c.out.RTP.LocalAddr().(*net.UDPAddr).AddrPort() {
		c.mu.Unlock()
		return
	}
	if _, is := c.receivers[from]; rtp.IsRTCP(pkt) && (is || len(c.receivers) < maxReceivers) {
		c.receivers[from] = time.Now()
	}
	var candidates []*liveSession
	for s, plays := range c.members { // a session that is still being set up has no player yet
		if plays && s.conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap() == from.Addr() {
			candidates = append(candidates, s)
		}
	}
	c.mu.Unlock()
	connected := slices.ContainsFunc(candidates, func(s *liveSession) bool { return s.control.Connected() })
	for _, s := range candidates {
		if s.control.Connected() || !connected {
			s.control.ReceiveRTCP(pkt)
		}
	}
}

// status returns the multicast group's entry for the status JSON, or nil while the group is closed.
func (c *multicastGroup) status() *live.MulticastGroupStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out == nil {
		return nil
	}
	st := &live.MulticastGroupStatus{
		Address: fmt.Sprintf("%s:%d", c.addr, multicast.Port(c.addr)), TTL: c.feed.s.groups.Socket.TTL,
		Viewers: len(c.members),
	}
	machines := map[netip.Addr]int{} // a host reports from one port per track
	for a, at := range c.receivers {
		if time.Since(at) > receiverTTL {
			delete(c.receivers, a)
			continue
		}
		machines[a.Addr()]++
	}
	st.Reported = len(machines)
	return st
}
