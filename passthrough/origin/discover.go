package origin

import (
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/report"
	"weir/proxy"
)

// discoveries are the sites that Discover was told of.
type discoveryState struct {
	configMu   sync.Mutex               // held by Discover, before the balancer's
	discovered map[string]*originConfig // by URL
	invalid    map[string]bool          // URLs that were complained of
}

// Discover says which origins there are besides those of -origin, and how they say
// they are. It replaces what was said before, and is to be called again at least every
// few seconds. One that has the address of an -origin is that one: its weight and
// paths stay those of the flag. Sessions of an origin that is not found any more go on.
//
// What cannot be an origin is logged, once, and left out.
func (b *Balancer) Discover(found []report.DiscoveredOrigin) {
	now := time.Now()
	b.configMu.Lock()
	defer b.configMu.Unlock()
	kept := map[*originConfig]bool{}
	reported := map[*originState]bool{}
	seen := map[string]bool{}
	found = slices.Clone(found)
	slices.SortStableFunc(found, func(a, b report.DiscoveredOrigin) int { return agentRank(a) - agentRank(b) })
	for _, f := range found {
		if seen[f.URL] { // of two agents beside one origin the first has the word that is there
			continue
		}
		seen[f.URL] = true
		if o := b.findConfigured(f); o != nil {
			if !f.Gone {
				b.updateAgentState(o, f, now)
				reported[o.originState] = true
			}
			continue
		}
		s := b.upsertDiscovered(f)
		if s == nil {
			continue
		}
		kept[s] = true
		for _, o := range b.originsOf(s) {
			b.updateAgentState(o, f, now)
			reported[o.originState] = true
		}
	}
	b.pruneDiscovered(kept, reported)
	b.handOver(now)
	select {
	case b.changed <- struct{}{}:
	default: // it has been told
	}
}

// rank is 0 for what an agent says that is there.
func agentRank(f report.DiscoveredOrigin) int {
	switch {
	case f.Gone:
		return 2
	case f.Silent:
		return 1
	}
	return 0
}

// hear takes an agent's word. An origin that comes back into rotation starts slowly.
func (b *Balancer) updateAgentState(o *origin, f report.DiscoveredOrigin, now time.Time) {
	b.mu.Lock()
	was := o.agent.rejectsSessions()
	before := o.agent.label()
	o.agent.update(f, now)
	if was && !o.agent.rejectsSessions() {
		o.health.Recovered = now
	}
	after := o.agent.label()
	b.mu.Unlock()
	if before != after && (before != "" || after != "ready") {
		b.log.Info("origin says it is "+after, zap.String("origin", o.name), zap.String("agent", f.Node))
	}
}

// configured returns the origin of the flags that is found, nil if it is none.
func (b *Balancer) findConfigured(f report.DiscoveredOrigin) *origin {
	u, err := url.Parse(f.URL)
	if err != nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.table.sites {
		if s.discovered || s.url.Scheme != u.Scheme {
			continue
		}
		for _, o := range b.table.origins[s] {
			if o.addr == u.Host || strings.EqualFold(s.hostport(), u.Host) {
				return o
			}
		}
	}
	return nil
}

// discovered returns the site of what is found: the one there is, if it is as it was,
// else a new one, whose origin keeps what is known of it.
func (b *Balancer) upsertDiscovered(f report.DiscoveredOrigin) *originConfig {
	s, err := discoveredConfig(f)
	if err != nil {
		if !b.invalid[f.URL] && len(b.invalid) < maxInvalidURLs {
			b.invalid[f.URL] = true
			b.log.Warn("discovered origin is left out", zap.String("agent", f.Node), zap.Error(err))
		}
		return nil
	}
	old := b.discovered[f.URL]
	if old != nil && old.weight == s.weight && slices.Equal(old.paths, s.paths) {
		return old
	}
	st := b.newState(s)
	if old != nil {
		st = b.originsOf(old)[0].originState
		b.remove(old)
	} else {
		b.log.Info("origin discovered", zap.String("origin", s.name), zap.String("agent", f.Node), zap.Strings("paths", s.paths))
	}
	b.discovered[f.URL] = s
	addr, _ := s.literalAddr()
	o := b.newOrigin(s, st, addr, false)
	b.mu.Lock()
	defer b.mu.Unlock() // all at once: who is to probe a site looks only once which origin it has
	b.table.sites = append(b.table.sites, s)
	b.table.origins[s] = nil
	b.table.add(s)
	b.table.replace(s, []*origin{o})
	return s
}

