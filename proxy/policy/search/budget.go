package search

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// Rate is the number of searches per second that may find nothing, in each of a pool's four budgets, and Burst the
	// number that may do so at once. A search sends each origin at most one request.
	Rate  = 10
	Burst = 20

	// MissRate is the number of requests per second for unknown names that one origin of several may fail to have, and
	// also their burst. It limits the first attempts, which need no search.
	MissRate = 100

	// repeatDelay is the time between failed searches for the same resource, once half of the budget is spent. The
	// audience of one event that has not begun thus cannot spend it all.
	repeatDelay = time.Second
	// offlineFailures is the number of failed searches after which repeatDelay always applies to a manifest. Players
	// keep reloading that of a channel that is off the air, and would cost each origin Rate requests per second.
	offlineFailures = 10
	// queueTimeout limits the wait for other searches to end.
	queueTimeout = 3 * time.Second
)

// Budgets limits the searches of one pool. Each reason to search has a budget of its own, so that a flood of requests
// for invented names or segments does not keep a known stream from being followed. The zero value is ready for use.
type Budgets struct {
	unknown  budget // for names that no origin has served
	missing  budget // for those that a search has already failed to find, such as channels that are off the air
	moved    budget // for streams and files that one has
	optional budget // for the segments of such streams, and for alternatives to stalled playlists
}

// A budget is a token bucket that only failed searches are charged to. A search in progress holds a token.
type budget struct {
	mu      sync.Mutex
	tokens  *rate.Limiter
	foundAt time.Time       // when a search last succeeded
	running map[uint64]bool // by resource
	ended   chan struct{}   // closed and replaced when a search ends
}

// begin reports whether a search for the resource id may start, which must then be ended. If that depends on running
// searches, it instead returns a channel that is closed when one of them ends. isRepeat is true if the last search for
// the resource has just failed.
func (b *budget) begin(id uint64, isRepeat bool) (ok bool, ended <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tokens == nil {
		b.tokens, b.running, b.ended = rate.NewLimiter(Rate, Burst), map[uint64]bool{}, make(chan struct{})
	}
	switch tokens := b.tokens.Tokens(); {
	case tokens < 1, isRepeat && tokens < Burst/2:
		return false, nil
	case b.running[id]:
		return false, b.ended
	case tokens < float64(len(b.running)+1):
		if isFlood := tokens < Burst/2 && time.Since(b.foundAt) > repeatDelay; isFlood {
			return false, nil // the running searches will hardly return their tokens
		}
		return false, b.ended
	}
	b.running[id] = true
	return true, nil
}

// end ends the search for the resource id.
func (b *budget) end(id uint64, isFound bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if isFound {
		b.foundAt = time.Now()
	} else {
		b.tokens.Reserve()
	}
	delete(b.running, id)
	close(b.ended)
	b.ended = make(chan struct{})
}
