package srtconn

import (
	"sync"
	"time"
)

// A scheduler runs the ticks of a socket's connections from one timer. A timer for each would start a goroutine per
// connection and tick, and they would only wait for each other at the socket. Its zero value is ready to use.
type scheduler struct {
	mu      sync.Mutex
	due     map[*Conn]time.Time
	timer   *time.Timer
	timerAt time.Time // zero while timer is not set
}

// set replaces the time of the next tick of c. It rounds that up, which bounds how often the timer fires.
func (s *scheduler) set(c *Conn, at time.Time) {
	at = nextTick(at.Add(-1), tickInterval)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.due == nil {
		s.due, s.timer = map[*Conn]time.Time{}, time.AfterFunc(time.Until(at), s.run)
	}
	s.due[c] = at
	s.wakeBy(at)
}

func (s *scheduler) remove(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.due, c)
}

// wakeBy makes the timer fire no later than at.
func (s *scheduler) wakeBy(at time.Time) {
	if s.timerAt.IsZero() || at.Before(s.timerAt) {
		s.timerAt = at
		s.timer.Reset(time.Until(at))
	}
}

// run may overlap with itself, so a slow tick delays only the connections that are due with it.
func (s *scheduler) run() {
	for _, c := range s.takeDue(time.Now()) {
		c.onTick()
	}
}

func (s *scheduler) takeDue(now time.Time) (conns []*Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timerAt = time.Time{}
	for c, at := range s.due {
		if at.After(now) {
			s.wakeBy(at)
		} else {
			conns = append(conns, c)
			delete(s.due, c)
		}
	}
	return conns
}
