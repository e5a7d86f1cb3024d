package pull

import (
	"sync"
	"time"

	"weir/splitter/internal/live"
)

// A herd knows the feeds that have lost an origin, so that they do not all come
// back to it at once.
type herd struct {
	mu   sync.Mutex
	lost map[string]loss // by the origin they were pulled from
}

// A loss is what is known of the feeds that have lost one origin.
type loss struct {
	away int       // those that look for it
	turn time.Time // when the next one is to come back, also if the others are there again
}

func newHerd() *herd { return &herd{lost: map[string]loss{}} }

// join tells how many feeds come back to an origin before this one; found must be
// called when it looks for it no more.
func (h *herd) join(origin string) (before int, found func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, l := time.Now(), h.lost[origin]
	if l.turn.Before(now) {
		l.turn = now
	}
	before = int(l.turn.Sub(now) / live.ReconnectSpacing)
	l.turn = l.turn.Add(live.ReconnectSpacing)
	l.away++
	h.lost[origin] = l
	return before, func() { h.leave(origin) }
}

func (h *herd) leave(origin string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.lost[origin]
	if l.away--; l.away == 0 && l.turn.Before(time.Now()) {
		delete(h.lost, origin)
		return
	}
	h.lost[origin] = l
}

// size is how many feeds have lost an origin.
func (h *herd) size(origin string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lost[origin].away
}
