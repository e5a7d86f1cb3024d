package origin

import (
	"errors"
	"math"
	"slices"
	"time"

	"weir/passthrough/internal/httpclient"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/search"
)

const (
	// pollInterval is how often a request rechecks the retry budget, or an origin that lags or is down.
	pollInterval = 250 * time.Millisecond
	// A segment that is due is requested up to duePolls more times, at intervals of a quarter of its duration.
	duePolls = 6
	// never is the delay of a request that is not hedged.
	never = time.Duration(math.MaxInt64)
)

// policies implements [search.Request.Policies].
func (rr *retryableRequest) policies(race *search.Race[httpAttempt]) []search.Policy {
	rr.race = race
	return []search.Policy{rr.failOver, rr.searchOthers, rr.pollDueSegment, rr.awaitInUse, rr.outwait}
}

func roundAt(origin string, timeout time.Duration) search.Round {
	return search.Round{Origins: []search.Candidate{{Name: origin}}, Timeout: timeout}
}

// failOver asks the candidates in turn while no origin has responded. The next one is asked when the last has failed,
// or as a hedge when it is slow. Hedges add load to origins that may already be overloaded, and so need the pool's
// retry budget, unless the slow origins are known to be down.
func (rr *retryableRequest) failOver(yield func(search.Round) bool) {
	if rr.late != nil && !yield(roundAt(rr.origins[0].name, 0)) {
		return
	}
	isAbsent := func(o *origin) bool { return rr.search.Location.At(o.name, time.Now()) == search.Absent }
	for left := slices.DeleteFunc(slices.Clone(rr.origins[1:]), isAbsent); len(left) > 0; {
		next := max(0, slices.IndexFunc(left, func(o *origin) bool { return !rr.isNameHung(o) }))
		o := left[next]
		left = slices.Delete(left, next, next+1)
		for rr.mayFailOver() && len(rr.awaited()) > 0 && !rr.pool.budget.spend() {
			if !yield(search.Round{Timeout: pollInterval}) {
				return
			}
		}
		if !rr.mayFailOver() || !yield(roundAt(o.name, rr.hedgeDelay(o))) {
			return
		}
	}
}

// isNameHung reports whether two addresses of the hostname of o are silent or have timed out. Its other addresses are
// then asked last, since they may all lead to one service.
func (rr *retryableRequest) isNameHung(o *origin) bool {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	hung := 0
	for _, a := range rr.attempts {
		if a.o.Entry == o.Entry && (rr.race.IsPending(a.o.name) || slices.Contains(rr.timedOut, a.o)) {
			hung++
		}
	}
	return hung >= 2
}

// mayFailOver reports whether no origin has responded, and the errors so far allow another attempt.
func (rr *retryableRequest) mayFailOver() bool {
	return rr.race.Best().Status == 0 && rr.mayRepeat()
}

func (rr *retryableRequest) mayRepeat() bool {
	errs := rr.errors()
	return !rr.isExpired() && (len(errs) == 0 || rr.canRetry(errs[len(errs)-1]))
}

// awaited returns the usable origins whose answer is outstanding.
func (rr *retryableRequest) awaited() []*origin {
	var pending []*origin
	rr.mu.Lock()
	for _, a := range rr.attempts {
		if rr.race.IsPending(a.o.name) && a.o.Entry.Name != rr.race.Best().Service {
			pending = append(pending, a.o)
		}
	}
	rr.mu.Unlock()
	return rr.router.table.filterUsable(pending)
}

// hedgeDelay returns how long the response of o is awaited before another origin is asked too. Only safe methods are
// hedged (RFC 9110 §9.2.1).
func (rr *retryableRequest) hedgeDelay(o *origin) time.Duration {
	s, late := rr.stream, o.headerLatency.StreamThreshold(rr.router.opts.Timeout)
	switch {
	case rr.pool == nil, rr.isSequential(), s.IsBlocking() && s.TargetDuration() == 0:
		return never
	case s == nil: // not a streaming request, so it may be slow by design
		return o.headerLatency.Threshold(time.Hour)
	case s.IsBlocking(): // a blocking reload is held for about one target duration
		return max(late, s.TargetDuration()*3/2)
	}
	return late
}

// searchOthers looks for the resource, or for a better version of it.
func (rr *retryableRequest) searchOthers(yield func(search.Round) bool) {
	if !rr.needsSearch(rr.race.Best()) {
		return
	}
	rr.mu.Lock()
	rr.poor = rr.race.Best()
	rr.mu.Unlock()
	rr.race.Search(yield)
}

