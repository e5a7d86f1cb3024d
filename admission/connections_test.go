package admission

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
)

// Of 1000 concurrent connections, exactly the limit is accepted, and again after they have closed.
func TestConnectionLimitsAreExact(t *testing.T) {
	f := func(all, each, clients, want int) {
		t.Helper()
		c := newConnLimiter(connLimits{total: all, perClient: each}, nil)
		for range 3 {
			var wg sync.WaitGroup
			var in atomic.Int32
			leaves := make(chan func(), 1000)
			for i := range uint32(1000) {
				wg.Go(func() {
					if leave, err := c.acquire(addr4(i%uint32(clients)), plainConnMemory, false); err == nil {
						in.Add(1)
						leaves <- leave
					}
				})
			}
			wg.Wait()
			close(leaves)
			if open, _ := c.len(); int(in.Load()) != want || open != want {
				t.Errorf("all %d, each %d, %d clients: %d admitted and %d counted, want %d", all, each, clients,
					in.Load(), open, want)
			}
			for leave := range leaves {
				for range 3 { // repeated and concurrent calls are safe
					wg.Go(leave)
				}
			}
			wg.Wait()
			if open, clients := c.len(); open != 0 || clients != 0 {
				t.Errorf("%d connections and %d clients are counted after all have left", open, clients)
			}
		}
	}
	f(100, 0, 7, 100)
	f(0, 10, 10, 100)
	f(100, 20, 50, 100)
	f(0, 0, 3, 1000)
}

func TestConnectionsReasons(t *testing.T) {
	c := newConnLimiter(connLimits{total: 3, perClient: 2}, nil)
	f := func(address string, want proxy.Reason) func() {
		t.Helper()
		leave, err := c.acquire(netip.MustParseAddr(address), plainConnMemory, false)
		r := wantReason(t, address, err, want)
		if r != nil && (leave != nil || r.RetryAfter < 2*time.Second || r.RetryAfter > 10*time.Second) {
			t.Errorf("%s: refused with retry after %v", address, r.RetryAfter)
		}
		return leave
	}
	f("2001:db8::1", "")
	f("2001:db8::2", "")
	f("2001:db8::3", proxy.TooMany) // the same /64
	last := f("10.0.0.1", "")
	f("10.0.0.2", proxy.Full)
	f("2001:db8::3", proxy.Full)
	last()
	last()
	f("::ffff:10.0.0.2", "")
	f("10.0.0.2", proxy.Full)
}

// A trusted proxy may exceed the per-client connection limit, but not the total one.
func TestExemptAddrsHaveNoClientConnectionLimit(t *testing.T) {
	c := newConnLimiter(connLimits{total: 5, perClient: 1}, newLimitExemptAddrs([]netip.Prefix{
		netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("::ffff:11.0.0.0/104"),
	}, nil))
	f := func(address string, want proxy.Reason) {
		t.Helper()
		_, err := c.acquire(netip.MustParseAddr(address), plainConnMemory, false)
		wantReason(t, address, err, want)
	}
	f("10.0.0.1", "")
	f("10.0.0.1", "")
	f("::ffff:10.0.0.1", "")
	f("11.0.0.1", "")
	f("12.0.0.1", "")
	f("10.0.0.1", proxy.Full)
	if open, clients := c.len(); open != 5 || clients != 1 {
		t.Errorf("%d open of %d clients, want 5 of 1", open, clients)
	}
}

// Acquiring and releasing a connection should take at most 300 ns.
func BenchmarkConnections(b *testing.B) {
	c := newConnLimiter(connLimits{total: 100_000, perClient: 100}, newLimitExemptAddrs([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, nil))
	for i := range uint32(50_000) {
		c.acquire(addr4(i), plainConnMemory, false)
	}
	f := func(address string) {
		a := netip.MustParseAddr(address)
		b.Run(address, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				leave, _ := c.acquire(a, plainConnMemory, false)
				leave()
			}
		})
	}
	f("192.0.2.1")
	f("10.0.0.1")
	f("2001:db8::1")
}
