package purge

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// Every other node applies a purge exactly once, within two seconds.
func TestPurgesReachOtherNodes(t *testing.T) {
	c := newFakeCluster("a", "b", "c")
	one, two := Order{URL: "/live/a.m3u8"}, Order{Tag: "title", Soft: true}
	c.nodes["a"].broadcaster.Send(one)
	c.advance(2 * time.Second)
	c.nodes["b"].broadcaster.Send(two)
	c.advance(5 * time.Minute)
	c.nodes["a"].check(t, two)
	c.nodes["b"].check(t, one)
	c.nodes["c"].check(t, one, two)
}

// A node that returns within 90 s applies the purges that it missed, and publishes its own.
func TestOfflineNodeCatchesUp(t *testing.T) {
	c := newFakeCluster("a", "b", "c")
	c.nodes["a"].broadcaster.Send(Order{URL: "/before"})
	c.advance(3 * time.Second)
	c.nodes["c"].offline = true
	own := Order{Prefix: "/own/"}
	c.nodes["c"].broadcaster.Send(own)
	want := []Order{}
	for i := range 100 { // about a dozen per topic
		p := Order{URL: fmt.Sprintf("/vod/%d.ts", i)}
		want = append(want, p)
		c.nodes["a"].broadcaster.Send(p)
		if i%3 == 0 {
			c.advance(time.Second)
		}
	}
	c.advance(40 * time.Second)
	c.nodes["c"].check(t, Order{URL: "/before"})
	c.nodes["c"].offline = false
	c.gossip()
	c.advance(time.Second)
	got := c.nodes["c"].store[1:]
	slices.SortFunc(got, byText)
	slices.SortFunc(want, byText)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the offline node received %v, want %v", got, want)
	}
	if !slices.Contains(c.nodes["a"].store, own) || !slices.Contains(c.nodes["b"].store, own) {
		t.Errorf("the offline node's purge is missing: others received %v and %v", c.nodes["a"].store,
			c.nodes["b"].store)
	}
}

func byText(a, b Order) int {
	_, s := a.wireForm()
	_, u := b.wireForm()
	return strings.Compare(s, u)
}

// A restarted node receives the unexpired purges. Its new purges are applied although their numbers restart at 1.
func TestPurgeAfterRestart(t *testing.T) {
	c := newFakeCluster("a", "b")
	c.nodes["a"].broadcaster.Send(Order{URL: "/1"})
	c.advance(10 * time.Second)
	b := c.start("b")
	c.advance(time.Second)
	b.check(t, Order{URL: "/1"})
	a := c.start("a")
	a.broadcaster.Send(Order{URL: "/2"})
	c.advance(2 * time.Second)
	b.check(t, Order{URL: "/1"}, Order{URL: "/2"})
}

// isCovered reports whether any purge in by covers p.
func isCovered(p Order, by []Order) bool {
	return slices.ContainsFunc(by, func(q Order) bool { return q.covers(&p) })
}

// The capacities that the Broadcaster documentation states are reached without widening.
func TestMessageCapacity(t *testing.T) {
	f := func(n int, of func(i int) Order) {
		t.Helper()
		c := newFakeCluster("a", "b")
		for i := range n {
			c.nodes["a"].broadcaster.Send(of(i))
		}
		c.advance(2 * time.Second)
		if got := c.nodes["b"].store; len(got) != n {
			t.Errorf("%d purges like %+v became %d", n, of(7), len(got))
		}
	}
	f(300, func(i int) Order { return Order{URL: fmt.Sprintf("/vod/%x/master.m3u8", uint32(i)*2654435761)} })
	f(600, func(i int) Order { return Order{URL: fmt.Sprintf("/vod/title-0007/720p/segment-%05d.ts", i)} })
	f(350, func(i int) Order { return Order{Tag: fmt.Sprintf("%016x", uint64(i)*11400714819323198485)} })
}

func TestPendingPurgesAreBounded(t *testing.T) {
	s := NewBroadcaster(nil, nil)
	for i := range maxPending + 100 {
		s.Send(Order{URL: fmt.Sprintf("/vod/%d.ts", i)})
	}
	if len(s.pending) != maxPending {
		t.Errorf("%d purges are pending, want %d", len(s.pending), maxPending)
	}
	for i := maxPending - 1; i < maxPending+100; i++ {
		if p := (Order{URL: fmt.Sprintf("/vod/%d.ts", i)}); !isCovered(p, s.pending[maxPending-1:]) {
			t.Errorf("%+v was lost", p)
		}
	}
}
