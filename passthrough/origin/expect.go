package origin

import (
	"errors"
	"time"

	"weir/proxy"
)

// hopeFor is how long after a start other origins may still be discovered where some are known.
const discoveryGrace = 15 * time.Second

// Expect says that origins are discovered (Discover), and is to be called before Run. While there
// is none, and for paths without one in the first 15 seconds, viewers are told to try again: an
// edge that has just started knows less than those beside it.
func (b *Balancer) Expect() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.discoveryDeadline = time.Now().Add(discoveryGrace)
}

// Waits reports whether origins are expected, and viewers have nothing until one is known.
func (b *Balancer) Waits() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.discoveryDeadline.IsZero() && len(b.table.sites) == 0 && !b.opts.Optional
}

var errNoRoute = errors.New("no -origin or -splitter.source is for this path and protocol")

// none is the error for a path that has no origin; b.mu is held.
func (b *Balancer) noOriginError(now time.Time) error {
	if now.Before(b.discoveryDeadline) || !b.discoveryDeadline.IsZero() && len(b.table.sites) == 0 {
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
	}
	return &proxy.Refusal{Reason: proxy.NoOrigin, Err: errNoRoute}
}
