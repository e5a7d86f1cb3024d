package origin

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/internal/catalog"
	"weir/passthrough/report"
	"weir/proxy"
)

// discoveryState holds the origins that were passed to Discover.
type discoveryState struct {
	configMu   sync.Mutex                // serializes Discover and Configure; acquired before Balancer.mu
	discovered map[string]*catalog.Entry // keyed by URL
	invalid    map[string]bool           // invalid URLs that have already been logged
}

// Discover replaces the set of origins reported by agents, along with their state. Call it at least every few seconds.
// A reported origin with the address of an -origin is merged with it and keeps the configured weight and paths.
// Sessions on an origin that disappears continue.
//
// Invalid entries are logged once and ignored.
func (b *Balancer) Discover(found []report.DiscoveredOrigin) {
	now := time.Now()
	b.configMu.Lock()
	defer b.configMu.Unlock()
	kept := map[*catalog.Entry]bool{}
	reported := map[*originState]bool{}
	seen := map[string]bool{}
	found = slices.Clone(found)
	slices.SortStableFunc(found, func(a, b report.DiscoveredOrigin) int { return agentRank(a) - agentRank(b) })
	for _, f := range found {
		if seen[f.URL] { // if two agents report one origin, the one with the best agentRank wins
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
	default: // already signaled
	}
}

// agentRank orders reports of the same origin: live agents first, then unreachable ones, then those that have left.
func agentRank(f report.DiscoveredOrigin) int {
	switch {
	case f.Gone:
		return 2
	case f.Silent:
		return 1
	}
	return 0
}

// updateAgentState applies an agent's report to o. An origin that returns to rotation begins a slow start.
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
		b.log.Info("agent reports origin as "+after, zap.String("origin", o.name), zap.String("agent", f.Node))
	}
}

// findConfigured returns the configured origin that has the address of f, or nil.
func (b *Balancer) findConfigured(f report.DiscoveredOrigin) *origin {
	u, err := url.Parse(f.URL)
	if err != nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.table.configs {
		if s.Discovered || s.URL.Scheme != u.Scheme {
			continue
		}
		for _, o := range b.table.origins[s] {
			if o.addr == u.Host || strings.EqualFold(s.HostPort(), u.Host) {
				return o
			}
		}
	}
	return nil
}

// upsertDiscovered returns the configuration entry for the discovered origin f, or nil if f is invalid. It creates an
// entry if f is new, and replaces the entry if f's weight or paths have changed. The origin's health and load carry
// over to the replacement.
func (b *Balancer) upsertDiscovered(f report.DiscoveredOrigin) *catalog.Entry {
	s, err := catalog.ParseDiscovered(f)
	if err != nil {
		if !b.invalid[f.URL] && len(b.invalid) < maxInvalidURLs {
			b.invalid[f.URL] = true
			b.log.Warn("ignoring invalid discovered origin", zap.String("agent", f.Node), zap.Error(err))
		}
		return nil
	}
	old := b.discovered[f.URL]
	if old != nil && old.Weight == s.Weight && slices.Equal(old.Paths, s.Paths) {
		return old
	}
	st := b.newState(s)
	if old != nil {
		st = b.originsOf(old)[0].originState
		b.remove(old)
	} else {
		b.log.Info("origin discovered", zap.String("origin", s.Name), zap.String("agent", f.Node),
			zap.Strings("paths", s.Paths))
	}
	b.discovered[f.URL] = s
	addr, _ := s.LiteralAddr()
	o := b.newOrigin(s, st, addr, false)
	b.mu.Lock()
	defer b.mu.Unlock() // add the entry and its origin atomically: monitor reads the origins only once
	b.table.configs = append(b.table.configs, s)
	b.table.origins[s] = nil
	b.table.add(s)
	b.table.replace(s, []*origin{o})
	return s
}

// maxInvalidURLs limits the number of invalid discovered URLs that are logged and remembered.
const maxInvalidURLs = 1000

// pruneDiscovered removes the discovered origins whose configuration entries are not in the set kept. For each origin
// that is not in the set reported, it also forgets what the origin's agent last reported.
func (b *Balancer) pruneDiscovered(kept map[*catalog.Entry]bool, reported map[*originState]bool) {
	for where, s := range b.discovered {
		if !kept[s] {
			delete(b.discovered, where)
			b.log.Info("discovered origin is gone", zap.String("origin", s.Name))
			b.remove(s)
		}
	}
	for _, o := range b.all() {
		b.mu.Lock()
		if !reported[o.originState] {
			o.agent = reportedOriginState{adminDrain: o.agent.adminDrain}
		}
		b.mu.Unlock()
	}
}

// remove deletes an entry from its pools and closes its idle connections.
func (b *Balancer) remove(s *catalog.Entry) {
	gone := b.originsOf(s)
	b.mu.Lock()
	b.table.remove(s)
	b.mu.Unlock()
	for _, o := range gone {
		o.closeIdle()
	}
}

// A configMonitors holds the monitor goroutine of each configuration entry while Run is active.
type configMonitors map[*catalog.Entry]*goroutineHandle

// syncMonitors starts monitors for new entries and stops those of removed ones.
func (b *Balancer) syncMonitors(start func(*catalog.Entry) *goroutineHandle, running configMonitors) {
	b.mu.Lock()
	configs := slices.Clone(b.table.configs)
	b.mu.Unlock()
	current := make(map[*catalog.Entry]bool, len(configs))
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
		if running[s] == nil && !s.IsListed() {
			running[s] = start(s)
		}
	}
}

// discoveryGrace is the time after startup during which gossip may not have announced all origins yet.
const discoveryGrace = 15 * time.Second

// ExpectDiscovery declares that origins will be supplied through Discover. Call it before Run. Viewers then get a
// retryable error instead of a 404 while no origin is known. For the first 15 seconds they also get it for a path that
// no known origin serves, because an edge that has just started has not received all gossip.
func (b *Balancer) ExpectDiscovery() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.discoveryDeadline = time.Now().Add(discoveryGrace)
}

// IsAwaitingDiscovery reports whether the edge cannot serve viewers until the first origin is discovered.
func (b *Balancer) IsAwaitingDiscovery() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.discoveryDeadline.IsZero() && b.table.isEmpty() && !b.opts.Optional
}

var errNoRoute = errors.New("no -origin or -source matches this path and protocol")

// noOriginError returns the error for a path that matches no pool. b.mu must be held.
func (b *Balancer) noOriginError(path string, now time.Time) error {
	if now.Before(b.discoveryDeadline) || !b.discoveryDeadline.IsZero() && b.table.isEmpty() {
		r := &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
		if b.table.pool(true, path) != nil {
			r.Err = proxy.ErrOnlyHTTPOrigin
		}
		return r
	}
	return &proxy.Refusal{Reason: proxy.NoOrigin, Err: errNoRoute}
}
