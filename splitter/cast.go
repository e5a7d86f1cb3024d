package splitter

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/splitter/flow"
	"weir/splitter/multicast"
)

// A cast is the multicast of a feed: its packets go to the feed's group, each once, however many viewers are there, while
// one of them plays.
type cast struct {
	feed *feed

	mu      sync.Mutex
	addr    netip.Addr        // the group's; none before somebody asks
	out     *multicast.Sender // nil: nobody is there
	members map[*session]bool // and whether they play
	sends   *RTPSender
	turn    *Claim                  // nil while nobody plays
	gone    chan struct{}           // closed when nobody is there any more
	over    bool                    // the feed has ended
	payer   atomic.Pointer[session] // who stands for what the group needs; written with mu held

	ears      []*multicast.Listener
	listenErr error // why receiver reports cannot be received; logged once mu is released
	hearing   sync.WaitGroup
	heard     map[netip.AddrPort]time.Time // receivers that report, and when they did last
}

var errOver = errors.New("its feed has ended")

var errNoGroup = errors.New("all groups of -splitter.multicast are taken")

// Casts implements rtsp.Caster.
func (f *feed) Casts() bool { return f.s.casting.on }

// Cast implements rtsp.Caster.
func (f *feed) Cast(context.Context) (rtsp.MulticastStream, error) { return f, nil }

// Casts implements rtsp.Caster. Viewers are on one of the film's channels from SETUP on, wherever they want to go.
func (f *film) Casts() bool { return f.Near && f.s.casting.on }

// Cast implements rtsp.Caster. It is the channel that is closest to the beginning.
func (f *film) Cast(ctx context.Context) (rtsp.MulticastStream, error) {
	on, err := f.s.find(ctx, name{path: f.Join(0, time.Now()).Path()}, false)
	if err != nil {
		return nil, err
	}
	return on, nil
}

// Group implements rtsp.Cast.
func (f *feed) Group(track int) (*rtsp.MulticastGroup, error) {
	g, warning, err := f.cast.group(track)
	if warning != nil {
		f.log.Warn("receivers of multicast are not heard", zap.Error(warning))
	}
	if err != nil {
		f.log.Warn("no multicast", zap.Error(err))
		return nil, &proxy.Refusal{Reason: proxy.BadTransport, Err: err}
	}
	return g, nil
}

// group opens the group if necessary. warning is a pending listenErr.
func (c *cast) group(track int) (g *rtsp.MulticastGroup, warning, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.open(); err != nil {
		return nil, nil, err
	}
	warning, c.listenErr = c.listenErr, nil
	return &rtsp.MulticastGroup{Addr: c.addr, Port: c.sends.to[track].rtp.Port, Source: c.source(), TTL: c.feed.s.casting.way.TTL}, warning, nil
}

// open makes what a group needs; mu is held. Nothing is sent yet.
func (c *cast) open() error {
	if c.out != nil {
		return nil
	}
	if c.over {
		return errOver
	}
	all := &c.feed.s.casting
	if !c.addr.IsValid() {
		var ok bool
		if c.addr, ok = all.take(c.feed.name, c.feed.s.turns.Candidates()); !ok {
			c.addr = netip.Addr{}
			return errNoGroup
		}
	}
	out, err := all.way.Open(c.addr)
	if err != nil {
		return err
	}
	c.gone = make(chan struct{})
	c.out, c.members, c.heard = out, map[*session]bool{}, map[netip.AddrPort]time.Time{}
	c.sends = NewRTPSender(c.feed, out, netip.AddrPortFrom(c.addr, uint16(multicast.Port(c.addr))))
	c.sends.aborted = func(cause error) { c.spawn(func() { c.abort(cause) }) }
	c.sends.sent = func(n int) {
		if p := c.payer.Load(); p != nil {
			p.ticket.Sent(n)
		}
	}
	for _, to := range c.sends.to {
		c.listen(to.rtcp.Port)
	}
	return nil
}

