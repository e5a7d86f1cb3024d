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
	c := o.counters.snapshot()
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

func (t *counters) connection() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.c.Connections++
}

func (t *counters) httpRequest() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.c.HTTPRequests++
}

func (t *counters) request(method string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.c.Requests == nil {
		t.c.Requests = map[string]int{}
	}
	t.c.Requests[method]++
}

func (t *counters) pull(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.c.PullsOf == nil {
		t.c.PullsOf = map[string]int{}
	}
	t.c.Pulls++
	t.c.PullsOf[path]++
}

func (t *counters) snapshot() Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.c
	c.Requests = maps.Clone(c.Requests)
	c.PullsOf = maps.Clone(c.PullsOf)
	return c
}
