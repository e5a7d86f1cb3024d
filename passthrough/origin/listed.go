package origin

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"weir/passthrough/internal/catalog"
	"weir/proxy"
	"weir/proxy/config/source"
)

// A listed source gets entries in the table when it is dialed, but neither health checks nor DNS monitoring.

// listedTTL is how long a listed source keeps its entries, and so its health state, after its last use.
const listedTTL = time.Minute

// dialSocket connects to addr. If listServer is valid, it refuses the addresses that a list from there must not name.
func (b *Balancer) dialSocket(ctx context.Context, addr string, listServer netip.Addr) (net.Conn, error) {
	if b.Dial != nil {
		return b.Dial(ctx, "tcp", addr)
	}
	d := net.Dialer{KeepAlive: keepAlive}
	if listServer.IsValid() {
		d.Control = func(_, address string, _ syscall.RawConn) error { return source.CheckDial(listServer, address) }
	}
	return d.DialContext(ctx, "tcp", addr)
}

// activateListed adds the entries of the listed source at path to the table, if it has one that is not there yet.
func (b *Balancer) activateListed(path string) error {
	b.table.mu.Lock()
	p := b.table.sources[path]
	if p != nil {
		p.usedAt = time.Now()
	}
	b.table.mu.Unlock()
	if p != nil {
		return nil
	}
	urls, err := b.catalog.ParseListed(path)
	if err != nil {
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	}
	if urls == nil {
		return nil
	}
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	t := b.table
	if t.sources[path] != nil || !b.catalog.IsCurrent(urls[0]) {
		return nil // another dial or a new list came first
	}
	for _, s := range urls {
		t.configs, t.origins[s], t.byName = append(t.configs, s), b.dialer.unresolved(s), nil
		t.applySharedDrains(t.origins[s])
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
		if !s.IsListed() {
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
