package origin

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/health"
)

func lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

func hostport(addr netip.Addr, port string) string { return net.JoinHostPort(addr.String(), port) }

// literalAddr returns the entry's host as an IP address, if it is one.
func (c *originConfig) literalAddr() (netip.Addr, bool) {
	addr, err := netip.ParseAddr(c.url.Hostname())
	return addr, err == nil
}

// unresolved returns the initial origins of an entry: a single one that is dialed by hostname until the first DNS
// lookup.
func (b *Balancer) unresolved(s *originConfig) []*origin {
	addr, _ := s.literalAddr()
	return []*origin{b.newOrigin(s, b.newState(s), addr, false)}
}

// While an origin keeps failing, the delay between the extra lookups of its hostname doubles within these limits.
const (
	minLookupDelay = time.Second
	maxLookupDelay = 4 * time.Second
)

// requestLookup makes the entry's monitor resolve the hostname ahead of time. It does not block.
func (c *originConfig) requestLookup() {
	select {
	case c.lookupRequests <- struct{}{}:
	default: // already requested
	}
}

// waitForLookup waits until the next lookup of s is due: after -origin.dns-interval, or on request, but then no sooner
// than after delay. It returns the delay for the next call.
func (b *Balancer) waitForLookup(ctx context.Context, s *originConfig, delay time.Duration) time.Duration {
	if b.opts.Resolve == 0 {
		<-ctx.Done()
		return delay
	}
	earliest := time.Now().Add(min(delay, b.opts.Resolve))
	select {
	case <-s.lookupRequests:
		health.SleepUntil(ctx, earliest)
		return min(2*delay, maxLookupDelay)
	case <-time.After(b.opts.Resolve):
	case <-ctx.Done():
	}
	return minLookupDelay
}

// monitor keeps the entry's hostname resolved and its origins probed. A failed lookup keeps the previous addresses.
func (b *Balancer) monitor(ctx context.Context, s *originConfig) {
	w := &originProbers{b: b, running: map[*origin]*goroutineHandle{}}
	defer w.set(ctx, nil)
	if _, ok := s.literalAddr(); ok || !s.isDialed() {
		w.set(ctx, b.originsOf(s))
		<-ctx.Done()
		return
	}
	for failing, delay := false, minLookupDelay; ctx.Err() == nil; delay = b.waitForLookup(ctx, s, delay) {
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
	}
}

// resolve returns the sorted addresses of the entry's hostname. An empty result is an error.
func (b *Balancer) resolve(ctx context.Context, s *originConfig) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, b.opts.Timeout)
	defer cancel()
	addrs, err := b.lookup(ctx, s.url.Hostname())
	if err != nil {
		return nil, err
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	if addrs = slices.Compact(addrs); len(addrs) == 0 {
		return nil, &net.DNSError{Err: "no address", Name: s.url.Hostname(), IsNotFound: true}
	}
	return addrs, nil
}

// recordLookupFailure records a failed DNS lookup. Only the first of consecutive failures is logged.
func (b *Balancer) recordLookupFailure(s *originConfig, err error, shouldLog bool) {
	if shouldLog {
		b.log.Warn("DNS lookup of origin failed", zap.String("origin", s.name), zap.Error(err))
	}
	for _, o := range b.originsOf(s) {
		b.updateState(o, err, func(time.Time) {})
	}
}

// useAddresses replaces the origins of s with one per address. Known addresses keep their state, and a single address
// inherits the state of the unresolved hostname.
func (b *Balancer) useAddresses(s *originConfig, addrs []netip.Addr) {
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
	b.replace(s, now)
	b.retireAddresses(before, now)
	for _, o := range before {
		if !slices.ContainsFunc(now, func(n *origin) bool { return n.http == o.http }) {
			o.closeIdle()
		}
	}
	b.log.Info("origin resolved", zap.String("origin", s.name), zap.Int("addresses", len(addrs)))
}

// retiredOf returns the addresses that have left the hostname of s, and still have sessions.
func (b *Balancer) retiredOf(s *originConfig) []*origin {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.retired), func(o *origin) bool { return o.originConfig != s })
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
		if !isCurrent(o) && o.isRTSP() && o.addr != o.hostport() {
			b.retired = append(b.retired, o)
		}
	}
}

// successor returns the origin for addr, one of the addresses from a new DNS lookup of s. If before already has an
// origin at addr, successor reuses it. It renames a copy if the hostname has gone from one address to several, or back.
func (b *Balancer) successor(s *originConfig, before []*origin, addr netip.Addr, several bool) *origin {
	st := b.newState(s)
	for _, o := range before {
		if o.addr == hostport(addr, s.port) {
			if o.name == s.name != several {
				return o
			}
			n := *o
			if n.name = s.name; several {
				n.name += "@" + addr.String()
			}
			return &n
		}
		if o.addr == s.hostport() && !several { // the unresolved placeholder
			st = o.originState
		}
	}
	return b.newOrigin(s, st, addr, several)
}

// originsOf returns the current origins of an entry.
func (b *Balancer) originsOf(s *originConfig) []*origin {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.table.origins[s])
}

// replace sets the origins of a configuration entry and updates its pools.
func (b *Balancer) replace(s *originConfig, origins []*origin) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.table.replace(s, origins)
}
