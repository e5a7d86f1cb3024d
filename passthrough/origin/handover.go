package origin

import (
	"math/rand/v2"
	"slices"
	"time"
)

// drainHandoverSchedule schedules the move of one link away from a draining origin. originTable.mu guards it.
type drainHandoverSchedule struct {
	path   string
	opened time.Time
	due    time.Time     // time of the handover; zero unless the link is to move
	leave  chan struct{} // closed to start the handover
}

// linkOpened registers a new connection to o. It returns a channel that signals when the connection's sessions
// should move to another origin.
func (o *origin) linkOpened(c *originConn, path string) <-chan struct{} {
	l := &drainHandoverSchedule{path: path, opened: time.Now(), leave: make(chan struct{})}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.links == nil {
		o.links = map[*originConn]*drainHandoverSchedule{}
	}
	o.links[c] = l
	return l.leave
}

// linkClosed removes the closed connection c from the open connections of o.
func (o *origin) linkClosed(c *originConn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.links, c)
	c.isClosed = true
}

// IsOriginRemoved reports whether the connection's origin has left the configuration or DNS.
func (c *originConn) IsOriginRemoved() bool {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.table.current(c.o) == nil
}

// current returns o with its present options, or nil if it has been removed. t.mu must be held.
func (t *originTable) current(o *origin) *origin {
	for _, other := range t.allLocked() {
		if other.originState == o.originState {
			return other
		}
	}
	return nil
}

// CancelHandover returns a new Link.Leave if the reason for closing the previous one has ended, and otherwise nil.
func (c *originConn) CancelHandover() <-chan struct{} {
	t, o := c.table, c.o
	t.mu.Lock()
	defer t.mu.Unlock()
	isSignaled := !c.isClosed && o.links[c] == nil
	if !isSignaled || o.agent.isDraining() || o.isLeaving {
		return nil
	}
	l := &drainHandoverSchedule{path: c.path, opened: c.opened, leave: make(chan struct{})}
	if now := t.current(o); now == nil || t.shouldMove(now, l) {
		return nil
	}
	o.links[c] = l
	return l.leave
}

// handOver signals each connection that is better off at another origin to move there; see shouldMove. The
// signals are spread randomly over -origin.handover. It runs about once a second.
func (t *originTable) handOver(now time.Time) {
	if t.opts.Handover <= 0 || !t.opts.Failover.Has("live") {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.allLocked() {
		for c, l := range o.links {
			switch {
			case !t.shouldMove(o, l):
				l.due = time.Time{}
			case l.due.IsZero():
				l.due = now.Add(rand.N(t.opts.Handover))
			case !now.Before(l.due):
				close(l.leave)
				delete(o.links, c)
			}
		}
	}
}

// shouldMove reports whether a link to o has a better origin, because o is draining or is a backup. A link returns from
// a backup only to an origin that has recovered since the link was opened. Otherwise it would keep trying one that
// passes its health checks but lacks the stream. t.mu must be held.
func (t *originTable) shouldMove(o *origin, l *drainHandoverSchedule) bool {
	var isBetter func(*origin) bool
	switch {
	case o.agent.isDraining():
		isBetter = (*origin).isUsable
	case o.isLeaving:
		isBetter = t.isVerified
	case o.IsBackup():
		isBetter = func(to *origin) bool {
			hasRecovered := to.since.After(l.opened) || to.health.Recovered.After(l.opened)
			return hasRecovered && !to.IsBackup() && t.isVerified(to)
		}
	default:
		return false
	}
	return t.hasAlternative(l.path, []string{o.name}, isBetter)
}

// Others reports whether a live stream could fail over: whether a reachable origin, other than those named in excluded,
// serves path. An excluded name that is not an origin is assumed to be another edge, which may be pulling from one of
// these origins. Ejected origins count as reachable, since a faulty origin is better than a stalled one. Others returns
// false if -origin.failover excludes live.
func (b *Balancer) Others(path string, excluded ...string) bool {
	if !b.opts.Failover.Has("live") {
		return false
	}
	if _, ok := b.catalog.Group(path); ok {
		return false // a multicast group has no alternative source
	}
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	return b.table.hasAlternative(path, excluded, (*origin).isReachable)
}

// HasOrigins reports whether there is a configured or discovered origin. A -source, which serves only one path, does
// not count.
func (b *Balancer) HasOrigins() bool {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	return len(b.table.pools) > 0
}

// Gone reports whether dials, probes or its agent indicate that the named origin is dead. A stall on such an origin is
// unlikely to be a mere pause.
func (b *Balancer) Gone(origin string) bool { return b.table.isGone(origin) }

func (t *originTable) isGone(origin string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.lookup(origin)
	return o != nil && (o.health.Down || o.agent.unhealthy || o.agent.unreachable)
}

// hasAlternative reports whether a live path has an origin that is not excluded, is not full and satisfies the
// predicate. It must have the protocol of the excluded ones, since only pulls can change that. t.mu must be held.
func (t *originTable) hasAlternative(path string, excluded []string, accept func(*origin) bool) bool {
	proto := anyLive
	for _, name := range excluded {
		if o := t.lookup(name); o != nil && o.Source == "" && !t.catalog.Has(path) {
			proto = protocolOf(o.Entry)
		}
	}
	return t.pool(proto, path).hasAlternative(excluded, accept)
}

// hasAlternative is originTable.hasAlternative within p, which may be nil.
func (p *pool) hasAlternative(excluded []string, accept func(*origin) bool) bool {
	if p == nil {
		return false
	}
	n, unknown := 0, slices.Clone(excluded)
	for _, o := range p.origins {
		if slices.Contains(excluded, o.name) {
			unknown = slices.DeleteFunc(unknown, func(name string) bool { return name == o.name })
		} else if now := time.Now(); accept(o) && (!o.isFull(now) || o.takesEncoders(now)) {
			n++
		}
	}
	return n > 1 || n == 1 && len(unknown) == 0 // an unknown name is an edge, which may be pulling from the only origin
}

// isReachable reports whether the origin can take sessions, if only as a last resort.
func (o *origin) isReachable() bool {
	return !o.health.Down && !o.health.Undialed && !o.agent.rejectsSessions()
}
