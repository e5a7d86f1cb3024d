package origin

import (
	"net"
	"slices"
	"strings"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
)

// A pool is the origins of one kind that have the paths below one prefix, or the
// one source for a path. Nothing crosses over from one pool to another. The
// balancer's lock guards origins and turns.
type pool struct {
	http    bool
	path    string // the prefix, or the source's one path
	source  bool
	sites   []*originConfig
	origins []*origin
	rr      roundRobinState
	index   sampleIndex
	budget  retryBudget // the streamMemory's lock guards it
}

// A query says what an origin is wanted for.
type originQuery struct {
	http      bool     // HTTP, not RTSP
	path      string   // canonical
	stickyKey string   // requests with the same one go to the same origin; "" for any
	origin    string   // only this one, by name or host:port; "" for any
	avoid     []string // names that are not to be tried, unless origin is one
	prefer    string   // who goes first if he is usable, by name
	dryRun    bool     // nobody is about to go there
}

// lastResort is how many origins that look dead are tried.
const maxLastResort = 2

// candidates says where a new session goes: the origins to try in order, of a large pool the first ones
// (pick_few.go). It counts on the first to be entered. Its error is a *proxy.Refusal: NoOrigin if none is configured for the
// path, Full if all that are usable are. Origins that look dead are no error but a
// last resort, for one may have come back.
func (b *Balancer) candidates(q originQuery) ([]*origin, error) {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.table.pool(q.http, q.path)
	if p == nil {
		return nil, b.noOriginError(now)
	}
	set := b.collect(p, q, now)
	switch {
	case set.matched == 0:
		return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
	case set.full && len(set.usable) == 0:
		return nil, &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter}
	}
	set.estimateLoads()
	b.sort(p, q, set)
	if !slices.IsSortedFunc(set.usable, b.compareTier) {
		slices.SortStableFunc(set.usable, b.compareTier)
	}
	set.promote(q.prefer)
	all := make([]*origin, 0, len(set.usable)+maxLastResort)
	for _, c := range set.usable {
		all = append(all, c.origin)
	}
	all = set.addLastResort(all)
	if len(all) == 0 {
		return nil, &proxy.Refusal{Reason: set.refusalReason(), RetryAfter: retryAfter}
	}
	if !q.dryRun {
		all[0].reserve(now)
	}
	return all, nil
}

// sort puts the best choice first; b.mu is held.
func (b *Balancer) sort(p *pool, q originQuery, set *candidateSet) {
	cs := set.usable
	switch {
	case q.stickyKey != "":
		rendezvous(cs, q.stickyKey)
	case b.opts.Balance == "hash":
		rendezvous(cs, q.path)
	case b.opts.Balance == "roundrobin" && !q.dryRun: // looking costs nobody a turn
		p.rr.sort(cs)
	case b.opts.Balance == "leastconn":
		leastBusy(cs)
	case set.sampled:
		lessBusyFirst(cs)
	default:
		powerOfTwo(cs)
	}
}

// first puts the usable origin of that name before the others.
func (set *candidateSet) promote(name string) {
	if i := slices.IndexFunc(set.usable, func(c candidate) bool { return c.name == name }); i > 0 {
		c := set.usable[i]
		set.usable = slices.Insert(slices.Delete(set.usable, i, i+1), 0, c)
	}
}

// A find is what a pool has for a query.
type candidateSet struct {
	matched       int  // origins that the query means
	full, anyFull bool // a usable one is full, any one is
	usable        []candidate
	sampled       bool // it is of some only, and in random order unless that is by a key
	ejected, down []*origin
	draining      []*origin // of HTTP, that drain
}

// sift judges some of the pool's origins, or all. It is called with the balancer's lock held.
func (p *pool) classify(some []*origin, q originQuery, now time.Time, slowStart time.Duration) *candidateSet {
	set := &candidateSet{usable: make([]candidate, 0, len(some))}
	for _, o := range some {
		if q.origin != "" && !p.source && !o.matches(q.origin) {
			continue
		}
		set.matched++
		if q.origin == "" && slices.Contains(q.avoid, o.name) {
			continue
		}
		o.health.EndEjection(now)
		switch load := o.load(now); {
		case o.agent.isDraining() && q.origin == "": // viewers who are there already may come back
			if p.http {
				set.draining = append(set.draining, o)
			}
		case o.isFull(now):
			set.full = set.full || o.isUsable()
			set.anyFull = true
		case o.isUsable():
			set.add(o, float64(o.weight)*o.health.WeightFactor(now, slowStart), load)
		case o.health.Down || o.agent.unhealthy:
			set.down = append(set.down, o)
		default:
			set.ejected = append(set.ejected, o)
		}
	}
	return set
}

