package uplink

import (
	"sync"
	"time"
)

// A Sibling stands for the live streams of another process on the same link, as during an upgrade.
type Sibling struct {
	mu     sync.Mutex
	stream *Stream
	bytes  int64
	at     time.Time
}

// NewSibling returns a Sibling that counts while its Exchange is called, about five times a second.
func (s *Scheduler) NewSibling() *Sibling { return &Sibling{stream: s.NewStream(Config{})} }

// LiveBytes returns what the live streams of this process have received.
func (s *Scheduler) LiveBytes() int64 { return s.received[live].Load() }

// Exchange takes the LiveBytes of the other process, and returns those of this one.
func (b *Sibling) Exchange(theirs int64) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	s, now := b.stream.scheduler, time.Now()
	if n := int(theirs - b.bytes); n >= 0 && now.Sub(b.at) < streamTTL {
		s.addBacklog(n)
		b.stream.measure(n, now) //nolint:errcheck // it is not on trial
	}
	b.bytes, b.at = theirs, now
	return s.LiveBytes()
}
