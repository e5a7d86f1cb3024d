package origin

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"weir/passthrough/internal/catalog"
	"weir/proxy"
	"weir/proxy/policy/login"
)

// A monitor resolves the hostnames of entries (resolve.go), and probes their origins (probe.go).
type monitor struct {
	opts     *Options
	table    *originTable
	recorder *healthRecorder
	dialer   *dialer
	logins   *login.Backoff
	log      *zap.Logger
	lookup   func(ctx context.Context, host string) ([]netip.Addr, error) // tests replace it to inject faults

	// See Balancer.ShareChecks.
	directory  proxy.Directory
	isPulled   func(ctx context.Context, path string) bool
	hasYielded atomic.Bool
}

// takeChanges returns and resets t.changes.
func (t *originTable) takeChanges() map[*catalog.Entry]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	changes := t.changes
	t.changes = map[*catalog.Entry]bool{}
	return changes
}

// A goroutineSet has one goroutine for each key. The value stops it, and waits for it to return.
type goroutineSet[K comparable] map[K]func()

// update starts and stops goroutines, so that run is running for exactly the given keys.
func (g goroutineSet[K]) update(ctx context.Context, keys []K, run func(context.Context, K)) {
	changes := map[K]bool{}
	for key := range g {
		changes[key] = false
	}
	for _, key := range keys {
		changes[key] = true
	}
	g.apply(ctx, changes, run)
}

// apply starts the goroutines of the keys that are true in changes, and stops those that are false. It first waits for
// the stopped ones, so that a renamed origin is never probed twice concurrently.
func (g goroutineSet[K]) apply(ctx context.Context, changes map[K]bool, run func(context.Context, K)) {
	for key, isWanted := range changes {
		if stop := g[key]; stop != nil && !isWanted {
			stop()
			delete(g, key)
		}
	}
	for key, isWanted := range changes {
		if isWanted && g[key] == nil {
			ctx, cancel := context.WithCancel(ctx)
			var wg sync.WaitGroup
			wg.Go(func() { run(ctx, key) })
			g[key] = func() { cancel(); wg.Wait() }
		}
	}
}
