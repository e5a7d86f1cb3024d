package srtconn

import (
	"errors"
	"fmt"
	"time"
)

// problemInterval is the shortest time between two reports of one problem.
const problemInterval = time.Minute

// The problems that damage the media or its timing, but do not end a connection.
var (
	ErrTooLate       = errors.New("lost packets were not repaired in time; raise the latency, or lower the bit rate")
	ErrUndecryptable = errors.New("packets were discarded, because they are not encrypted with an announced key")
	ErrUnread        = fmt.Errorf("packets were dropped, because %d MiB have not been read", maxBuffered>>20)
	ErrEarly         = fmt.Errorf(
		"packets are delivered early, because the latency holds more than %d MiB; lower it", maxHeld>>20)
	ErrNotReceiving = errors.New("packets were discarded, because the peer sends on a connection that is for playing")
	ErrMoved        = errors.New("packets from another address were discarded; a NAT may have changed it")
)

// A problemLog holds the problems of a connection until they are reported. Conn.mu guards it.
type problemLog struct {
	report func(error) // may be nil
	queue  []error     // not reported yet
	seenAt map[error]time.Time
}

// OnProblem makes the connection call report for each problem, including earlier ones, at most once a minute for each.
// The calls come within a second, from its timer or from Close, without its lock.
func (c *Conn) OnProblem(report func(error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problems.report = report
}

// Warn adds a problem that the application has found with the connection's data. It must be one of a few fixed values.
func (c *Conn) Warn(problem error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.warn(problem)
}

func (c *Conn) warn(problem error) {
	l := &c.problems
	c.stats.Problem = problem
	if at, ok := l.seenAt[problem]; ok && (l.report == nil || time.Since(at) < problemInterval) {
		return
	}
	if l.seenAt == nil {
		l.seenAt = map[error]time.Time{}
	}
	l.seenAt[problem], l.queue = time.Now(), append(l.queue, problem)
}

// drop counts packets that are given up.
func (c *Conn) drop(packets int, cause error) {
	c.stats.Dropped += uint64(packets)
	c.warn(cause)
}

// reportProblems is called without the lock.
func (c *Conn) reportProblems() {
	c.mu.Lock()
	report, queue := c.problems.report, c.problems.queue
	if report == nil {
		queue = nil
	} else {
		c.problems.queue = nil
	}
	c.mu.Unlock()
	for _, problem := range queue {
		report(problem)
	}
}
