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
	"weir/proxy"
)

func lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return dropUnroutedFamily(addrs, hasRoute), err
}

// dropUnroutedFamily removes the addresses of one family if only those of the other have a route, as in a container
// without IPv6. They would count as origins that are down.
func dropUnroutedFamily(addrs []netip.Addr, hasRoute func(netip.Addr) bool) []netip.Addr {
	isRouted := map[int]bool{} // by the length of an address
	for _, a := range addrs {
		a = a.Unmap()
		if !isRouted[a.BitLen()] && hasRoute(a) {
			isRouted[a.BitLen()] = true
		}
	}
	if len(isRouted) == 0 {
		return addrs
	}
	return slices.DeleteFunc(addrs, func(a netip.Addr) bool { return !isRouted[a.Unmap().BitLen()] })
}

// hasRoute asks the kernel for a route to addr by connecting a UDP socket, which sends nothing.
func hasRoute(addr netip.Addr) bool {
	const discardPort = 9
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, discardPort)))
	return err == nil && c.Close() == nil
}

func hostport(addr netip.Addr, port string) string { return net.JoinHostPort(addr.String(), port) }

// unresolved returns the initial origins of an entry: a single one that is dialed by hostname until the first DNS
// lookup.
func (d *dialer) unresolved(s *catalog.Entry) []*origin {
	addr, _ := s.LiteralAddr()
	return []*origin{d.newOrigin(s, d.table.newState(s), addr, false)}
}

// While an origin keeps failing, the delay between the extra lookups of its hostname doubles within these limits.
const (
	minLookupDelay = time.Second
	maxLookupDelay = 4 * time.Second
)

// requestLookup makes the entry's monitor resolve the hostname ahead of time. It does not block.
func (t *originTable) requestLookup(s *catalog.Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	proxy.Notify(t.lookups[s]) // nil if s is not monitored
}

// lookupRequests returns the channel on which requestLookup signals for s, until stop is called.
func (t *originTable) lookupRequests(s *catalog.Entry) (_ <-chan struct{}, stop func()) {
	requests := make(chan struct{}, 1)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lookups[s] = requests
	return requests, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.lookups, s)
	}
}

// waitForLookup waits until the next lookup is due: after -origin.dns-interval, or on request, but then no sooner
// than after delay. It returns the delay for the next call.
func (m *monitor) waitForLookup(ctx context.Context, requests <-chan struct{}, delay time.Duration) time.Duration {
	if m.opts.DNSInterval == 0 {
		<-ctx.Done()
		return delay
	}
	earliest := time.Now().Add(min(delay, m.opts.DNSInterval))
	select {
	case <-requests:
		health.SleepUntil(ctx, earliest)
		return min(2*delay, maxLookupDelay)
	case <-time.After(m.opts.DNSInterval):
	case <-ctx.Done():
	}
	return minLookupDelay
}

// watch keeps the entry's hostname resolved and its origins probed. A failed lookup keeps the previous addresses.
func (m *monitor) watch(ctx context.Context, s *catalog.Entry) {
	probes := goroutineSet[*origin]{}
	defer probes.update(ctx, nil, nil)
	if _, ok := s.LiteralAddr(); ok || !s.IsDialed() || s.Proxy != nil { // a proxy resolves the name itself
		probes.update(ctx, m.probed(s), m.probeLoop)
		<-ctx.Done()
		return
	}
	requests, stop := m.table.lookupRequests(s)
	defer stop()
	failing, delay := false, minLookupDelay
	for ctx.Err() == nil {
		addrs, err := m.resolve(ctx, s)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			m.useAddresses(s, addrs)
		default:
			m.recorder.recordLookupFailure(s, err, !failing)
		}
		failing = err != nil
		probes.update(ctx, m.probed(s), m.probeLoop)
		delay = m.waitForLookup(ctx, requests, delay)
	}
}

// resolve returns the sorted addresses of the entry's hostname. An empty result is an error.
func (m *monitor) resolve(ctx context.Context, s *catalog.Entry) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, m.opts.Timeout)
	defer cancel()
	addrs, err := m.lookup(ctx, s.URL.Hostname())
	if err != nil {
		return nil, err
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	if len(addrs) == 0 {
		return nil, &net.DNSError{Err: "no address", Name: s.URL.Hostname(), IsNotFound: true}
	}
	return slices.Compact(addrs), nil
}

// recordLookupFailure records a failed DNS lookup. Only the first of consecutive failures is logged.
func (r *healthRecorder) recordLookupFailure(s *catalog.Entry, err error, shouldLog bool) {
	if shouldLog {
		r.log.Warn("DNS lookup of origin failed", zap.String("origin", s.Name), zap.Error(err))
	}
	for _, o := range r.table.originsOf(s) {
		r.updateState(o, err, func(time.Time) {})
	}
}

// useAddresses replaces the origins of s with one per address. Known addresses keep their state, and a single address
// inherits the state of the unresolved hostname.
func (m *monitor) useAddresses(s *catalog.Entry, addrs []netip.Addr) {
	before := m.table.originsOf(s)
	several := len(addrs) > 1
	known := slices.Concat(before, m.table.retiredOf(s))
	var now []*origin
	for _, addr := range addrs {
		now = append(now, m.dialer.successor(s, known, addr, several))
	}
	if slices.Equal(now, before) {
		return
	}
	m.table.applyPendingDrains(now)
	m.table.setOrigins(s, now)
	m.table.retireAddresses(before, now)
	for _, o := range before {
		if !slices.ContainsFunc(now, func(n *origin) bool { return n.http == o.http }) {
			o.closeIdle()
		}
	}
	m.log.Info("origin resolved", zap.String("origin", s.Name), zap.Int("addresses", len(addrs)))
}

// retiredOf returns the addresses that have left the hostname of s, and still have sessions.
func (t *originTable) retiredOf(s *catalog.Entry) []*origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(t.retired), func(o *origin) bool { return o.Entry != s })
}

// retireAddresses makes sessions leave the addresses that a lookup has dropped, and stay at those that are back.
// HTTP sources stay in any case, because a CDN's hostname has other addresses at every lookup. So do sessions that were
// dialed by hostname.
func (t *originTable) retireAddresses(before, now []*origin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.retired = slices.DeleteFunc(t.retired, func(o *origin) bool { return o.isAmong(now) })
	for _, o := range before {
		isMovable := o.IsRTSP() || o.Source == "" && !o.IsHTTP()
		if !o.isAmong(now) && isMovable && o.addr != o.HostPort() {
			t.retired = append(t.retired, o)
		}
	}
}

// successor returns the origin for addr, one of the addresses from a new DNS lookup of s. If before already has an
// origin at addr, successor reuses it. It renames a copy if the hostname has gone from one address to several, or back.
func (d *dialer) successor(s *catalog.Entry, before []*origin, addr netip.Addr, several bool) *origin {
	st, name := d.table.newState(s), originName(s, addr, several)
	for _, o := range before {
		if o.addr == hostport(addr, s.Port) {
			if o.name == name {
				return o
			}
			n := *o
			n.name = name
			return &n
		}
		if o.addr == s.HostPort() && !several { // the unresolved placeholder
			st = o.originState
		}
	}
	return d.newOrigin(s, st, addr, several)
}

// originsOf returns the current origins of an entry.
func (t *originTable) originsOf(s *catalog.Entry) []*origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.origins[s])
}

// setOrigins sets the origins of a configuration entry and updates its pools.
func (t *originTable) setOrigins(s *catalog.Entry, origins []*origin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.replace(s, origins)
}
