package service

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"weir/proxy"
	"weir/proxy/host"
)

// By default, Go lets the heap grow to twice its live size between collections, because it assumes that their cost is
// proportional to that size. An edge's heap is mostly media, which has no pointers and costs nothing to mark. The
// headroom is therefore the largest of these, but never more than Go's default.
const (
	minGCHeadroom   = 20 << 20 // bytes
	scannedHeadroom = 2        // times the bytes that a collection scans
	minGCPercent    = 10       // of the live heap
)

// A small heap is the opposite case. Thousands of HTTP requests per second fill it dozens of times a second, and the
// fixed cost of those collections is a tenth of the CPU. A process that allocates minGCHeadroom within gcPaceInterval
// therefore gets that much headroom for the next busyTTL, up to maxGCPercent.
const (
	busyTTL      = 10 * time.Second
	maxGCPercent = 500
)

// Streams whose slabs are reused allocate almost nothing. A process that has stayed below quietAllocation per
// gcPaceInterval for quietDelay gets only the headroom that it fills in quietGCPeriod. It returns the garbage of its
// last burst to the system, unless it would soon need that memory again.
const (
	quietAllocation = 1 << 20 // bytes, or a hundredth of the live heap
	quietDelay      = 2500 * time.Millisecond
	quietGCPeriod   = 20 * time.Second
	quietGCHeadroom = 3 << 20          // the least, in bytes, or a quarter of those that a collection scans
	minReleaseTTL   = 90 * time.Second // the least time in which the process allocates as much again
	releaseInterval = 30 * time.Second // the least, on average, since a release takes two collections
)

// gcPaceInterval is how often PaceGC looks at the heap.
const gcPaceInterval = time.Second

// LimitHeap makes the garbage collector keep the heap below the default level of load shedding, unless the environment
// sets GOMEMLIMIT.
func LimitHeap() {
	if os.Getenv("GOMEMLIMIT") == "" && host.Memory() > 0 {
		debug.SetMemoryLimit(host.Memory() / 5 * 4)
	}
}

// PaceGC adjusts the garbage collector's target percentage and the heap's page size until ctx is done. It does nothing
// if the environment sets GOGC.
func PaceGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	var pacer gcPacer
	pages := newHugePages()
	for current := 100; pacer.sleep(ctx, gcPaceInterval); {
		heap := readHeap()
		percent, canRelease := pacer.next(heap, time.Now())
		if percent != current {
			debug.SetGCPercent(percent) // stops the world
			current = percent
		}
		if canRelease {
			runtime.GC() // a sync.Pool keeps its surplus for one collection
			debug.FreeOSMemory()
		}
		pages.collapse(heap.live)
		pages.collapseCode(heap.allocated)
	}
}

// heapSizes describes the heap, in bytes.
type heapSizes struct {
	live      uint64
	scanned   uint64 // by a collection: heap, stacks and globals
	allocated uint64 // since the start
}

func readHeap() heapSizes {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(s)
	return heapSizes{live: s[0].Value.Uint64(), scanned: s[1].Value.Uint64(), allocated: s[2].Value.Uint64()}
}

// A gcPacer follows the rate of allocation.
type gcPacer struct {
	allocated            uint64 // heapSizes.allocated at lastCall
	burst                uint64 // bytes allocated since the process was last quiet
	steps                uint64 // the quiet headroom, in units of quietGCHeadroom, so that GOGC rarely changes
	lastCall             time.Time
	lastBusy, lastActive time.Time
	releases             [2]time.Time // the newest first; a start and the first clients need one each
	isQuiet              bool
}

// sleep waits for d, and reports false if ctx is done. In a quiet process, a collection ends the wait: it may be the
// start of a burst, which would fill the small headroom dozens of times.
func (p *gcPacer) sleep(ctx context.Context, d time.Duration) bool {
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	if p.isQuiet {
		defer runtime.AddCleanup(new(*byte), func(cancel context.CancelFunc) { cancel() }, cancel).Stop()
	}
	proxy.Sleep(wait, d)
	return ctx.Err() == nil
}

// next returns the GOGC value for the next gcPaceInterval, and whether there is garbage to release.
func (p *gcPacer) next(heap heapSizes, now time.Time) (percent int, canRelease bool) {
	recent := heap.allocated - p.allocated
	if recent >= minGCHeadroom {
		p.lastBusy = now
	}
	if recent >= max(quietAllocation, heap.live/100) {
		p.lastActive, p.burst = now, p.burst+recent
	}
	if now.Sub(p.lastCall) >= gcPaceInterval { // a shorter wait does not show the rate
		p.steps = max(recent*uint64(quietGCPeriod/gcPaceInterval)/quietGCHeadroom, 1)
	}
	p.allocated, p.lastCall, p.isQuiet = heap.allocated, now, now.Sub(p.lastActive) > quietDelay
	percent = min(max(heap.percentOf(max(minGCHeadroom, scannedHeadroom*heap.scanned)), minGCPercent), 100)
	if p.isQuiet {
		headroom := max(p.steps*quietGCHeadroom, heap.scanned/4)
		return min(max(heap.percentOf(headroom), 1), percent), p.endBurst(heap.live, recent, now)
	}
	if now.Sub(p.lastBusy) < busyTTL {
		percent = max(percent, min(heap.percentOf(minGCHeadroom), maxGCPercent))
	}
	return percent, false
}

// endBurst reports whether a quiet process, which has just allocated recent bytes, should release its last burst.
func (p *gcPacer) endBurst(live, recent uint64, now time.Time) bool {
	if now.Sub(p.releases[1]) < 2*releaseInterval {
		return false
	}
	isLarge := p.burst > max(quietGCHeadroom, live/10)
	staysFree := p.steps == 1 || p.burst > recent*uint64(minReleaseTTL/gcPaceInterval)
	p.burst = 0
	if !isLarge || !staysFree {
		return false
	}
	p.releases = [2]time.Time{now, p.releases[0]}
	return true
}

// percentOf returns the GOGC value that leaves the given headroom.
func (h heapSizes) percentOf(headroom uint64) int { return int(100 * headroom / max(h.live, 1)) }
