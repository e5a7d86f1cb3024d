package flow

import (
	"runtime"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// cacheGOP adds a GOP of n packets of 1 KiB to a ring, publishing each.
func cacheGOP(r *packetRing, n int, now time.Time) {
	r.markKeyframe(r.writePosition(), now)
	for range n {
		r.append(0, 1<<10-headerLen)
		r.publish(now)
	}
}

func hasGOP(r *packetRing) bool { return r.key.Load() != nil }

// When the budget runs low, rings without viewers drop their GOP cache first, then rings that hold more than an even
// share.
func TestBudgetEvictionOrder(t *testing.T) {
	t.Parallel()
	now := time.Now()
	b := &gopCacheBudget{max: 1 << 20}
	ring := func(watched bool) *packetRing {
		r := newRing()
		r.budget, r.hasReceivers = b, func() bool { return watched }
		return r
	}
	idle, small, large := ring(false), ring(true), ring(true)
	cacheGOP(idle, 100, now)
	cacheGOP(small, 300, now)
	cacheGOP(large, 400, now)
	if !hasGOP(idle) || !hasGOP(small) || !hasGOP(large) {
		t.Fatal("a ring dropped its cache within the budget")
	}
	for range 150 { // 950 of 1024 KiB
		large.append(0, 1<<10-headerLen)
		large.publish(now)
	}
	if !hasGOP(idle) || !hasGOP(large) {
		t.Error("an idle ring or a ring with viewers dropped its cache")
	}
	idle.append(0, 10)
	idle.publish(now)
	if hasGOP(idle) || b.used.Load() > 860<<10 {
		t.Errorf("a ring without viewers kept its cache: %d bytes are used", b.used.Load())
	}
	cacheGOP(small, 301, now) // a new GOP replaces the old one
	if !hasGOP(small) || !hasGOP(large) {
		t.Error("a watched ring gave way under the budget")
	}
	for hasGOP(large) && b.used.Load() < 2<<20 {
		large.append(0, 1<<10-headerLen)
		large.publish(now)
	}
	if !hasGOP(small) || hasGOP(large) || b.used.Load() != int64(301<<10) {
		t.Errorf("small has a GOP: %v, large: %v; %d bytes are used", hasGOP(small), hasGOP(large), b.used.Load())
	}
	if _, waiting := large.start(); !waiting {
		t.Error("a viewer starts within a GOP that is not cached")
	}
	small.dropCache()
	if n := b.used.Load(); n != 0 || b.rings.Load() != 0 || b.dropped.Load() != 2 {
		t.Errorf("%d bytes of %d rings are used at the end, %d were dropped", n, b.rings.Load(), b.dropped.Load())
	}
}

// The budget bounds the real heap of many streams without viewers.
func TestBudgetBoundsHeap(t *testing.T) {
	now := time.Now()
	b := &gopCacheBudget{max: 4 << 20}
	rings := make([]*packetRing, 64)
	for i := range rings {
		rings[i] = newRing()
		rings[i].budget, rings[i].hasReceivers = b, func() bool { return false }
	}
	for range 4 {
		for _, r := range rings {
			r.markKeyframe(r.writePosition(), now)
		}
		for range 1 << 7 {
			for _, r := range rings { // 64 MiB per round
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
	// Besides the budget, each ring holds the slab being written and possibly one more.
	if most := uint64(b.max) + 64*3*maxSlab; m.HeapAlloc > most {
		t.Errorf("%d MiB of heap, want %d at most", m.HeapAlloc>>20, most>>20)
	}
	runtime.KeepAlive(rings)
}

// A GOP with too many small packets is not cached.
func TestGOPCacheIsBoundedInPackets(t *testing.T) {
	now := time.Now()
	r := newRing()
	r.markKeyframe(r.writePosition(), now)
	for n := range maxGOPPackets + 1 {
		if hasGOP(r) != (n > 0) {
			t.Fatalf("%d packets: kept %v", n, hasGOP(r))
		}
		r.append(0, 20)
		r.publish(now)
	}
	if hasGOP(r) {
		t.Errorf("%d packets are kept", maxGOPPackets+1)
	}
}

// A flow reserves memory from its pool's budget, and releases it when it ends.
func TestFlowReservesAndReleasesBudget(t *testing.T) {
	p := NewFanoutPool(0, MinCacheBytes)
	in := p.New(parseSDP(t, avSDP))
	c := proxytest.NewCamera(in.Packet)
	in.Begin(parseSDP(t, avSDP), time.Now())
	c.SendFrame(true, 8, time.Now())
	if kept, _ := p.CacheStats(); kept < 8000 || p.budget.max != MinCacheBytes {
		t.Errorf("%d bytes are kept of %d", kept, p.budget.max)
	}
	in.End(time.Now())
	if kept, _ := p.CacheStats(); kept != 0 {
		t.Errorf("%d bytes are kept at the end", kept)
	}
}

// With the smallest allowed budget, a viewer can still start at a GOP of the largest size.
func TestMinCacheBytesFitsLargestGOP(t *testing.T) {
	c := newCamera(t, avSDP)
	c.ring.budget, c.ring.hasReceivers = &gopCacheBudget{max: MinCacheBytes}, func() bool { return true }
	now := time.Now()
	c.newEpoch(now)
	r := c.NewReader()
	c.SendFrame(true, maxGOPBytes/1100, now)
	if !r.Ready() {
		t.Error("a waiting viewer did not start")
	}
}

// Before the newest GOP, a ring keeps at least one whole GOP and three seconds. This history is dropped first when the
// budget is low.
func TestHistoryRetention(t *testing.T) {
	t.Parallel()
	f := func(every time.Duration, want int) {
		t.Helper()
		r, now := newRing(), time.Now()
		r.budget = &gopCacheBudget{max: 1 << 20}
		for range 20 {
			cacheGOP(r, 10, now)
			now = now.Add(every)
		}
		if r.historyStart.Load() == nil || r.key.Load().count()-r.historyStart.Load().count() != int64(10*want) ||
			r.reserved != int64(want+1)*10<<10 {
			t.Fatalf("a keyframe every %v: %d bytes are kept, want %d GOPs and the newest", every, r.reserved, want)
		}
		r.budget.used.Add(r.budget.max * 3 / 4)
		r.append(0, 10)
		r.publish(now)
		if r.historyStart.Load() != nil || !hasGOP(r) || r.reserved > 11<<10 {
			t.Errorf("%d bytes are kept on a low budget, want only the newest GOP", r.reserved)
		}
		cacheGOP(r, 10, now)
		if r.dropCache(); r.historyStart.Load() != nil || r.reserved != 0 {
			t.Errorf("%d bytes are kept after the source is lost", r.reserved)
		}
	}
	f(500*time.Millisecond, 10)
	f(2*time.Second, 2)
	f(7*time.Second, 1)
}

// Above an eighth of the budget, the history is cut to one HLS segment. It grows again when memory is free.
func TestHistoryIsShortWhenCrowded(t *testing.T) {
	gops := map[time.Duration][2]int64{time.Second: {2, 5}, 2 * time.Second: {1, 2}, 7 * time.Second: {1, 1}}
	for every, want := range gops {
		r, now := newRing(), time.Now()
		r.budget = &gopCacheBudget{max: 1 << 20}
		for i, others := range []int64{r.budget.max / 8, -r.budget.max / 8} {
			r.budget.used.Add(others)
			for range 10 {
				cacheGOP(r, 10, now)
				now = now.Add(every)
			}
			got := (r.key.Load().count() - r.historyStart.Load().count()) / 10
			if isCrowded := i == 0; got != want[i] || r.isHistoryShort.Load() != isCrowded {
				t.Errorf("a keyframe every %v, crowded %t: %d GOPs are kept, want %d", every, isCrowded, got, want[i])
			}
		}
	}
}

// Many streams without viewers keep one GOP less. Their playlists start with one segment, at which some players stall,
// only where full histories would cause that too. A few streams, short GOPs and streams with viewers lose nothing.
func TestHistoryOfIdleStreams(t *testing.T) {
	const roomy, tight = 64 << 20, 7 << 20
	for _, c := range []struct {
		streams   int
		gop       time.Duration
		hasViewer bool
		budget    int64
		want      int // GOPs
	}{
		{maxIdleHistories, 2 * time.Second, false, roomy, 2},
		{maxIdleHistories + 1, 2 * time.Second, false, roomy, 1},
		{maxIdleHistories + 1, 2 * time.Second, false, tight, 0},
		{maxIdleHistories + 1, time.Second, false, roomy, 5},
		{maxIdleHistories + 2, 2 * time.Second, true, tight, 2},
	} {
		budget, now := &gopCacheBudget{max: c.budget}, time.Now()
		var rings []*packetRing
		for i := range c.streams {
			r := newRing()
			r.budget, r.hasReceivers = budget, func() bool { return i == 0 && c.hasViewer }
			rings = append(rings, r)
		}
		for range 8 {
			now = now.Add(c.gop)
			for _, r := range rings {
				cacheGOP(r, 10, now)
			}
			if n := len(rings[0].history); n > c.want {
				t.Errorf("%+v: %d GOPs are kept while the streams start", c, n)
			}
		}
		if r := rings[0]; len(r.history) != c.want || r.isHistoryShort.Load() != (c.want == 0) {
			t.Errorf("%+v: %d GOPs are kept, short %t", c, len(r.history), r.isHistoryShort.Load())
		}
		for _, r := range rings {
			r.dropCache()
		}
		idle := &budget.idle
		if left := (idleShare{idle.rings.Load(), idle.gops.Load(), idle.bytes.Load()}); left != (idleShare{}) {
			t.Errorf("%+v: %+v still counts as idle", c, left)
		}
	}
}

// When memory is free again, a new HLS viewer must not wait for the history that has been dropped.
func TestHistoryIsShortUntilItHasGrown(t *testing.T) {
	r, now := newRing(), time.Now()
	r.budget = &gopCacheBudget{max: 1 << 20}
	keyframe := func() (isShort bool) {
		cacheGOP(r, 10, now)
		r.append(0, 10)
		r.publish(now.Add(1900 * time.Millisecond))
		now = now.Add(2 * time.Second)
		return r.isHistoryShort.Load()
	}
	r.budget.used.Add(r.budget.max / 8)
	keyframe()
	keyframe()
	r.budget.used.Add(-r.budget.max / 8)
	if one, two := keyframe(), keyframe(); !one || two {
		t.Errorf("the history is short with one GOP: %t, and with two: %t", one, two)
	}
}

// At 40 Mbit/s, the history keeps the GOPs that fit.
func TestLargeHistoryIsTrimmed(t *testing.T) {
	r, now := newRing(), time.Now()
	for i := range 6 {
		cacheGOP(r, 5000, now.Add(time.Duration(i)*time.Second))
		if len(r.history) != min(i, 2) || r.isHistoryShort.Load() != (i > 2) {
			t.Errorf("%d of %d earlier GOPs are kept, short %t", len(r.history), i, r.isHistoryShort.Load())
		}
	}
}

// A short history goes once a new HLS viewer would wait for the open segment anyway, unless it is long enough alone.
func TestShortHistoryEndsBeforeTheNextKeyframe(t *testing.T) {
	lasts := map[time.Duration]bool{time.Second: true, 2 * time.Second: false, 4 * time.Second: true}
	for gop, wantAtEnd := range lasts {
		r, now := newRing(), time.Now()
		r.budget = &gopCacheBudget{max: 1 << 20}
		r.budget.used.Add(r.budget.max / 8)
		for range 5 {
			now = now.Add(gop)
			cacheGOP(r, 10, now)
		}
		hasHistory := func(age time.Duration) bool {
			r.hasMoved = false // as after a recycling
			r.append(0, 100)
			r.publish(now.Add(age))
			return r.historyStart.Load() != nil
		}
		early, late := hasHistory(gop-700*time.Millisecond), hasHistory(gop-time.Millisecond)
		if !early || late != wantAtEnd {
			t.Errorf("GOPs of %v: history %t in the middle, and %t at the end", gop, early, late)
		}
	}
}
