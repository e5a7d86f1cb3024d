package origin

import (
	"context"
	"errors"
	"net/netip"
	"path"
	"slices"
	"syscall"
	"time"

	"weir/passthrough/internal/catalog"
	"weir/proxy"
	"weir/proxy/source"
)

// A channel list may have hundreds of thousands of sources, of which a few are watched. A listed source is therefore
// only a string until it is dialed. It then gets entries in the table, but neither health checks nor DNS monitoring.

// listedTTL is how long a listed source keeps its entries, and so its health state, after its last use.
const listedTTL = time.Minute

// SetListedSources replaces the sources from channel lists. targets maps canonical paths to URL#options, and must not
// be modified afterward. A -source with the same path takes precedence. Running sessions are not interrupted, and a
// changed target applies from the next dial. Each of lists describes the targets directly below its path.
func (b *Balancer) SetListedSources(targets map[string]string, lists ...source.List) {
	b.mu.Lock()
	before := b.table.listed
	b.table.listed, b.table.lists, b.table.sorted = targets, lists, nil
	b.table.dropListed(func(p *pool) bool {
		return before[p.path] != targets[p.path] || p.configs[0].ListServer != b.table.listOf(p.path).Server
	})
	b.mu.Unlock()
	for path := range before {
		if targets[path] == "" && !b.hasSource(path) {
			b.states.Remove(path)
		}
	}
}

// Lists returns the channel lists. The caller must not modify them.
func (b *Balancer) Lists() []source.List {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.table.lists
}

// ListOf returns the list that the source at path comes from. Its Path is empty if there is none.
func (b *Balancer) ListOf(path string) source.List {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.table.isListed(path) {
		return source.List{}
	}
	return b.table.listOf(path)
}

// IsListed reports whether the source at path comes from a channel list.
func (b *Balancer) IsListed(path string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.table.isListed(path)
}

func (t *originTable) isListed(path string) bool {
	if p := t.sources[path]; p != nil {
		return p.configs[0].Listed
	}
	return t.listed[path] != ""
}

func (t *originTable) listOf(channel string) source.List {
	for _, l := range t.lists {
		if l.Path == path.Dir(channel) {
			return l
		}
	}
	return source.List{}
}

// listServerKey is the context key under which a dial carries Entry.ListServer.
type listServerKey struct{}

// checkListedDial is the dialer's ControlContext function. It refuses the addresses that a fetched list must not name.
func checkListedDial(ctx context.Context, _, address string, _ syscall.RawConn) error {
	if server, ok := ctx.Value(listServerKey{}).(netip.Addr); ok {
		return source.CheckDial(server, address)
	}
	return nil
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
	urls, problems := catalog.ParseSource(source.Entry(path, target)) // may read files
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
		s.Listed, s.ListServer, s.Always, s.Probe.Kind = true, t.listOf(path).Server, false, "off"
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
	t.configs = slices.DeleteFunc(t.configs, func(s *catalog.Entry) bool {
		if !s.Listed {
			return false
		}
		if p := t.sources[s.Source]; p != nil && !matches(p) { // nil for the backups of one that was just removed
			return false
		}
		delete(t.sources, s.Source)
		delete(t.origins, s)
		t.byName = nil
		return true
	})
}
