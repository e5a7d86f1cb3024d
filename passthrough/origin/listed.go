package origin

import (
	"errors"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/source"
)

// A channel list may have hundreds of thousands of sources, of which a few are watched. A listed source is therefore
// only a string until it is dialed. It then gets entries in the table, but neither health checks nor DNS monitoring.

// listedTTL is how long a listed source keeps its entries, and so its health state, after its last use.
const listedTTL = time.Minute

// SetListedSources replaces the sources from channel lists. targets maps canonical paths to URL#options, and must not
// be modified afterward. A -source with the same path takes precedence. Running sessions are not interrupted, and a
// changed target applies from the next dial.
func (b *Balancer) SetListedSources(targets map[string]string) {
	b.mu.Lock()
	before := b.table.listed
	b.table.listed, b.table.sorted = targets, nil
	b.table.dropListed(func(p *pool) bool { return before[p.path] != targets[p.path] })
	b.mu.Unlock()
	for path := range before {
		if targets[path] == "" && !b.hasSource(path) {
			b.states.Remove(path)
		}
	}
}

// activateListed adds the entries of the listed source at path to the table, if it has one that is not there yet.
func (b *Balancer) activateListed(path string) error {
	b.mu.Lock()
	target, p := b.table.listed[path], b.table.sources[path]
	if p != nil {
		p.usedAt = time.Now()
	}
	b.mu.Unlock()
	if target == "" || p != nil {
		return nil
	}
	urls, problems := parseSource(source.Entry(path, target)) // may read files
	if len(problems) > 0 {
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.Join(problems...)}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	t := &b.table
	if t.sources[path] != nil || t.listed[path] != target {
		return nil // another dial or a new list came first
	}
	for _, s := range urls {
		s.listed, s.always, s.probe.Kind = true, false, "off"
		t.configs, t.origins[s], t.byName = append(t.configs, s), b.unresolved(s), nil
		t.addSource(s)
	}
	t.sources[path].usedAt = time.Now()
	return nil
}

// dropIdleListed removes the entries of the listed sources that have not been used for listedTTL.
func (t *originTable) dropIdleListed(now time.Time) {
	t.dropListed(func(p *pool) bool {
		if p.usedAt.IsZero() || slices.ContainsFunc(p.origins, func(o *origin) bool { return o.sessions > 0 }) {
			p.usedAt = now
		}
		return now.Sub(p.usedAt) > listedTTL
	})
}

// dropListed removes the entries of the listed sources whose pool matches.
func (t *originTable) dropListed(matches func(*pool) bool) {
	t.configs = slices.DeleteFunc(t.configs, func(s *originConfig) bool {
		if !s.listed {
			return false
		}
		if p := t.sources[s.source]; p != nil && !matches(p) { // nil for the backups of one that was just removed
			return false
		}
		delete(t.sources, s.source)
		delete(t.origins, s)
		t.byName = nil
		return true
	})
}
