package origin

import (
	"context"
	"net/netip"
	"slices"

	"go.uber.org/zap"

	"weir/passthrough/internal/catalog"
	"weir/proxy/login"
)

// A monitor runs a goroutine for each entry of the table, which resolves its hostname (resolve.go) and has its origins
// probed (probe.go).
type monitor struct {
	opts     *Options
	table    *originTable
	recorder *healthRecorder
	dialer   *dialer
	logins   *login.Backoff
	log      *zap.Logger
	lookup   func(ctx context.Context, host string) ([]netip.Addr, error) // tests replace it to inject faults

	running map[*catalog.Entry]*goroutineHandle // used only by Balancer.Run
}

// syncMonitors starts the goroutines of new entries and stops those of removed ones.
func (m *monitor) syncMonitors(ctx context.Context) {
	m.table.mu.Lock()
	configs := slices.Clone(m.table.configs)
	m.table.mu.Unlock()
	current := make(map[*catalog.Entry]bool, len(configs))
	for _, s := range configs {
		current[s] = true
	}
	m.stopExcept(current)
	for _, s := range configs {
		if m.running[s] != nil || s.IsListed() {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		w := &goroutineHandle{stop, make(chan struct{})}
		m.running[s] = w
		go func() {
			defer close(w.done)
			m.watch(ctx, s)
		}()
	}
}

// stopExcept stops the goroutines of the entries that are not kept, and waits for them.
func (m *monitor) stopExcept(kept map[*catalog.Entry]bool) {
	for s, w := range m.running {
		if !kept[s] {
			w.stop()
			<-w.done
			delete(m.running, s)
		}
	}
}
