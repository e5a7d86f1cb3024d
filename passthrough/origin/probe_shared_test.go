package origin

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A testDirectory is one edge's view of a cluster with a single key, in which edge b owns all paths.
type testDirectory struct {
	proxy.Directory
	name      string
	announced *sync.Map // a set of *proxy.Holder
}

func (d testDirectory) Self() string { return d.name }

func (d testDirectory) OwnerOf(string) string {
	if d.name == "b" {
		return ""
	}
	return "b"
}

func (d testDirectory) Announce(_ string, rank uint64) func() {
	h := &proxy.Holder{Edge: d.name, Rank: rank}
	d.announced.Store(h, true)
	return func() { d.announced.Delete(h) }
}

func (d testDirectory) Holders(string) (all []proxy.Holder) {
	for key := range d.announced.Range {
		if h := *key.(*proxy.Holder); h.Edge != d.name {
			all = append(all, h)
		}
	}
	if len(all) > 1 && all[1].Precedes(all[0]) {
		slices.Reverse(all)
	}
	return all
}

func TestOneEdgeChecksASource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const addr = "192.0.2.7:554"
		var announced sync.Map
		var isPulled atomic.Bool
		network, edges, stop := newFakeNetwork(), map[string]*Balancer{}, map[string]func(){}
		for _, name := range []string{"a", "b", "c"} {
			b := balancer(t, "-source", "/cam=rtsp://"+addr+"/s#probe=tcp")
			b.Dial = network.dial
			b.ShareChecks(testDirectory{name: name, announced: &announced},
				func(context.Context, string) bool { return isPulled.Load() })
			edges[name], stop[name] = b, proxytest.Background(t, b.Run)
		}
		want := func(when, state string, checkers int) {
			t.Helper()
			time.Sleep(time.Minute)
			for name, b := range edges {
				before := status(b)[0].Probes
				time.Sleep(10 * time.Second)
				s := status(b)[0]
				if s.Probes > before {
					checkers--
				}
				if s.State != state {
					t.Errorf("%s: the source is %s at %s", when, s.State, name)
				}
			}
			if checkers != 0 {
				t.Errorf("%s: %d edges too many check the source", when, -checkers)
			}
		}
		want("idle", "up", 1)
		wantGaps(t, "idle", network.gaps(addr), 5*time.Second)
		network.kill(addr, true)
		want("dead", "down", 1)
		network.kill(addr, false)
		stop["b"]()
		delete(edges, "b")
		want("the owner lacks it", "up", 1)
		isPulled.Store(true)
		want("pulled elsewhere", "up", 0)
	})
}
