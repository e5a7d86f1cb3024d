package pull

import (
	"sync"
	"time"

	"weir/splitter/internal/live"
)

// A herd knows the feeds that have lost an origin, so that they do not all come
// back to it at once.
type reconnectLimiter struct {
	mu      sync.Mutex
	outages map[string]originOutage // by the origin they were pulled from
}

// A loss is what is known of the feeds that have lost one origin.
type originOutage struct {
	feeds    int       // those that look for it
	nextSlot time.Time // when the next one is to come back, also if the others are there again
}

func newReconnectLimiter() *reconnectLimiter {
	return &reconnectLimiter{outages: map[string]originOutage{}}
}

// join tells how many feeds come back to an origin before this one; found must be
// called when it looks for it no more.
func (h *reconnectLimiter) join(origin string) (before int, done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, l := time.Now(), h.outages[origin]
	if l.nextSlot.Before(now) {
		l.nextSlot = now
	}
	before = int(l.nextSlot.Sub(now) / live.ReconnectSpacing)
	l.nextSlot = l.nextSlot.Add(live.ReconnectSpacing)
	l.feeds++
	h.outages[origin] = l
	return before, func() { h.leave(origin) }
}

func (h *reconnectLimiter) leave(origin string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.outages[origin]
	if l.feeds--; l.feeds == 0 && l.nextSlot.Before(time.Now()) {
		delete(h.outages, origin)
		return
	}
	h.outages[origin] = l
}

// size is how many feeds have lost an origin.
func (h *reconnectLimiter) waiting(origin string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.outages[origin].feeds
}