// add takes a choice. If the origin's agent counts, its count is the load: the other
// edges' sessions are in it.
func (set *candidateSet) add(o *origin, weight float64, own int) {
	c := candidate{origin: o, weight: weight, load: own}
	if n, ok := o.agent.load(); ok {
		c.load, c.reported = n+o.reserved, true
	}
	set.usable = append(set.usable, c)
}

// guess gives origins whose load nobody tells what the others have, for their weight,
// where some tell: not to be heard of is not to be idle.
func (set *candidateSet) estimateLoads() {
	load, weight := 0, 0.0
	for _, c := range set.usable {
		if c.reported {
			load, weight = load+c.load, weight+c.weight
		}
	}
	if weight == 0 {
		return
	}
	for i := range set.usable {
		if c := &set.usable[i]; !c.reported {
			c.load = max(c.load, int(float64(load)/weight*c.weight))
		}
	}
}

// lastLast puts behind the others who gets sessions last: also those that were
// discovered and not reached yet, since that gossip passes does not mean that media does.
// b.mu is held.
func (b *Balancer) compareTier(x, y candidate) int {
	last := func(c *candidate) bool {
		return c.agent.isDeprioritized() || b.probing && c.discovered && !c.health.Known
	}
	switch lx := last(&x); {
	case lx == last(&y):
		return 0
	case lx:
		return 1
	}
	return -1
}

// left is why nothing is left to be tried.
func (set *candidateSet) refusalReason() proxy.Reason {
	if set.anyFull {
		return proxy.Full
	}
	return proxy.OriginDown // what there is has just failed, and is to be avoided
}

// addLastResort appends what is ejected, and without anything better what is
// down, the one that was not tried for longest first. The ejected come last even
// behind what is usable, since they do accept connections; the down would only
// keep a viewer waiting. Origins that drain go on with HTTP if there is no better one: over HTTP
// nobody knows which request is a new viewer's.
func (set *candidateSet) addLastResort(all []*origin) []*origin {
	if len(all) == 0 {
		all = append(all, set.draining...)
	}
	longest := func(a, b *origin) int { return a.lastDial.Compare(b.lastDial) }
	slices.SortStableFunc(set.ejected, longest)
	slices.SortStableFunc(set.down, longest)
	rest := set.ejected
	if len(all) == 0 {
		rest = append(rest, set.down...)
	}
	return append(all, rest[:min(len(rest), maxLastResort)]...)
}

// is reports whether o is the origin of that name, or one at that host:port; the
// port may be left out where it is the scheme's own.
func (o *origin) matches(where string) bool {
	if where == o.name || where == o.originConfig.name || where == o.addr {
		return true
	}
	host, port, err := net.SplitHostPort(where)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(where, "["), "]"), proxy.Schemes[o.url.Scheme].Port
	}
	return port == o.port && strings.EqualFold(host, o.url.Hostname())
}

// within reports whether path is prefix or below it.
func isUnder(path, prefix string) bool {
	rest, ok := strings.CutPrefix(path, strings.TrimSuffix(prefix, "/"))
	return ok && (rest == "" || rest[0] == '/')
}

// refill takes over the origins that its sites have now; the balancer's lock is
// held.
func (p *pool) refill(origins map[*originConfig][]*origin) {
	p.origins = nil
	kept := roundRobinState{}
	for _, s := range p.sites {
		for _, o := range origins[s] {
			p.origins = append(p.origins, o)
			kept[o.originState] = p.rr[o.originState]
		}
	}
	p.rr, p.index = kept, newSampleIndex(p.origins)
}

// mayEject reports whether the pool can do without one more: at most half of it
// is ejected at once. Those that no dial reaches do not count, for that is no
// matter of opinion. The balancer's lock is held.
func (p *pool) canEject(now time.Time) bool {
	n := 0
	for _, o := range p.origins {
		o.health.EndEjection(now)
		if o.health.State() == health.Ejected && !o.health.Undialed {
			n++
		}
	}
	return n+1 <= len(p.origins)/2
}
