package origin

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/internal/catalog"
	"weir/passthrough/report"
	"weir/proxy"
)

// A discovery adds the origins that agents report to the table, and removes them. Balancer.configMu guards it.
type discovery struct {
	table  *originTable
	dialer *dialer
	log    *zap.Logger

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
	b.discovery.apply(found, now)
	b.table.handOver(now)
	b.signalChange()
}

// signalChange makes Run start and stop monitors for the entries that were added or removed.
func (b *Balancer) signalChange() { proxy.Notify(b.changed) }

// apply brings the table in line with the reports of all agents.
func (d *discovery) apply(found []report.DiscoveredOrigin, now time.Time) {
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
		if o := d.table.findConfigured(f); o != nil {
			if !f.Gone {
				d.updateAgentState(o, f, now)
				reported[o.originState] = true
			}
			continue
		}
		s := d.upsertDiscovered(f)
		if s == nil {
			continue
		}
		kept[s] = true
		for _, o := range d.table.originsOf(s) {
			d.updateAgentState(o, f, now)
			reported[o.originState] = true
		}
	}
	d.pruneDiscovered(kept, reported)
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
func (d *discovery) updateAgentState(o *origin, f report.DiscoveredOrigin, now time.Time) {
	d.table.mu.Lock()
	was := o.agent.rejectsSessions()
	before := o.agent.label()
	o.agent.update(f, now)
	if was && !o.agent.rejectsSessions() {
		o.health.Recovered = now
	}
	after, isAtCapacity := o.agent.label(), o.agent.capacity > 0 && o.isFull(now)
	d.table.mu.Unlock()
	if isAtCapacity && o.http != nil {
		o.http.CloseIdleConnections() // they hold places, and a full origin gets no request that would reuse them
	}
	if before != after && (before != "" || after != "ready") {
		d.log.Info("agent reports origin as "+after, zap.String("origin", o.name), zap.String("agent", f.Node))
	}
}

// findConfigured returns the configured origin that has the address of f, or nil.
func (t *originTable) findConfigured(f report.DiscoveredOrigin) *origin {
	u, err := url.Parse(f.URL)
	if err != nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.configs {
		if s.Discovered || s.URL.Scheme != u.Scheme {
			continue
		}
		for _, o := range t.origins[s] {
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
func (d *discovery) upsertDiscovered(f report.DiscoveredOrigin) *catalog.Entry {
	s, err := catalog.ParseDiscovered(f)
	if err != nil {
		if !d.invalid[f.URL] && len(d.invalid) < maxInvalidURLs {
			d.invalid[f.URL] = true
			d.log.Warn("ignoring invalid discovered origin", zap.String("agent", f.Node), zap.Error(err))
		}
		return nil
	}
	old := d.discovered[f.URL]
	if old != nil && old.Weight == s.Weight && slices.Equal(old.Paths, s.Paths) {
		return old
	}
	st := d.table.newState(s)
	if old != nil {
		st = d.table.originsOf(old)[0].originState
		d.table.remove(old)
	} else {
		d.log.Info("origin discovered", zap.String("origin", s.Name), zap.String("agent", f.Node),
			zap.Strings("paths", s.Paths))
	}
	d.discovered[f.URL] = s
	addr, _ := s.LiteralAddr()
	o := d.dialer.newOrigin(s, st, addr, false)
	d.table.mu.Lock()
	defer d.table.mu.Unlock() // add the entry and its origin atomically: monitor reads the origins only once
	d.table.configs = append(d.table.configs, s)
	d.table.changes[s] = true
	d.table.origins[s] = nil
	d.table.add(s)
	d.table.indexFolders()
	d.table.hasDiscovered = true
	d.table.replace(s, []*origin{o})
	return s
}

// maxInvalidURLs limits the number of invalid discovered URLs that are logged and remembered.
const maxInvalidURLs = 1000

// pruneDiscovered removes the discovered origins whose configuration entries are not in the set kept. For each origin
// that is not in the set reported, it also forgets what the origin's agent last reported.
func (d *discovery) pruneDiscovered(kept map[*catalog.Entry]bool, reported map[*originState]bool) {
	for where, s := range d.discovered {
		if !kept[s] {
			delete(d.discovered, where)
			d.log.Info("discovered origin is gone", zap.String("origin", s.Name))
			d.table.remove(s)
		}
	}
	for _, o := range d.table.all() {
		d.table.mu.Lock()
		if !reported[o.originState] {
			o.agent = reportedOriginState{adminDrain: o.agent.adminDrain, sharedDrain: o.agent.sharedDrain}
		}
		d.table.mu.Unlock()
	}
}

// discoveryGrace is the time after startup during which gossip may not have announced all origins yet.
const discoveryGrace = 15 * time.Second

// ExpectDiscovery declares that origins will be supplied through Discover. Call it before Run. Viewers then get a
// retryable error instead of a 404 while no origin is known, unless Options.Optional is set and none has ever been
// discovered. For the first 15 seconds they get it for any path that no known origin serves, because an edge that has
// just started has not received all gossip.
func (b *Balancer) ExpectDiscovery() {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	b.table.discoveryDeadline = time.Now().Add(discoveryGrace)
}

// IsAwaitingDiscovery reports whether the edge cannot serve viewers until the first origin is discovered.
func (b *Balancer) IsAwaitingDiscovery() bool {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	return !b.table.discoveryDeadline.IsZero() && b.table.isEmpty() && !b.opts.Optional
}

var errNoRoute = errors.New("no -origin or -source matches this path and protocol")

// noOriginError returns the error for a path that matches no pool. t.mu must be held.
func (t *originTable) noOriginError(path string, now time.Time) error {
	needsOrigins := !t.discoveryDeadline.IsZero() && (!t.opts.Optional || t.hasDiscovered)
	if now.Before(t.discoveryDeadline) || needsOrigins && t.isEmpty() {
		r := &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
		if t.pool(httpProtocol, path) != nil {
			r.Err = proxy.ErrOnlyHTTPOrigin
		}
		return r
	}
	return &proxy.Refusal{Reason: proxy.NoOrigin, Err: errNoRoute}
}
