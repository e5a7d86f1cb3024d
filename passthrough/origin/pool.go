package origin

import (
	"cmp"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"weir/passthrough/health"
	"weir/passthrough/internal/catalog"
	"weir/proxy"
	"weir/proxy/policy/search"
)

// A protocol selects a set of pools. It is the Protocol of an entry in [proxy.Schemes], or anyLive.
type protocol string

const (
	anyLive      protocol = "" // for pulls, which can use every origin that is not an HTTP server
	rtspProtocol protocol = "rtsp"
	rtmpProtocol protocol = "rtmp"
	httpProtocol protocol = "http"
)

func protocolOf(e *catalog.Entry) protocol { return protocol(e.Protocol()) }

// includesSources reports whether a source takes precedence over the pools, as it does for pulls and relayed sessions.
func (p protocol) includesSources() bool { return p == anyLive || p == rtspProtocol }

// A pool is the set of origins for one protocol and path prefix, or the source for one path. Requests never fall back
// to another pool. originTable.mu guards origins and rr.
type pool struct {
	id        string // protocol and path prefix; empty for a source
	protocol  protocol
	path      string // path prefix, or the exact path of a source
	source    bool
	isMixed   bool // its origins differ in their protocol
	hasBackup bool // one of the origins is a backup -origin
	hasMax    bool // one of the origins has the option max
	configs   []*catalog.Entry
	origins   []*origin // without folders; see folderSet
	rr        roundRobinState
	sampler   randomOriginSampler
	usedAt    time.Time // when a listed source was last dialed or had a session
	budget    retryBudget
	searches  search.Budgets
}

func newPool(proto protocol, prefix string) *pool {
	p := &pool{protocol: proto, path: prefix, rr: roundRobinState{}}
	p.id = p.label()
	return p
}

// A selectionCriteria holds the criteria for selecting an origin.
type selectionCriteria struct {
	headroom     int // places that must stay free at the origin
	protocol     protocol
	path         string          // in canonical form
	stickyKey    string          // requests with equal keys go to the same origin; empty for none
	ignoresLoad  bool            // stickyKey has no load bound, so that all edges agree
	origin       string          // name or host:port of the required origin; empty for any
	avoid        []string        // names to exclude; ignored if origin is set
	prefer       string          // name of an origin to put first if it is usable
	forwardedTo  string          // for a pull: name of the origin to which an edge sends the stream; empty if none does
	yieldsToRank bool            // prefer does not apply to a backup or demoted origin while a better one is usable
	location     search.Location // which origins have the stream
	isUnknown    bool            // no origin has served it yet
	isStream     bool            // it is a stream or manifest, rather than a file
	isNewcomer   bool            // an origin whose queue persists counts as full
	dryRun       bool            // make no reservation, and do not advance the round robin
}

func (q *selectionCriteria) isPublisher() bool { return q.protocol == rtmpProtocol }

// maxLastResort limits the down or ejected origins that one request tries.
const maxLastResort = 2

// candidates returns the origins to try for q, in order, and reserves a session on the first. For a large pool it
// returns only the best few (sample.go). Down and ejected origins are included as a last resort, since they may have
// recovered. The error is a *proxy.Refusal: NoOrigin if no pool matches the path, or Full if all usable origins are at
// their limit.
func (t *originTable) candidates(q selectionCriteria) ([]*origin, error) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.candidatesLocked(q, now)
}

func (t *originTable) candidatesLocked(q selectionCriteria, now time.Time) ([]*origin, error) {
	p := t.pool(q.protocol, q.path)
	if p == nil {
		return nil, t.noOriginError(q.path, now)
	}
	if p.source && !slices.ContainsFunc(p.origins, func(o *origin) bool { return o.name == q.origin }) {
		q.origin = "" // a redirect may name any host, but a source is always dialed at its own
	}
	set := t.collect(p, q, now)
	switch {
	case set.matched == 0 && p.source:
		return nil, &proxy.Refusal{Reason: proxy.NeedsSplitter, Err: errNotRelayed}
	case set.matched == 0:
		return nil, &proxy.Refusal{Reason: proxy.NoOrigin}
	case len(set.usable) == 0 && len(set.flooded) > 0 && q.isStream:
		return nil, floodRefusal(q.protocol)
	case len(set.usable) == 0 && len(set.flooded) > 0: // a scanner must not lock viewers out of a library
		q.isUnknown = false
		set = t.collect(p, q, now)
	case set.full && len(set.usable) == 0:
		return nil, &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter}
	}
	set.estimateLoads()
	t.sortByProspect(p, q, set, now)
	t.promote(set, q)
	all := make([]*origin, 0, len(set.usable)+maxLastResort)
	for _, c := range set.usable {
		all = append(all, c.origin)
	}
	all = set.addLastResort(all)
	switch {
	case len(all) == 0 && set.anyFull:
		return nil, &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter}
	case len(all) == 0: // every origin was excluded after failing
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retryAfter}
	case !q.dryRun:
		all[0].reserve(now)
	}
	return all, nil
}

