package outcome

import (
	"fmt"
	"sync"
	"time"
)

const (
	// slowAccess is the time from which reading or writing one file is slow. A busy hard disk needs a tenth of it.
	slowAccess = 500 * time.Millisecond
	// hangDelay is how long a disk must have completed nothing to count as slow, although no access has ended.
	hangDelay = 10 * time.Second
)

// A DiskMeter times one kind of access to a disk. Its zero value is ready for use, and safe for concurrent use.
type DiskMeter struct {
	mu       sync.Mutex
	pending  int
	progress time.Time // when an access last ended, or began on an idle disk
	window   slidingWindow[diskTally]
}

type diskTally struct {
	all, slow int
	longest   time.Duration
}

// Begin starts an access, and returns the argument of End.
func (m *DiskMeter) Begin() time.Time {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pending == 0 {
		m.progress = now
	}
	m.pending++
	return now
}

// End completes an access.
func (m *DiskMeter) End(began time.Time) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending, m.progress = m.pending-1, now
	t := m.window.current(now)
	t.all++
	t.longest = max(t.longest, now.Sub(began))
	if now.Sub(began) >= slowAccess {
		t.slow++
	}
}

// Problem says how slow the accesses are, which plural names. It returns "" if they are not.
func (m *DiskMeter) Problem(plural string) string {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if silence := now.Sub(m.progress); m.pending > 0 && silence >= hangDelay {
		return fmt.Sprintf("%s have hung for %v", plural, silence.Round(time.Second))
	}
	var sum diskTally
	for _, t := range m.window.all(now) {
		sum = diskTally{sum.all + t.all, sum.slow + t.slow, max(sum.longest, t.longest)}
	}
	isFrequent := sum.slow >= minFailures && float64(sum.slow) >= minFailingShare*float64(sum.all)
	if !isFrequent && sum.longest < hangDelay {
		return ""
	}
	return fmt.Sprintf("%d of %d %s in the last %v took from %v to %v",
		sum.slow, sum.all, plural, windowDuration, slowAccess, sum.longest.Round(100*time.Millisecond))
}
