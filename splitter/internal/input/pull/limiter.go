package pull

import (
	"sync"
	"time"

	"weir/splitter/internal/live"
)

// reconnectLimiter staggers the reconnects of feeds that lost the same origin, to avoid a thundering herd. They are
// live.ReconnectSpacing apart. If that would take longer than half the reconnect timeout (750 feeds by default), the
// rest are spread randomly over that time.
type reconnectLimiter struct {
	mu      sync.Mutex
	outages map[string]originOutage // by origin name
}

// An originOutage counts the feeds that have lost one origin.
type originOutage struct {
	feeds    int       // feeds that are still reconnecting
	nextSlot time.Time // when the next feed may reconnect, even if the others are back
}

func newReconnectLimiter() *reconnectLimiter {
	return &reconnectLimiter{outages: map[string]originOutage{}}
}

// join returns the number of feeds that reconnect to an origin before this one. The caller must call done when it stops
// reconnecting.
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

// waiting returns the number of feeds that are reconnecting after losing an origin.
func (h *reconnectLimiter) waiting(origin string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.outages[origin].feeds
}
