package relay

import (
	"crypto/tls"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/wire"
)

// follows takes packets until the connection ends.
func (f *continuityChecker) readAll(p *player) {
	for {
		m, err := p.In.Next()
		if err != nil {
			return
		}
		if m, ok := m.(*wire.Frame); ok && m.Channel == 0 {
			f.packet(m.Payload)
		}
	}
}

// TestFailoverHerd: origins die at once under many sessions. All go on, and the one that is
// left is asked by a few at a time from each that died; so it is behind TLS, where shaking
// hands is what costs it most.
func TestFailoverLimitsConcurrency(t *testing.T) {
	const each, gap = 2 * maxMigrations, 200 * time.Millisecond
	f := func(what string, die int, cfg *tls.Config) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(gap, []string{"one", "two", "three"}[3-die-1:]...)
			for _, a := range st.origins {
				a.tls = cfg
				a.edit = func(*wire.Request, *wire.Response) { time.Sleep(10 * time.Millisecond) }
			}
			last := st.origins[die]
			withMemEdge(t, st, func(h *memEdge) {
				var all []*continuityChecker
				var watch sync.WaitGroup
				for n := range each * (die + 1) {
					st.first.Store(int32(n % (die + 1)))
					p, f := h.dial(fmt.Sprintf("/cam%d", n)).Watch(), &continuityChecker{t: t, what: what}
					all = append(all, f)
					watch.Go(func() { f.readAll(p) })
				}
				time.Sleep(5 * time.Second)
				last.mu.Lock()
				last.load = setupLoad{}
				last.mu.Unlock()
				for _, a := range st.origins[:die] {
					a.setState(dead)
				}
				time.Sleep(migrationTimeout)
				for _, s := range h.relay.Status().(Status).Sessions {
					if s.Origin != last.name {
						t.Errorf("%s: a session is at %s", what, s.Origin)
					}
				}
				last.mu.Lock()
				if c := last.load; c.maxDescribing != maxMigrations || c.maxConnecting != die*maxMigrations {
					t.Errorf("%s: %d were coming and %d asking at once, want %d and %d", what, c.maxConnecting, c.maxDescribing, die*maxMigrations, maxMigrations)
				}
				last.mu.Unlock()
				if n := h.gate.Count(); n.Admits != len(all) || n.Closes != 0 {
					t.Errorf("%s: %d places were taken and %d given back, want %d and none", what, n.Admits, n.Closes, len(all))
				}
				end, longest := time.Now(), time.Duration(0)
				for _, c := range h.conns {
					c.Close()
				}
				watch.Wait()
				for _, f := range all {
					if longest = max(longest, f.gap); f.lost > 0 || end.Sub(f.at) > gap {
						t.Errorf("%s: %d numbers are missing, the last packet came %v before the end", what, f.lost, end.Sub(f.at))
					}
				}
				t.Logf("%s: at most %v without packets", what, longest)
			})
		})
	}
	f("one of two", 1, nil)
	f("two of three behind TLS", 2, &tls.Config{Certificates: []tls.Certificate{proxytest.Certificate(t)}})
}
