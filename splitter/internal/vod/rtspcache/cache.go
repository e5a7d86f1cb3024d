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

// A Room is the memory that all tapes share, and the life of their sessions.
type Cache struct {
	Size   proxy.Bytes   // of all pieces together; the newest one always finds a place
	Window time.Duration // how long a piece stays after a viewer has had it
	Log    *zap.Logger

	starts chan *session // to Run, whose context sessions live in
	closed chan struct{}

	mu         sync.Mutex
	used       int64
	recordings map[*Recording]struct{} // that have something in memory
	lastFull   time.Time               // when there was no room last but for what viewers need at once
}

// NewRoom returns a room that is yet to run.
func New(size proxy.Bytes, window time.Duration, log *zap.Logger) *Cache {
	return &Cache{Size: size, Window: window, Log: log, starts: make(chan *session), closed: make(chan struct{}), recordings: map[*Recording]struct{}{}}
}

// Run plays what viewers ask for until ctx is done.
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

// begin starts a session, nil for none.
func (c *Cache) startSession(s *session) {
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
	fullBackoff   = 5 * time.Second // so long a full room takes nobody who needs more of it
)

// tidy sweeps tapes that nobody plays: others do so by themselves.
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

// Used is how much memory pieces take, in bytes.
func (c *Cache) Used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// put has a piece take a place, and makes room for it. The lock is held, as for all that follows.
func (r *Recording) put(n int, e *cacheEntry) {
	r.drop(n)
	r.entries[n] = e
	if r.count++; r.count == 1 {
		r.cache.recordings[r] = struct{}{}
		r.cache.used += r.tableSize()
	}
	if r.cache.used += e.memorySize(); r.cache.used > int64(r.cache.Size) && time.Since(r.cache.lastFull) >= playout.RecordingSegmentDuration {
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

// sweep forgets what was not needed for a while, and viewers who have left.
func (r *Recording) sweep(now time.Time) {
	r.swept = now
	maps.DeleteFunc(r.readers, func(v *Reader, _ struct{}) bool { return v.isIdle(now) })
	r.each(func(n, ahead int, c *cacheEntry) {
		if ahead == noReader && n >= pinnedSegments && now.Sub(c.used) > r.cache.Window {
			r.drop(n)
		}
	})
}

// left reports whether a viewer has left, or pauses.
func (r *Reader) isIdle(now time.Time) bool {
	return !r.isWaiting && now.Sub(r.lastActive) > idleTimeout
}

// nobody is how far a piece is ahead of the next viewer if there is none behind it.
const noReader = math.MaxInt

// each visits what is in memory, and says how far ahead of the next viewer it is.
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

// places are where viewers are, in order.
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

// evict makes room: first goes what no viewer comes to, the oldest first, and then what takes them the longest to come to. It
// spares one piece, and what viewers need at once: nobody is to stand still because others have come. An eighth more than
// needed goes, so that it is not looked for each time. Where there was no room, that is not looked for again before viewers
// have had a piece.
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
