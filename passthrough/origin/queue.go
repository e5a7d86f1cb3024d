package origin

import (
	"net/http"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
)

const (
	// maxQueued bounds the requests that wait for one origin.
	maxQueued = 256
	// queueTimeout is about a segment, which a player's buffer covers.
	queueTimeout = 2 * time.Second
	// A wait of pollInterval shows that a queue persists. Its origin then takes no new viewers for congestionTTL, which
	// bridges the gaps between the requests of those that play.
	congestionTTL = 2 * time.Second
)

// A queuedRequest waits for a place at any of several origins that are at their option max. originTable.mu guards it.
type queuedRequest struct {
	since   time.Time // when its viewer began; the earliest is served first
	origins []*origin
	granted *origin       // has a place reserved for it
	ready   chan struct{} // closed when granted is set
}

// candidatesFor is originTable.candidates, but lets the read of a playing viewer wait for an origin at its max.
func (hr *httpRouter) candidatesFor(
	req *http.Request, opts proxy.FetchOptions, q selectionCriteria,
) ([]*origin, error) {
	if !isGetOrHead(req) || !hr.table.hasMax(q) {
		return hr.table.candidates(q)
	}
	since, isPlaying := hr.playingSince(req, opts)
	if !isPlaying {
		q.isNewcomer = true
		return hr.table.candidates(q)
	}
	w := &queuedRequest{since: since, ready: make(chan struct{})}
	ctx, deadline := req.Context(), time.Now().Add(queueTimeout)
	for {
		mayWait := ctx.Err() == nil && time.Now().Before(deadline)
		origins, err := hr.table.candidatesOrQueue(q, w, mayWait)
		if origins != nil || err != nil {
			return origins, err
		}
		select {
		case <-w.ready:
		case <-ctx.Done():
			if !hr.table.leaveQueues(w) {
				return nil, ctx.Err()
			}
		case <-time.After(pollInterval): // an origin may also have failed, recovered or been added
			hr.table.markCongested(w)
		}
	}
}

// leavesHeadroom reports whether a request is a prefetch, or repeats one that is still open.
func leavesHeadroom(opts proxy.FetchOptions) bool {
	d := opts.Demand
	return (d.IsBackground() && d.IsPrefetch) || opts.Attempts.IsRepeat()
}

// playingSince returns the rank of req in a queue. isPlaying is false for a new viewer and for a prefetch.
func (hr *httpRouter) playingSince(req *http.Request, opts proxy.FetchOptions) (since time.Time, isPlaying bool) {
	if opts.Demand.IsBackground() || leavesHeadroom(opts) {
		return time.Time{}, false
	}
	// All viewers of a live stream share a fill, whichever has started it, and they have the shortest buffers.
	isFill := opts.Attempts != nil
	if isFill && hr.uplink.Streams.Lookup(req.URL.Path).IsLive {
		return time.Time{}, true
	}
	return outcome.TraceOf(req.Context()).PlayingSince()
}

func (t *originTable) hasMax(q selectionCriteria) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pool(q.protocol, q.path)
	return p != nil && p.hasMax
}

// candidatesOrQueue returns the result of candidates, or nothing if it has queued w.
func (t *originTable) candidatesOrQueue(q selectionCriteria, w *queuedRequest, mayWait bool) ([]*origin, error) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	w.leave()
	if o := w.granted; o != nil {
		o.reserved = max(0, o.reserved-1) // candidatesLocked reserves the place anew
		w.granted, w.ready = nil, make(chan struct{})
	}
	if mayWait {
		w.join(t.originsToAwait(q, now))
	}
	if len(w.origins) > 0 {
		return nil, nil
	}
	return t.candidatesLocked(q, now)
}

// originsToAwait returns the usable origins for q that are at their max, unless another one can serve it now. t.mu must
// be held.
func (t *originTable) originsToAwait(q selectionCriteria, now time.Time) []*origin {
	p := t.pool(q.protocol, q.path)
	if p == nil {
		return nil
	}
	lacks := func(o *origin) bool { return q.location.At(o.name, now) == search.Absent }
	q.dryRun = true
	set := t.collect(p, q, now)
	if slices.ContainsFunc(set.usable, func(c originCandidate) bool { return !lacks(c.origin) }) {
		return nil
	}
	return slices.DeleteFunc(set.atMax, lacks)
}

// leaveQueues takes w out of its queues, and reports whether it has been granted a place.
func (t *originTable) leaveQueues(w *queuedRequest) (isGranted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.leave()
	return w.granted != nil
}

func (t *originTable) markCongested(w *queuedRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range w.origins {
		o.congestedUntil = time.Now().Add(congestionTTL)
	}
}

func (w *queuedRequest) join(origins []*origin) {
	for _, o := range origins {
		if len(o.queue) < maxQueued {
			o.queue = append(o.queue, w)
			w.origins = append(w.origins, o)
		}
	}
}

func (w *queuedRequest) leave() {
	for _, o := range w.origins {
		o.queue = slices.DeleteFunc(o.queue, func(other *queuedRequest) bool { return other == w })
	}
	w.origins = nil
}

// grantPlace reserves a place that has become free for the first request in the queue. o.mu must be held.
func (o *origin) grantPlace() {
	if len(o.queue) == 0 {
		return
	}
	w := slices.MinFunc(o.queue, func(a, b *queuedRequest) int { return a.since.Compare(b.since) })
	w.leave()
	o.reserve(time.Now())
	w.granted = o
	close(w.ready)
}
