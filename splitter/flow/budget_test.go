package flow

import (
	"runtime"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// grow lets a ring keep a group of n packets of about a KiB, published one by one.
func grow(r *ring, n int, now time.Time) {
	r.mark(r.here(), now)
	for range n {
		r.append(0, 1<<10-headerLen)
		r.publish(now)
	}
}

func keeps(r *ring) bool { return r.key.Load() != nil }

// All rings together keep no more than the budget: those that nobody watches give
// way first, then those that keep more than their share.
func TestBudget(t *testing.T) {
	t.Parallel()
	now := time.Now()
	b := &budget{max: 1 << 20}
	ring := func(watched bool) *ring {
		r := newRing()
		r.budget, r.watched = b, func() bool { return watched }
		return r
	}
	idle, small, large := ring(false), ring(true), ring(true)
	grow(idle, 100, now)
	grow(small, 300, now)
	grow(large, 400, now)
	if !keeps(idle) || !keeps(small) || !keeps(large) {
		t.Fatal("a ring keeps nothing, under the budget")
	}
	for range 150 { // 950 of 1024 KiB
		large.append(0, 1<<10-headerLen)
		large.publish(now)
	}
	if !keeps(idle) || !keeps(large) {
		t.Error("who publishes nothing gave way, or who is watched")
	}
	idle.append(0, 10)
	idle.publish(now)
	if keeps(idle) || b.used.Load() > 860<<10 {
		t.Errorf("nobody watches, and it keeps what others need: %d bytes are used", b.used.Load())
	}
	grow(small, 301, now) // a new group instead of the old
	if !keeps(small) || !keeps(large) {
		t.Error("a watched ring gave way under the budget")
	}
	for keeps(large) && b.used.Load() < 2<<20 {
		large.append(0, 1<<10-headerLen)
		large.publish(now)
	}
	if !keeps(small) || keeps(large) || b.used.Load() != int64(301<<10) {
		t.Errorf("small keeps %v, large %v, %d bytes are used", keeps(small), keeps(large), b.used.Load())
	}
	if _, waits := large.start(); !waits {
		t.Error("a viewer begins amid a group that is not kept")
	}
	small.forget()
	if n := b.used.Load(); n != 0 || b.rings.Load() != 0 || b.dropped.Load() != 2 {
		t.Errorf("%d bytes of %d rings are used at the end, %d were dropped", n, b.rings.Load(), b.dropped.Load())
	}
}

// The bound is one of memory: many feeds that nobody watches hold little.
func TestBudgetHolds(t *testing.T) {
	now := time.Now()
	b := &budget{max: 4 << 20}
	rings := make([]*ring, 64)
	for i := range rings {
		rings[i] = newRing()
		rings[i].budget, rings[i].watched = b, func() bool { return false }
	}
	for range 4 {
		for _, r := range rings {
			r.mark(r.here(), now)
		}
		for range 1 << 7 {
			for _, r := range rings { // 64 MiB each round
				r.append(0, 8<<10-headerLen)
				r.publish(now)
			}
			if n := b.used.Load(); n > b.max {
				t.Fatalf("%d bytes are used of %d", n, b.max)
			}
		}
	}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	// Each ring has the slab it writes and may have another that it began.
	if most := uint64(b.max) + 64*3*maxSlab; m.HeapAlloc > most {
		t.Errorf("%d MiB of heap, want %d at most", m.HeapAlloc>>20, most>>20)
	}
	runtime.KeepAlive(rings)
}

// A group of a great many small packets is no place to start either.
func TestStartIsBoundedInPackets(t *testing.T) {
	now := time.Now()
	r := newRing()
	r.mark(r.here(), now)
	for n := range maxGroupLen + 1 {
		if keeps(r) != (n > 0) {
			t.Fatalf("%d packets: kept %v", n, keeps(r))
		}
		r.append(0, 20)
		r.publish(now)
	}
	if keeps(r) {
		t.Errorf("%d packets are kept", maxGroupLen+1)
	}
}

// A flow spends from its pool's budget, and gives back when it ends.
func TestFlowSpends(t *testing.T) {
	p := NewPool(0, MinCacheBytes)
	in := p.New(parseSDP(t, avSDP))
	c := proxytest.NewCamera(in.Packet)
	in.Begin(parseSDP(t, avSDP), time.Now())
	c.SendFrame(true, 8, time.Now())
	if kept, _ := p.CacheStats(); kept < 8000 || p.past.max != MinCacheBytes {
		t.Errorf("%d bytes are kept of %d", kept, p.past.max)
	}
	in.End(time.Now())
	if kept, _ := p.CacheStats(); kept != 0 {
		t.Errorf("%d bytes are kept at the end", kept)
	}
}

// The least bound that there may be lets a viewer who waits start with the largest group
// that a feed keeps.
func TestLeastPast(t *testing.T) {
	c := newCamera(t, avSDP)
	c.ring.budget, c.ring.watched = &budget{max: MinCacheBytes}, func() bool { return true }
	now := time.Now()
	c.source(now)
	r := c.NewReader()
	c.SendFrame(true, maxGroup/1100, now)
	if !r.Ready() {
		t.Error("a viewer who waits does not start")
	}
}

// Besides the newest group a ring keeps one that is complete, and three seconds. That goes first when there is little room.
func TestOlderPast(t *testing.T) {
	t.Parallel()
	f := func(every time.Duration, want int) {
		t.Helper()
		r, now := newRing(), time.Now()
		r.budget = &budget{max: 1 << 20}
		for range 20 {
			grow(r, 10, now)
			now = now.Add(every)
		}
		if r.past.Load() == nil || r.key.Load().count()-r.past.Load().count() != int64(10*want) || r.held != int64(want+1)*10<<10 {
			t.Fatalf("a key frame each %v: %d bytes are kept, want %d groups and the newest", every, r.held, want)
		}
		r.budget.used.Add(r.budget.max * 3 / 4)
		r.append(0, 10)
		r.publish(now)
		if r.past.Load() != nil || !keeps(r) || r.held > 11<<10 {
			t.Errorf("%d bytes are kept when there is little room, want the newest group", r.held)
		}
		grow(r, 10, now)
		if r.forget(); r.past.Load() != nil || r.held != 0 {
			t.Errorf("%d bytes are kept of a source that is gone", r.held)
		}
	}
	f(500*time.Millisecond, 6)
	f(2*time.Second, 2)
	f(7*time.Second, 1)
}
