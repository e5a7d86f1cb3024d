package rtspcache

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/vod/playout"
)

// A Cache holds the segments of all recordings in bounded memory, and runs their sessions.
type Cache struct {
	Size   proxy.Bytes   // bounds all segments; the newest one is always stored
	Window time.Duration // how long a segment stays after its last read
	Log    *zap.Logger

	starts chan *originSession // to Run, whose context the sessions use
	closed chan struct{}

	mu         sync.Mutex
	used       int64
	recordings map[*Recording]struct{} // those with cached segments
	lastFull   time.Time               // when eviction last found only segments needed at once
}

// New returns a cache. Sessions start only while Run is running.
func New(size proxy.Bytes, window time.Duration, log *zap.Logger) *Cache {
	return &Cache{
		Size: size, Window: window, Log: log, starts: make(chan *originSession), closed: make(chan struct{}),
		recordings: map[*Recording]struct{}{},
	}
}

// Run runs sessions and expires segments until ctx is done.
func (c *Cache) Run(ctx context.Context) {
	var playing sync.WaitGroup
	defer playing.Wait()
	defer close(c.closed)
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for {
		select {
		case p := <-c.starts:
			playing.Go(func() { p.run(ctx) })
		case now := <-ticker.C:
			c.sweepAll(now)
		case <-ctx.Done():
			return
		}
	}
}

// startSession hands an origin session to Cache.Run, which runs it. It does nothing if s is nil.
func (c *Cache) startSession(s *originSession) {
	if s == nil {
		return
	}
	select {
	case c.starts <- s:
	case <-c.closed:
		s.finish(&proxy.Refusal{Reason: proxy.Draining})
	}
}

const (
	sweepInterval = 10 * time.Second
	fullBackoff   = 5 * time.Second // how long a full cache refuses seeks that need a new session
)

// sweepAll removes idle readers and expired segments from every recording. A recording with an open origin session also
// does this by itself.
func (c *Cache) sweepAll(now time.Time) {
	c.mu.Lock()
	all := slices.Collect(maps.Keys(c.recordings))
	c.mu.Unlock()
	for _, t := range all {
		func() {
			defer proxy.Recover(c.Log, proxy.ScopeVOD, nil)
			c.mu.Lock()
			defer c.mu.Unlock()
			t.sweep(now)
		}()
	}
}

// Used returns the memory that the cached segments use, in bytes.
func (c *Cache) Used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// put stores segment n, and evicts others if the cache is full. Cache.mu must be held, as for all functions below.
func (r *Recording) put(n int, e *cacheEntry) {
	r.drop(n)
	r.entries[n] = e
	if r.count++; r.count == 1 {
		r.cache.recordings[r] = struct{}{}
		r.cache.used += r.tableSize()
	}
	if r.cache.used += e.memorySize(); r.cache.used > int64(r.cache.Size) &&
		time.Since(r.cache.lastFull) >= playout.RecordingSegmentDuration {
		r.cache.evict(e)
	}
}

func (r *Recording) drop(n int) {
	c := r.entries[n]
	if c == nil {
		return
	}
	r.entries[n] = nil
	r.cache.used -= c.memorySize()
	if r.count--; r.count == 0 {
		delete(r.cache.recordings, r)
		r.cache.used -= r.tableSize()
	}
}

// sweep removes the recording's idle readers, and the expired segments that all remaining readers have already passed.
func (r *Recording) sweep(now time.Time) {
	r.swept = now
	maps.DeleteFunc(r.readers, func(v *Reader, _ struct{}) bool { return v.isIdle(now) })
	r.each(func(n, ahead int, c *cacheEntry) {
		if ahead == noReader && n >= pinnedSegments && now.Sub(c.used) > r.cache.Window {
			r.drop(n)
		}
	})
}

// isIdle reports whether a reader has left or paused.
func (r *Reader) isIdle(now time.Time) bool {
	return !r.isWaiting && now.Sub(r.lastActive) > idleTimeout
}

// noReader stands in for a segment's distance from the nearest reader when all readers have already passed that
// segment.
const noReader = math.MaxInt

// each calls do for every cached segment. ahead is the number of segments by which it is ahead of the nearest reader,
// or noReader if all readers have passed it.
func (r *Recording) each(do func(n, ahead int, c *cacheEntry)) {
	positions := r.readerPositions()
	readerAt := -1
	for n, left := 0, r.count; left > 0; n++ {
		for len(positions) > 0 && positions[0] <= n {
			readerAt, positions = positions[0], positions[1:]
		}
		c := r.entries[n]
		if c == nil {
			continue
		}
		left--
		if readerAt < 0 {
			do(n, noReader, c)
		} else {
			do(n, n-readerAt, c)
		}
	}
}

// readerPositions returns the segment numbers of the active readers, sorted.
func (r *Recording) readerPositions() []int {
	now := time.Now()
	all := make([]int, 0, len(r.readers))
	for v := range r.readers {
		if !v.isIdle(now) {
			all = append(all, v.segment)
		}
	}
	slices.Sort(all)
	return all
}

// evict frees memory. It first drops the segments that no reader is heading for, oldest first, and then those furthest
// ahead of a reader. It spares keep and the segments that readers need at once, so that new viewers never stall
// existing ones. It frees an eighth of the cache, so that it runs rarely. If it cannot, put waits for one segment
// duration before it tries again.
func (c *Cache) evict(keep *cacheEntry) {
	type offset struct {
		t        *Recording
		n, ahead int
		*cacheEntry
	}
	var all []offset
	for t := range c.recordings {
		t.each(func(n, ahead int, entry *cacheEntry) {
			if entry != keep {
				all = append(all, offset{t, n, ahead, entry})
			}
		})
	}
	slices.SortFunc(all, func(a, b offset) int { return cmp.Or(cmp.Compare(b.ahead, a.ahead), a.used.Compare(b.used)) })
	for _, x := range all {
		if c.used <= int64(c.Size)/8*7 {
			break
		}
		if x.ahead <= nearbySegments {
			c.lastFull = time.Now()
			break
		}
		x.t.drop(x.n)
	}
}
