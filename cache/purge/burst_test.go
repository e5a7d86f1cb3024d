//go:build e2e

package purge

import (
	"fmt"
	"testing"
	"time"
)

// A burst of purges that exceeds the message size is widened, and no purge is lost.
func TestPurgeBurst(t *testing.T) {
	f := func(what string, of func(i int) Order, everything bool) {
		t.Helper()
		c := newFakeCluster("a", "b", "c")
		c.nodes["c"].offline = true
		var all []Order
		for i := range 2000 {
			all = append(all, of(i))
			c.nodes["a"].broadcaster.Send(of(i))
			if i%66 == 65 {
				c.advance(time.Second)
			}
		}
		c.advance(time.Second)
		c.nodes["c"].offline = false
		c.gossip()
		c.advance(2 * time.Second)
		for _, n := range []*fakeNode{c.nodes["b"], c.nodes["c"]} {
			for _, p := range all {
				if !isCovered(p, n.store) {
					t.Fatalf("%s: %s did not receive %+v", what, n.name, p)
				}
			}
			if got := isCovered(Order{Prefix: "/", Soft: true}, n.store); got != everything {
				t.Errorf("%s: %s purged everything: %v, want %v", what, n.name, got, everything)
			}
		}
	}
	f("segments", func(i int) Order { return Order{URL: fmt.Sprintf("/vod/title-%d/seg-%05d.ts", i/500, i)} }, false)
	f("hard and soft", func(i int) Order { return Order{URL: fmt.Sprintf("/vod/%05d.ts", i), Soft: i%2 == 0} }, false)
	f("queries", func(i int) Order { return Order{URL: fmt.Sprintf("/vod/a.ts?track=%d", i)} }, false)
	f("tags", func(i int) Order { return Order{Tag: fmt.Sprintf("production-title-%d", i)} }, true)
}
