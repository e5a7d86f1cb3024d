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

	start  chan *pull // to Run, whose context sessions live in
	closed chan struct{}

	mu    sync.Mutex
	used  int64
	tapes map[*Recording]struct{} // that have something in memory
	full  time.Time               // when there was no room last but for what viewers need at once
}

// NewRoom returns a room that is yet to run.
func New(size proxy.Bytes, window time.Duration, log *zap.Logger) *Cache {
	return &Cache{Size: size, Window: window, Log: log, start: make(chan *pull), closed: make(chan struct{}), tapes: map[*Recording]struct{}{}}
}

// Run plays what viewers ask for until ctx is done.
func (r *Cache) Run(ctx context.Context) {
	var playing sync.WaitGroup
	defer playing.Wait()
	defer close(r.closed)
	tidy := time.NewTicker(tidyEvery)
	defer tidy.Stop()
	for {
		select {
		case p := <-r.start:
			playing.Go(func() { p.run(ctx) })
		case now := <-tidy.C:
			r.tidy(now)
		case <-ctx.Done():
			return
		}
	}
}

// begin starts a session, nil for none.
func (r *Cache) begin(p *pull) {
	if p == nil {
		return
	}
	select {
	case r.start <- p:
	case <-r.closed:
		p.end(&proxy.Refusal{Reason: proxy.Draining})
	}
}

const (
	tidyEvery = 10 * time.Second
	crowded   = 5 * time.Second // so long a full room takes nobody who needs more of it
)

// tidy sweeps tapes that nobody plays: others do so by themselves.
func (r *Cache) tidy(now time.Time) {
	r.mu.Lock()
	all := slices.Collect(maps.Keys(r.tapes))
	r.mu.Unlock()
	for _, t := range all {
		func() {
			defer proxy.Recover(r.Log, proxy.ScopeVOD, nil)
			r.mu.Lock()
			defer r.mu.Unlock()
			t.sweep(now)
		}()
	}
}

// Used is how much memory pieces take, in bytes.
func (r *Cache) Used() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.used
}

// put has a piece take a place, and makes room for it. The lock is held, as for all that follows.
func (t *Recording) put(n int, c *cell) {
	t.drop(n)
	t.cells[n] = c
	if t.count++; t.count == 1 {
		t.room.tapes[t] = struct{}{}
		t.room.used += t.table()
	}
	if t.room.used += c.weight(); t.room.used > int64(t.room.Size) && time.Since(t.room.full) >= playout.RecordingSegmentDuration {
		t.room.evict(c)
	}
}

func (t *Recording) drop(n int) {
	c := t.cells[n]
	if c == nil {
		return
	}
	t.cells[n] = nil
	t.room.used -= c.weight()
	if t.count--; t.count == 0 {
		delete(t.room.tapes, t)
		t.room.used -= t.table()
	}
}

// sweep forgets what was not needed for a while, and viewers who have left.
func (t *Recording) sweep(now time.Time) {
	t.swept = now
	maps.DeleteFunc(t.viewers, func(v *Reader, _ struct{}) bool { return v.left(now) })
	t.each(func(n, ahead int, c *cell) {
		if ahead == nobody && n >= kept && now.Sub(c.used) > t.room.Window {
			t.drop(n)
		}
	})
}

// left reports whether a viewer has left, or pauses.
func (v *Reader) left(now time.Time) bool { return !v.waits && now.Sub(v.heard) > gone }

// nobody is how far a piece is ahead of the next viewer if there is none behind it.
const nobody = math.MaxInt

// each visits what is in memory, and says how far ahead of the next viewer it is.
func (t *Recording) each(do func(n, ahead int, c *cell)) {
	places := t.places()
	behind := -1
	for n, left := 0, t.count; left > 0; n++ {
		for len(places) > 0 && places[0] <= n {
			behind, places = places[0], places[1:]
		}
		c := t.cells[n]
		if c == nil {
			continue
		}
		left--
		if behind < 0 {
			do(n, nobody, c)
		} else {
			do(n, n-behind, c)
		}
	}
}

// places are where viewers are, in order.
func (t *Recording) places() []int {
	now := time.Now()
	all := make([]int, 0, len(t.viewers))
	for v := range t.viewers {
		if !v.left(now) {
			all = append(all, v.at)
		}
	}
	slices.Sort(all)
	return all
}

// evict makes room: first goes what no viewer comes to, the oldest first, and then what takes them the longest to come to. It
// spares one piece, and what viewers need at once: nobody is to stand still because others have come. An eighth more than
// needed goes, so that it is not looked for each time. Where there was no room, that is not looked for again before viewers
// have had a piece.
func (r *Cache) evict(spared *cell) {
	type place struct {
		t        *Recording
		n, ahead int
		*cell
	}
	var all []place
	for t := range r.tapes {
		t.each(func(n, ahead int, c *cell) {
			if c != spared {
				all = append(all, place{t, n, ahead, c})
			}
		})
	}
	slices.SortFunc(all, func(a, b place) int { return cmp.Or(cmp.Compare(b.ahead, a.ahead), a.used.Compare(b.used)) })
	for _, x := range all {
		if r.used <= int64(r.Size)/8*7 {
			break
		}
		if x.ahead <= nearby {
			r.full = time.Now()
			break
		}
		x.t.drop(x.n)
	}
}
