package origin

import (
	"math/rand/v2"
	"slices"
	"time"
)

// A departure is what a link is told when its origin drains: to go elsewhere, when its
// turn comes. The balancer's lock guards it.
type handoverState struct {
	path   string
	opened time.Time
	due    time.Time     // zero: the origin does not drain
	leave  chan struct{} // closed when it is time
}

// linkOpened notes a link, and returns what tells it to leave.
func (b *Balancer) linkOpened(o *origin, c *linkConn, path string) <-chan struct{} {
	l := &handoverState{path: path, opened: time.Now(), leave: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	if o.links == nil {
		o.links = map[*linkConn]*handoverState{}
	}
	o.links[c] = l
	return l.leave
}

// linkClosed is the opposite of linkOpened.
func (b *Balancer) linkClosed(o *origin, c *linkConn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(o.links, c)
}

// handOver tells links of origins that drain to leave, each in its turn within
// -origin.handover, and as long as there is somewhere to go. It is called about once a
// second.
func (b *Balancer) handOver(now time.Time) {
	if b.opts.Handover <= 0 || !b.opts.Failover.Has("live") {
		return
	}
	all := b.all()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, o := range all {
		for c, l := range o.links {
			switch {
			case !o.agent.isDraining():
				l.due = time.Time{}
			case l.due.IsZero():
				l.due = b.randomHandoverTime(now)
			case !now.Before(l.due) && b.hasAlternative(l.path, []string{o.name}, (*origin).isUsable):
				close(l.leave)
				delete(o.links, c)
			}
		}
	}
}

// turn is when somebody's turn to leave has come.
func (b *Balancer) randomHandoverTime(now time.Time) time.Time {
	return now.Add(rand.N(b.opts.Handover))
}

// Others reports whether a live path has an origin that is up besides some, by their names,
// or besides the one that an edge of such a name may have it from. One that is ejected is up:
// it has answered badly, but who is silent does not answer at all.
// With -origin.failover without live nobody is to leave one for another.
func (b *Balancer) Others(path string, excluded ...string) bool {
	if !b.opts.Failover.Has("live") {
		return false
	}
	if _, ok := b.groups.lookup(path); ok && !b.hasSource(path) {
		return false // what comes to a group comes from nowhere else
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.hasAlternative(path, excluded, (*origin).isReachable)
}

// Gone reports whether an origin, by its name, is believed to be dead, by dials, probes or
// its agent's word: if it is silent besides, that is no pause.
func (b *Balancer) Gone(origin string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.table.lookup(origin)
	return o != nil && (o.health.Down || o.agent.unhealthy || o.agent.unreachable)
}

// elsewhere reports whether a live path has an origin besides some that will do. The lock
// is held.
func (b *Balancer) hasAlternative(path string, excluded []string, does func(*origin) bool) bool {
	p := b.table.pool(false, path)
	if p == nil {
		return false
	}
	n, unknown := 0, slices.Clone(excluded)
	for _, o := range p.origins {
		if slices.Contains(excluded, o.name) {
			unknown = slices.DeleteFunc(unknown, func(name string) bool { return name == o.name })
		} else if does(o) && !o.isFull(time.Now()) {
			n++
		}
	}
	return n > 1 || n == 1 && len(unknown) == 0 // whoever is none of ours may have it from the only one
}

// reachable reports whether viewers may go there, if only for want of something better.
func (o *origin) isReachable() bool {
	return !o.health.Down && !o.health.Undialed && !o.agent.rejectsSessions()
}