// listen hears what receivers report of a track. Without that the group works as well.
func (c *cast) listen(port int) {
	ear, err := c.feed.s.casting.way.Listen(c.addr, port)
	if err != nil {
		c.listenErr = err
		return
	}
	c.ears = append(c.ears, ear)
	c.spawn(func() { ear.Run(c.hear) })
}

// close gives back what open has made; mu is held.
func (c *cast) close() {
	if c.out == nil {
		return
	}
	c.feed.s.turns.Leave(c.turn)
	c.turn = nil
	close(c.gone)
	c.sends.Stop()
	for _, e := range c.ears {
		e.Close()
	}
	c.out.Close()
	c.out, c.ears = nil, nil
}

// end is the end of the feed.
func (c *cast) end() {
	c.mu.Lock()
	c.over = true
	c.close()
	if c.addr.IsValid() {
		c.feed.s.casting.release(c.addr)
	}
	c.mu.Unlock()
	c.hearing.Wait()
}

// join takes a viewer. The first one has what the group needs set aside: the others cost nothing.
func (c *cast) join(s *session) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.open(); err != nil {
		return &proxy.Refusal{Reason: proxy.BadTransport, Err: err}
	}
	need := proxy.BitRate(1)
	if c.payer.Load() == nil {
		need = proxy.BitRate(c.feed.sdp.BitRate())
	}
	if err := s.ticket.Declare(need); err != nil {
		c.rest()
		return err
	}
	c.payer.CompareAndSwap(nil, s)
	c.members[s] = false
	if a := s.conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap(); a.IsLoopback() || a == c.out.Source {
		c.out.Loop()
	}
	return nil
}

// refused is for a viewer who was told of the group, and whom the gate has not let in.
func (c *cast) refused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rest()
}

// rest closes what nobody uses; mu is held.
func (c *cast) rest() {
	if len(c.members) == 0 {
		c.close()
	}
}

// leave is the opposite of join. Nothing is sent after the last one.
func (c *cast) leave(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.members, s)
	if c.payer.CompareAndSwap(s, nil) {
		for next := range c.members {
			next.ticket.Declare(proxy.BitRate(c.feed.sdp.BitRate())) //nolint:errcheck // it is sent already
			c.payer.Store(next)
			break
		}
	}
	c.rest()
}

// play begins to send, unless that has begun. The first viewer's start burst goes to the group: whoever hears nothing
// else sees a picture at once, too.
func (c *cast) play(s *session, o *flow.StartPoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, is := c.members[s]; !is || c.out == nil {
		return // it has ended meanwhile
	}
	c.members[s] = true
	first := c.turn == nil
	if first {
		c.turn = &Claim{Key: ClaimKey(c.feed.whole()), Path: c.feed.path, Group: c.addr, Source: c.out.Source}
		c.feed.s.turns.Enter(c.turn)
	}
	sends, _, news := c.feed.s.turns.State(c.turn)
	if first {
		x, gone := c.turn, c.gone
		c.spawn(func() { c.follow(x, news, gone) })
	}
	if !sends {
		return
	}
	if c.sends.Start(o) {
		s.conn.spawn(c.sends.Pace)
	}
	c.sends.SendReports(o.Reports()) // whoever hears the group only is in step at once, too
}

// batch is for what goes to a member alone: it has the same source as the group. It is nil when nobody is there any more.
func (c *cast) batch() *Batch {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out == nil {
		return nil
	}
	b := NewBatch(&Sockets{c.out.Pair, &c.feed.s.losses})
	b.heralds = heralds{}
	return b
}

// casts reports whether the viewer is in the feed's group.
func (s *session) casts() bool { return s.of != nil && s.of.IsMulticast() }

// spawn runs f on a goroutine that end waits for. A panic ends the sessions of the group.
func (c *cast) spawn(f func()) {
	c.hearing.Go(func() {
		defer proxy.Recover(c.feed.log, proxy.ScopeRTSP, c.abort)
		f()
	})
}

func (c *cast) abort(cause error) {
	c.mu.Lock()
	members := slices.Collect(maps.Keys(c.members))
	c.mu.Unlock()
	for _, s := range members {
		s.of.Close(cause.Error())
	}
}
