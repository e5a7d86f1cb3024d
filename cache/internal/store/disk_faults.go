package store

import (
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	minBackoff       = time.Second // doubled after each further failure
	maxBackoff       = time.Minute
	errorLogInterval = time.Minute
)

// diskBackoff counts disk errors, and pauses writes with exponential backoff. It is safe for concurrent use.
type diskBackoff struct {
	log *zap.Logger

	mu     sync.Mutex
	n      uint64
	wait   time.Duration // length of the last pause
	until  time.Time     // the end of the pause
	logged time.Time
}

// count counts an error without pausing writes. It logs at most one error a minute.
func (f *diskBackoff) count(err error) {
	f.mu.Lock()
	f.n++
	n := f.n
	due := f.logged.IsZero() || time.Since(f.logged) >= errorLogInterval
	if due {
		f.logged = time.Now()
	}
	f.mu.Unlock()
	if due {
		f.log.Warn("cache disk error; check the device, free space and permissions of -cache.dir", zap.Error(err),
			zap.Uint64("failures", n))
	}
}

// pause counts an error and suspends writes. It returns the remaining length of the pause.
func (f *diskBackoff) pause(err error) time.Duration {
	f.count(err)
	f.mu.Lock()
	defer f.mu.Unlock()
	if left := time.Until(f.until); left > 0 {
		return left // the failed operation began before the current pause
	}
	f.wait = min(max(2*f.wait, minBackoff), maxBackoff)
	f.until = time.Now().Add(f.wait)
	return f.wait
}

// reset restarts the backoff after a successful write.
func (f *diskBackoff) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wait = 0
}

// isPaused reports whether writes are suspended.
func (f *diskBackoff) isPaused() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.until.IsZero() && time.Until(f.until) > 0
}

// failures returns the number of errors so far.
func (f *diskBackoff) failures() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.n
}