// sortByProspect orders the usable candidates, best first: those that have the stream before those that lack it, and
// among each, those with room before those that have just refused a viewer. Each group is balanced by itself, or the
// others would distort its shares. t.mu must be held.
func (t *originTable) sortByProspect(p *pool, q selectionCriteria, set *candidateSet, now time.Time) {
	for i := range set.usable {
		c := &set.usable[i]
		c.presence = q.location.At(c.name, now)
		// The requests of a segmented stream come from its existing viewers, too.
		isCurrent := q.stickyKey != "" && q.location.IsServedBy(c.name, now)
		c.isAvoided = c.isRefusing(now) && !isCurrent
	}
	if !slices.IsSortedFunc(set.usable, compareProspect) {
		slices.SortStableFunc(set.usable, compareProspect)
	}
	for rest := set.usable; len(rest) > 0; {
		n := 1
		for n < len(rest) && compareProspect(rest[0], rest[n]) == 0 {
			n++
		}
		t.sortByRank(p, q, rest[:n], set.sampled)
		if !slices.IsSortedFunc(rest[:n], t.compareTier) {
			slices.SortStableFunc(rest[:n], t.compareTier)
		}
		rest = rest[n:]
	}
}

func compareProspect(x, y originCandidate) int {
	switch {
	case x.presence != y.presence || x.isAvoided == y.isAvoided:
		return cmp.Compare(x.presence, y.presence)
	case x.isAvoided:
		return 1
	}
	return -1
}

// sortByRank orders candidates, best first. Backups are balanced among themselves, or they would take turns and shares
// from the other origins. t.mu must be held.
func (t *originTable) sortByRank(p *pool, q selectionCriteria, cs []originCandidate, isSample bool) {
	if p.hasBackup || p.isMixed {
		slices.SortStableFunc(cs, compareRank)
		if i := slices.IndexFunc(cs, func(c originCandidate) bool { return compareRank(cs[0], c) != 0 }); i > 0 {
			t.sortByRank(p, q, cs[i:], isSample)
			cs = cs[:i]
		}
	}
	t.sort(p, q, cs, isSample)
}

// compareRank puts backups last, and otherwise RTSP origins first: RTSP carries more codecs, and recordings.
func compareRank(x, y originCandidate) int {
	switch {
	case x.Rank != y.Rank || x.IsRTSP() == y.IsRTSP():
		return cmp.Compare(x.Rank, y.Rank)
	case x.IsRTSP():
		return -1
	}
	return 1
}

// sort orders candidates by the balancing strategy, best first. t.mu must be held.
func (t *originTable) sort(p *pool, q selectionCriteria, cs []originCandidate, isSample bool) {
	switch {
	case q.ignoresLoad:
		rendezvousAbove(cs, q.stickyKey, math.MaxInt32)
	case q.stickyKey != "" && q.isPublisher():
		rendezvousAbove(cs, q.stickyKey, publisherLoadFloor)
	case q.stickyKey != "":
		rendezvous(cs, q.stickyKey)
	case t.opts.Balance == "hash":
		rendezvous(cs, q.path)
	case t.opts.Balance == "roundrobin" && !q.dryRun: // a dry run must not advance the rotation
		p.rr.sort(cs)
	case t.opts.Balance == "leastconn":
		leastBusy(cs)
	case isSample:
		lessBusyFirst(cs)
	default:
		powerOfTwo(cs)
	}
}

// promote moves the origin that q prefers to the front, if it is usable. t.mu must be held.
func (t *originTable) promote(set *candidateSet, q selectionCriteria) {
	i := slices.IndexFunc(set.usable, func(c originCandidate) bool { return c.name == q.prefer })
	if i <= 0 {
		return
	}
	c, best := set.usable[i], set.usable[0]
	if !q.yieldsToRank || c.presence <= best.presence && t.compareTier(c, best) <= 0 {
		set.usable = slices.Insert(slices.Delete(set.usable, i, i+1), 0, c)
	}
}

// A candidateSet holds the origins of a pool that match a query, grouped by state.
type candidateSet struct {
	matched       int  // number of origins that match the query
	full, anyFull bool // a usable origin, or any origin, is at its limit
	usable        []originCandidate
	sampled       bool // built from a sample, which is in random order unless selected by key
	ejected, down []*origin
	draining      []*origin // HTTP origins only
	atMax         []*origin // usable, but at their option max
	flooded       []*origin // usable, but see origin.isFlooded
}

