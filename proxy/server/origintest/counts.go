package origintest

import (
	"maps"
	"sync"
)

// Counts holds an origin's statistics. Open and Playing describe the present; the others are totals since New.
type Counts struct {
	Connections  int            // RTSP connections accepted
	Open         int            // RTSP connections that are open
	Requests     map[string]int // by RTSP method
	HTTPRequests int
	Pulls        int            // successful PLAY requests
	PullsOf      map[string]int // Pulls by path
	Playing      int            // playing sessions, including VOD sessions that have reached the end
}

// Counts returns a snapshot of the statistics.
func (o *Origin) Counts() Counts {
	var c Counts
	o.counters.update(func(now *Counts) {
		c = *now
		c.Requests, c.PullsOf = maps.Clone(c.Requests), maps.Clone(c.PullsOf)
	})
	if l := o.running(); l != nil {
		c.Open = l.rtsp.open()
		c.Playing = int(l.handler.playing.Load())
	}
	return c
}

type counters struct {
	mu sync.Mutex
	c  Counts
}

func (t *counters) update(f func(*Counts)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f(&t.c)
}
