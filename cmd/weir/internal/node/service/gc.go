package service

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"weir/proxy"
	"weir/proxy/sys/host"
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

// gcPaceInterval is how often PaceGC looks at the heap.
const gcPaceInterval = time.Second

// LimitHeap makes the garbage collector keep the heap below the default level of load shedding, unless the environment
// sets GOMEMLIMIT.
func LimitHeap() {
	if os.Getenv("GOMEMLIMIT") == "" && host.Memory() > 0 {
		debug.SetMemoryLimit(host.Memory() / 5 * 4)
	}
}

// PaceGC adjusts the garbage collector's target percentage to the heap until ctx is done. It does nothing if the
// environment sets GOGC.
func PaceGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	var pacer gcPacer
	for current := 100; proxy.Sleep(ctx, gcPaceInterval); {
		if percent := pacer.next(readHeap(), time.Now()); percent != current {
			debug.SetGCPercent(percent) // stops the world
			current = percent
		}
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
	allocated uint64 // heapSizes.allocated at the last call of next
	lastBusy  time.Time
}

// next returns the GOGC value for the next gcPaceInterval.
func (p *gcPacer) next(heap heapSizes, now time.Time) int {
	if heap.allocated-p.allocated >= minGCHeadroom {
		p.lastBusy = now
	}
	p.allocated = heap.allocated
	headroom := max(minGCHeadroom, scannedHeadroom*heap.scanned)
	percent := min(max(heap.percentOf(headroom), minGCPercent), 100)
	if now.Sub(p.lastBusy) < busyTTL {
		percent = max(percent, min(heap.percentOf(minGCHeadroom), maxGCPercent))
	}
	return percent
}

// percentOf returns the GOGC value that leaves the given headroom.
func (h heapSizes) percentOf(headroom uint64) int { return int(100 * headroom / max(h.live, 1)) }