// classify groups the given origins of p by state. originTable.mu must be held.
func (p *pool) classify(sampled []*origin, q selectionCriteria, now time.Time, slowStart time.Duration) *candidateSet {
	set := &candidateSet{usable: make([]originCandidate, 0, len(sampled))}
	for _, o := range sampled {
		isNamed := q.origin == "" || o.name == q.origin || !p.source && o.matches(q.origin)
		if !isNamed || q.protocol == rtspProtocol && !o.IsRTSP() { // a source may have URLs that cannot be relayed
			continue
		}
		set.matched++
		if q.origin == "" && slices.Contains(q.avoid, o.name) {
			continue
		}
		o.health.EndEjection(now)
		switch load := o.load(now); {
		// an origin that drains still gets the requests that name it, and the pulls of streams that have not left
		case o.agent.isDraining() && q.origin == "" && o.name != q.forwardedTo:
			if p.protocol == httpProtocol {
				set.draining = append(set.draining, o)
			}
		case q.origin == "" && p.isUnproven(o):
			set.down = append(set.down, o)
		case o.isFullFor(&q, now):
			set.full = set.full || o.isUsable()
			set.anyFull = true
			if o.isUsable() && o.isAtMax(&q) {
				set.atMax = append(set.atMax, o)
			}
		case o.isUsable() && o.isFlooded(p, q):
			set.flooded = append(set.flooded, o)
		case o.isUsable(), o.name == q.forwardedTo && o.health.Usable():
			set.add(o, float64(o.Weight)*o.health.WeightFactor(now, slowStart), load)
		case o.health.Down || o.agent.unhealthy:
			set.down = append(set.down, o)
		default:
			set.ejected = append(set.ejected, o)
		}
	}
	return set
}

// isUnproven reports whether o has failed all its health checks, while another origin is healthy. Without one, a server
// that starts together with the edge is tried. originTable.mu must be held.
func (p *pool) isUnproven(o *origin) bool {
	isHealthy := func(other *origin) bool { return other.isUsable() && !other.health.HasOnlyFailed() }
	return o.health.HasOnlyFailed() && slices.ContainsFunc(p.origins, isHealthy)
}

// add appends a usable origin. If its agent reports a session count, that is used as the load, because it includes the
// sessions of other edges.
func (set *candidateSet) add(o *origin, weight float64, own int) {
	c := originCandidate{origin: o, weight: weight, load: own}
	if n, ok := o.agent.load(); ok {
		c.load, c.reported = n+o.reserved, true
	}
	set.usable = append(set.usable, c)
}

// estimateLoads estimates the session count of each usable origin whose agent reports none. It assumes the same
// sessions per unit of weight as on the origins that do report. Otherwise such an origin would appear idle.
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

// isDemoted reports whether o is one of three kinds of origin that are used last: deprioritized ones, edges that are
// leaving, and discovered ones that have no health check result yet. Gossip from an origin's agent does not prove that
// media can get through. t.mu must be held.
func (t *originTable) isDemoted(o *origin) bool {
	return o.agent.isDeprioritized() || o.isLeaving || t.probing && o.Discovered && !o.health.Known
}

// compareTier is a sort comparison that puts demoted origins last. Otherwise, backups follow the origins that are
// preferred to them. t.mu must be held.
func (t *originTable) compareTier(x, y originCandidate) int {
	switch lx := t.isDemoted(x.origin); {
	case lx == t.isDemoted(y.origin):
		return cmp.Compare(x.Rank, y.Rank)
	case lx:
		return 1
	}
	return -1
}

// addLastResort appends unhealthy origins to the candidate list all. If all is empty, it first adds draining HTTP
// origins, because HTTP requests of existing viewers cannot be distinguished from new ones. It then adds ejected
// origins, which still accept connections. It adds down origins, which would probably just delay the viewer, only if
// all was still empty. Among ejected or down origins, the least recently dialed goes first.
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

// matches reports whether where is the name or the host:port of o. The scheme's default port may be omitted.
func (o *origin) matches(where string) bool {
	if where == o.name || where == o.Entry.Name || where == o.addr {
		return true
	}
	host, port, err := net.SplitHostPort(where)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(where, "["), "]"), proxy.Schemes[o.URL.Scheme].Port
	}
	return port == o.Port && strings.EqualFold(host, o.URL.Hostname())
}

// refill rebuilds the pool from the current origins of its entries. originTable.mu must be held.
func (p *pool) refill(origins map[*catalog.Entry][]*origin) {
	p.origins, p.isMixed, p.hasMax = nil, false, false
	kept := roundRobinState{}
	for _, s := range p.configs {
		if s.IsFolder() {
			continue
		}
		p.isMixed = p.isMixed || s.Protocol() != p.configs[0].Protocol()
		p.hasMax = p.hasMax || s.Max > 0
		for _, o := range origins[s] {
			p.origins = append(p.origins, o)
			kept[o.originState] = p.rr[o.originState]
		}
	}
	p.rr, p.hasBackup, p.sampler = kept, slices.ContainsFunc(p.origins, (*origin).IsBackup), randomOriginSampler{}
	if !p.source && !p.hasBackup && !p.isMixed { // a sample could lack the preferred origins
		p.sampler = newRandomOriginSampler(p.origins)
	}
}

// canEject reports whether one more ejection keeps at most half of the pool ejected. Origins that were ejected because
// they cannot be dialed do not count. originTable.mu must be held.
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
