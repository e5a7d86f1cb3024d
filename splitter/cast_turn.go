package splitter

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/splitter/flow"
)

// follow has this edge send the group while that is its turn, until the group has no viewers here. Edges number a stream
// alike, so those who hear the group go on when another edge sends it. Players that know a sender by its address do not:
// they are let go, and dial again.
func (c *cast) follow(x *Claim, news, gone <-chan struct{}) {
	for !c.feed.s.turns.MustMove(x) {
		select {
		case <-news:
		case <-gone:
			return
		}
		var sends bool
		sends, _, news = c.feed.s.turns.State(x)
		c.feed.log.Info("another edge sends the group now", zap.Stringer("group", x.Group), zap.Bool("this_one", sends))
		for _, s := range c.turned(x, sends) {
			s.of.Close("its group has another sender")
		}
	}
	c.feed.log.Info("another stream has the same group on another edge, and keeps it", zap.Stringer("group", x.Group))
	for _, s := range c.move(x) {
		s.of.Close("its group is another stream's")
	}
}

// move gives the group up, and returns the viewers who are to dial again: they get another one.
func (c *cast) move(x *Claim) (lost []*session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.turn != x {
		return nil
	}
	lost = slices.Collect(maps.Keys(c.members))
	c.close()
	c.feed.s.casting.release(c.addr)
	c.addr = netip.Addr{}
	return lost
}

// turned begins to send, or ends that. It returns the viewers who are to dial again.
func (c *cast) turned(x *Claim, sends bool) (lost []*session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.turn != x || c.feed.s.turns.MustMove(x) {
		return nil
	}
	if !sends {
		c.sends.Stop()
	} else if o := c.feed.flow.FindStart(flow.StartEdge, time.Now()); c.sends.Start(o) {
		c.sends.SendReports(o.Reports())
		c.spawn(c.sends.Pace)
	}
	for s := range c.members {
		if s.hearsLead() {
			lost = append(lost, s)
		}
	}
	return lost
}

// leads reports whether the group is sent from here, so that viewers can have its past.
func (c *cast) leads() bool {
	c.mu.Lock()
	x := c.turn
	c.mu.Unlock()
	if x == nil {
		return false
	}
	sends, _, _ := c.feed.s.turns.State(x)
	return sends
}

// source is where the group is sent from, as far as that is known; mu is held.
func (c *cast) source() netip.Addr {
	for _, o := range c.feed.s.turns.Candidates() {
		if o.Group == c.addr && o.Sends {
			return o.Source
		}
	}
	return c.out.Source
}
