package shed

import (
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	// reportInterval is the least time between two log entries of a kind.
	reportInterval = 10 * time.Second
	// longWait is the wait for CPU that gets a warning. Some recorders give up after 5 s.
	longWait = 2 * time.Second
)

// A reporter logs the refusals and the long waits that have happened.
type reporter struct {
	log *zap.Logger

	mu        sync.Mutex
	refusals  int    // since refusalsLoggedAt
	why       string // of the latest; "" once there has been none for reportInterval
	refusedAt time.Time
	wait      time.Duration // the longest, until it is reportInterval old
	waitedAt  time.Time

	// Used only by update.
	refusalsLoggedAt, waitLoggedAt time.Time
}

func (r *reporter) noteRefusal(why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refusals++
	r.why, r.refusedAt = why, time.Now()
}

// recent returns the reason for the latest refusal, and the longest wait.
func (r *reporter) recent() (why string, wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.why, r.wait
}

// update writes the log entries that are due. wait is the longest one in progress.
func (r *reporter) update(now time.Time, wait time.Duration) {
	refusals, why, hasEnded := r.advance(now, wait)
	if refusals > 0 {
		r.refusalsLoggedAt = now
		r.log.Warn("overloaded, new viewers are refused", zap.Int("refused", refusals), zap.String("why", why))
	}
	if hasEnded {
		r.log.Info("no longer overloaded")
	}
	if wait >= longWait && now.Sub(r.waitLoggedAt) >= reportInterval {
		_, longest := r.recent()
		r.waitLoggedAt = now
		r.log.Warn("new viewers wait for CPU", zap.Duration("wait", longest.Round(100*time.Millisecond)))
	}
}

// advance returns the refusals to log, or else whether they have just ended.
func (r *reporter) advance(now time.Time, wait time.Duration) (refusals int, why string, hasEnded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wait >= r.wait || now.Sub(r.waitedAt) >= reportInterval {
		r.wait, r.waitedAt = wait, now
	}
	why = r.why
	switch {
	case r.refusals > 0 && now.Sub(r.refusalsLoggedAt) >= reportInterval:
		refusals, r.refusals = r.refusals, 0
	case r.refusals == 0 && why != "" && now.Sub(r.refusedAt) >= reportInterval:
		r.why, hasEnded = "", true
	}
	return refusals, why, hasEnded
}