// maxUnfit is how many are complained of.
const maxInvalidURLs = 1000

// maxFoundWeight is the most that -origin takes.
const maxWeight = 1000

// foundSite makes a site of what is found. Its host is an address: names are looked up
// where they are configured.
func discoveredConfig(f report.DiscoveredOrigin) (*originConfig, error) {
	s, problems := parseConfig(f.URL)
	if len(problems) > 0 {
		return nil, problems[0]
	}
	if _, ok := s.literalAddr(); !ok {
		return nil, &net.AddrError{Err: "not an IP address", Addr: s.url.Hostname()}
	}
	s.url = &url.URL{Scheme: s.url.Scheme, Host: s.url.Host}
	s.discovered, s.weight = true, min(max(1, f.Weight), maxWeight)
	for _, p := range f.Paths {
		if err := s.addPath(p); err != nil {
			return nil, err
		}
	}
	if len(s.paths) == 0 {
		s.paths = []string{"/"}
	}
	slices.Sort(s.paths)
	return s, nil
}

// forget takes out sites that were discovered and are not kept, and the words of
// origins whose agent did not speak.
func (b *Balancer) pruneDiscovered(kept map[*originConfig]bool, reported map[*originState]bool) {
	for where, s := range b.discovered {
		if !kept[s] {
			delete(b.discovered, where)
			b.log.Info("discovered origin is gone", zap.String("origin", s.name))
			b.remove(s)
		}
	}
	for _, o := range b.all() {
		b.mu.Lock()
		if !reported[o.originState] {
			o.agent = agentState{adminDrain: o.agent.adminDrain}
		}
		b.mu.Unlock()
	}
}

// remove takes a site out of its pools.
func (b *Balancer) remove(s *originConfig) {
	gone := b.originsOf(s)
	b.mu.Lock()
	b.table.remove(s)
	b.mu.Unlock()
	for _, o := range gone {
		o.closeIdle()
	}
}

// tenders are the goroutines that tend sites, while Run runs.
type monitorSet map[*originConfig]*worker

// follow starts and ends them as sites come and go.
func (b *Balancer) syncMonitors(start func(*originConfig) *worker, running monitorSet) {
	b.mu.Lock()
	configs := slices.Clone(b.table.sites)
	b.mu.Unlock()
	current := make(map[*originConfig]bool, len(configs))
	for _, s := range configs {
		current[s] = true
	}
	for s, w := range running {
		if !current[s] {
			w.stop()
			<-w.done
			delete(running, s)
		}
	}
	for _, s := range configs {
		if running[s] == nil {
			running[s] = start(s)
		}
	}
}

// hopeFor is how long after a start other origins may still be discovered where some are known.
const discoveryGrace = 15 * time.Second

// Expect says that origins are discovered (Discover), and is to be called before Run. While there
// is none, and for paths without one in the first 15 seconds, viewers are told to try again: an
// edge that has just started knows less than those beside it.
func (b *Balancer) ExpectDiscovery() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.discoveryDeadline = time.Now().Add(discoveryGrace)
}

// Waits reports whether origins are expected, and viewers have nothing until one is known.
func (b *Balancer) IsAwaitingDiscovery() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.discoveryDeadline.IsZero() && len(b.table.sites) == 0 && !b.opts.Optional
}

var errNoRoute = errors.New("no -origin or -splitter.source is for this path and protocol")

// none is the error for a path that has no origin; b.mu is held.
func (b *Balancer) noOriginError(now time.Time) error {
	if now.Before(b.discoveryDeadline) || !b.discoveryDeadline.IsZero() && len(b.table.sites) == 0 {
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
	}
	return &proxy.Refusal{Reason: proxy.NoOrigin, Err: errNoRoute}
}