func (rr *retryableRequest) needsSearch(best search.Result[httpAttempt]) bool {
	switch {
	case !rr.isSearchable:
		return false
	case best.Status == 0:
		isPartial := rr.search.Location.IsPartial(time.Now())
		return errors.Is(best.Value.err, errLoginDelayed) || isPartial && rr.mayRepeat()
	case best.Verdict == search.Outdated && rr.stream.IsManifest():
		return rr.stream.SeeksNewerManifest(best.Origin)
	case best.Verdict == search.Outdated:
		return rr.pool.budget.hasToken()
	case best.Verdict == search.Lacks && !rr.router.opts.Failover.Has("http"):
		return !playlist.IsSegmentName(rr.req.URL.Path) // segments then stay at their playlist's origin
	}
	return true
}

// pollDueSegment waits for a segment at an origin that only lags behind the one that has listed it.
func (rr *retryableRequest) pollDueSegment(yield func(search.Round) bool) {
	lacking := rr.race.Lacking()
	target, isDue := rr.stream.IsDue(lacking...)
	if !isDue {
		return
	}
	if res := rr.race.Best().Value.res; res != nil {
		if body, ok := res.Body.(*httpclient.Body); ok { // once read, it does not count toward the origin's load
			body.Peek(maxShortManifest, rr.router.opts.Timeout) //nolint:errcheck // the viewer's read repeats it
		}
	}
	for i := range duePolls {
		if !yield(search.Round{Timeout: max(pollInterval, target/4)}) {
			return
		}
		// The last poll is kept for the end, and needs no token, since the segment is known to exist.
		mayPoll := i == duePolls-1 || rr.budget.Left() > 1 && rr.pool.budget.spend()
		if mayPoll && !yield(roundAt(lacking[0], never)) {
			return
		}
	}
}

// outwait waits for slow origins. Another origin's refusal or 404 says nothing about them, so it is served only once
// they are down, unlike an outdated version. Meanwhile an origin that recovers is asked, so that a second failure does
// not hold the request until it times out.
func (rr *retryableRequest) outwait(yield func(search.Round) bool) {
	for rr.pool != nil && rr.race.HasPending() {
		best := rr.race.Best()
		if best.Verdict == search.Outdated || best.Status != 0 && len(rr.awaited()) == 0 || rr.mayHaveLeft(best) {
			rr.race.Abandon()
			return
		}
		round := search.Round{Timeout: pollInterval}
		if o := rr.recovered(); o != nil && rr.mayFailOver() && rr.pool.budget.spend() {
			round = roundAt(o.name, rr.hedgeDelay(o))
		}
		if !yield(round) {
			return
		}
	}
}

// mayHaveLeft reports whether the slow origins are not worth waiting for, because the stream's encoder has left them or
// is about to. The viewer's next reload then asks the others again.
func (rr *retryableRequest) mayHaveLeft(best search.Result[httpAttempt]) bool {
	const patience = 1500 * time.Millisecond
	switch {
	case len(rr.race.Lacking()) == 0, time.Since(rr.start) < patience:
		return false
	case rr.stream.IsManifest():
		return rr.bridge(best.Value) != nil
	}
	return slices.Contains(rr.race.Lacking(), rr.stream.MovedTo())
}

// recovered returns a usable origin that has not been asked, or that was down when it was, or else nil.
func (rr *retryableRequest) recovered() *origin {
	q := selectionCriteria{protocol: httpProtocol, path: rr.req.URL.Path}
	rr.mu.Lock()
	for _, a := range rr.attempts {
		if !a.wasDown || rr.race.IsPending(a.o.name) {
			q.avoid = append(q.avoid, a.o.name)
		}
	}
	rr.mu.Unlock()
	return rr.router.table.anyUsable(rr.pool, q)
}

// timeoutAt limits the wait for o while a poor response is at hand that is worth serving soon. That is the dial
// timeout, or longer for a blocking playlist reload. If the poor response is an outdated version, or lacks a segment
// that is due, its origin only lags, and another one gets no more time than before a hedge. Without such a response, o
// gets as long as the first origin, because it may have to start the stream. So does the origin in use, if the viewer
// cannot use that response.
func (rr *retryableRequest) timeoutAt(o *origin, poor search.Result[httpAttempt]) (w httpclient.Limits) {
	isUsable := poor.Verdict == search.Outdated || rr.isStalled
	isMissingSegment := poor.Verdict == search.Lacks && rr.search.Resource.Kind == search.Segment
	if !isUsable && !isMissingSegment {
		return w
	}
	if o == rr.inUse && rr.mustAwaitInUse(poor) {
		if !poor.Value.endsEarly {
			w.Soft = versionTimeout - time.Since(rr.start)
		}
		return w
	}
	_, isDue := rr.stream.IsDue(poor.Origin)
	w.Soft = rr.router.opts.Timeout
	switch {
	case rr.stream.IsBlocking():
		w.Soft = httpclient.MaxStallTimeout
	case rr.stream != nil && o.name != poor.Origin && (isUsable || isDue):
		w.Soft = o.headerLatency.StreamThreshold(w.Soft)
	}
	return w
}
