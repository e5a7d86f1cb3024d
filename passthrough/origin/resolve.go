package origin

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/health"
	"weir/passthrough/internal/catalog"
)

func lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

func hostport(addr netip.Addr, port string) string { return net.JoinHostPort(addr.String(), port) }

// unresolved returns the initial origins of an entry: a single one that is dialed by hostname until the first DNS
// lookup.
func (b *Balancer) unresolved(s *catalog.Entry) []*origin {
	addr, _ := s.LiteralAddr()
	return []*origin{b.newOrigin(s, b.newState(s), addr, false)}
}

// While an origin keeps failing, the delay between the extra lookups of its hostname doubles within these limits.
const (
	minLookupDelay = time.Second
	maxLookupDelay = 4 * time.Second
)

// requestLookup makes the entry's monitor resolve the hostname ahead of time. It does not block.
func (b *Balancer) requestLookup(s *catalog.Entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case b.table.lookups[s] <- struct{}{}:
	default: // already requested, or not monitored
	}
}

// lookupRequests returns the channel on which requestLookup signals for s, until stop is called.
func (b *Balancer) lookupRequests(s *catalog.Entry) (_ <-chan struct{}, stop func()) {
	requests := make(chan struct{}, 1)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.table.lookups[s] = requests
	return requests, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.table.lookups, s)
	}
}

// waitForLookup waits until the next lookup is due: after -origin.dns-interval, or on request, but then no sooner
// than after delay. It returns the delay for the next call.
func (b *Balancer) waitForLookup(ctx context.Context, requests <-chan struct{}, delay time.Duration) time.Duration {
	if b.opts.Resolve == 0 {
		<-ctx.Done()
		return delay
	}
	earliest := time.Now().Add(min(delay, b.opts.Resolve))
	select {
	case <-requests:
		health.SleepUntil(ctx, earliest)
		return min(2*delay, maxLookupDelay)
	case <-time.After(b.opts.Resolve):
	case <-ctx.Done():
	}
	return minLookupDelay
}

// monitor keeps the entry's hostname resolved and its origins probed. A failed lookup keeps the previous addresses.
func (b *Balancer) monitor(ctx context.Context, s *catalog.Entry) {
	w := &originProbers{b: b, running: map[*origin]*goroutineHandle{}}
	defer w.set(ctx, nil)
	if _, ok := s.LiteralAddr(); ok || !s.IsDialed() {
		w.set(ctx, b.originsOf(s))
		<-ctx.Done()
		return
	}
	requests, stop := b.lookupRequests(s)
	defer stop()
	failing, delay := false, minLookupDelay
	for ctx.Err() == nil {
		addrs, err := b.resolve(ctx, s)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			b.useAddresses(s, addrs)
		default:
			b.recordLookupFailure(s, err, !failing)
		}
		failing = err != nil
		w.set(ctx, b.originsOf(s))
		delay = b.waitForLookup(ctx, requests, delay)
	}
}

// resolve returns the sorted addresses of the entry's hostname. An empty result is an error.
func (b *Balancer) resolve(ctx context.Context, s *catalog.Entry) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, b.opts.Timeout)
	defer cancel()
	addrs, err := b.lookup(ctx, s.URL.Hostname())
	if err != nil {
		return nil, err
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	if addrs = slices.Compact(addrs); len(addrs) == 0 {
		return nil, &net.DNSError{Err: "no address", Name: s.URL.Hostname(), IsNotFound: true}
	}
	return addrs, nil
}

// recordLookupFailure records a failed DNS lookup. Only the first of consecutive failures is logged.
func (b *Balancer) recordLookupFailure(s *catalog.Entry, err error, shouldLog bool) {
	if shouldLog {
		b.log.Warn("DNS lookup of origin failed", zap.String("origin", s.Name), zap.Error(err))
	}
	for _, o := range b.originsOf(s) {
		b.updateState(o, err, func(time.Time) {})
	}
}

// useAddresses replaces the origins of s with one per address. Known addresses keep their state, and a single address
// inherits the state of the unresolved hostname.
func (b *Balancer) useAddresses(s *catalog.Entry, addrs []netip.Addr) {
	before := b.originsOf(s)
	several := len(addrs) > 1
	known := slices.Concat(before, b.retiredOf(s))
	var now []*origin
	for _, addr := range addrs {
		now = append(now, b.successor(s, known, addr, several))
	}
	if slices.Equal(now, before) {
		return
	}
	b.applyPendingDrains(now)
	b.replace(s, now)
	b.retireAddresses(before, now)
	for _, o := range before {
		if !slices.ContainsFunc(now, func(n *origin) bool { return n.http == o.http }) {
			o.closeIdle()
		}
	}
	b.log.Info("origin resolved", zap.String("origin", s.Name), zap.Int("addresses", len(addrs)))
}

// retiredOf returns the addresses that have left the hostname of s, and still have sessions.
func (b *Balancer) retiredOf(s *catalog.Entry) []*origin {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.retired), func(o *origin) bool { return o.Entry != s })
}

// retireAddresses makes RTSP sessions leave the addresses that a lookup has dropped, and stay at those that are back.
// HTTP sources stay in any case, because a CDN's hostname has other addresses at every lookup. So do sessions that were
// dialed by hostname.
func (b *Balancer) retireAddresses(before, now []*origin) {
	isCurrent := func(o *origin) bool {
		return slices.ContainsFunc(now, func(n *origin) bool { return n.originState == o.originState })
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.retired = slices.DeleteFunc(b.retired, isCurrent)
	for _, o := range before {
		if !isCurrent(o) && o.IsRTSP() && o.addr != o.HostPort() {
			b.retired = append(b.retired, o)
		}
	}
}

// successor returns the origin for addr, one of the addresses from a new DNS lookup of s. If before already has an
// origin at addr, successor reuses it. It renames a copy if the hostname has gone from one address to several, or back.
func (b *Balancer) successor(s *catalog.Entry, before []*origin, addr netip.Addr, several bool) *origin {
	st := b.newState(s)
	for _, o := range before {
		if o.addr == hostport(addr, s.Port) {
			if o.name == s.Name != several {
				return o
			}
			n := *o
			if n.name = s.Name; several {
				n.name += "@" + addr.String()
			}
			return &n
		}
		if o.addr == s.HostPort() && !several { // the unresolved placeholder
			st = o.originState
		}
	}
	return b.newOrigin(s, st, addr, several)
}

// originsOf returns the current origins of an entry.
func (b *Balancer) originsOf(s *catalog.Entry) []*origin {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.table.origins[s])
}

// replace sets the origins of a configuration entry and updates its pools.
func (b *Balancer) replace(s *catalog.Entry, origins []*origin) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.table.replace(s, origins)
}
