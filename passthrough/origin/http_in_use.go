package origin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"time"

	"weir/proxy/policy/search"
	"weir/proxy/protocol/forward"
)

// The origin in use is the one that has served the start of a download, or the client's playlist. Some answers of other
// origins are of little use in place of its own: another version of the file cuts the download, an old, ended playlist
// ends the broadcast for good, and another packager's takes a discontinuity. While the origin in use is only slow, the
// request waits for it instead.

// versionTimeout limits the wait for a version of a file. It ends before a player's timeout of 10 s, so that a hung
// mirror does not keep new viewers from the other version. The cache asks again for a response that has begun.
const versionTimeout = 9 * time.Second

// originInUse returns the preferred origin of the request, even if it is ejected or full, or else the first candidate.
func (rr *retryableRequest) originInUse(prefer string) *origin {
	if prefer == "" || prefer == rr.origins[0].name {
		return rr.origins[0]
	}
	return cmp.Or(rr.candidates.named(prefer), rr.origins[0])
}

// isInUseSlow reports whether the origin in use is not down, and has neither responded nor failed except by a timeout.
func (rr *retryableRequest) isInUseSlow() bool {
	return rr.inUse != nil && !rr.hasInUseAnswered.Load() && !rr.router.table.isGone(rr.inUse.name)
}

// noteAnswer ends the wait for the origin in use if a is its answer. An answer that settles the request must not do
// that, because the search would then give up just before it receives it.
func (rr *retryableRequest) noteAnswer(a httpAttempt, verdict search.Verdict) {
	if a.o == rr.inUse && a.isAnswered && verdict != search.Served {
		rr.hasInUseAnswered.Store(true)
	}
}

func (rr *retryableRequest) isInUseDraining() bool {
	rr.router.table.mu.Lock()
	defer rr.router.table.mu.Unlock()
	return rr.inUse.agent.isDraining()
}

// mustAwaitInUse reports whether the request still waits for the origin in use, although it has the result best.
func (rr *retryableRequest) mustAwaitInUse(best search.Result[httpAttempt]) bool {
	isOtherVersion := best.Verdict == search.Outdated && !best.Value.isOutdated
	var limit time.Duration
	switch {
	case best.Value.endsEarly:
		limit = cmp.Or(rr.hardTimeout, forward.LastResortTimeout)
	case best.Value.isPremature:
		limit = min(2*rr.stream.TargetDuration(), versionTimeout) // its playlist then counts as stalled
	case isOtherVersion && !rr.opts.CanRestart:
		limit = versionTimeout
	}
	return time.Since(rr.start) < limit && rr.isInUseSlow()
}

// awaitInUse is the policy that waits for the origin in use. It asks that origin if no other policy has, as soon as it
// has room.
func (rr *retryableRequest) awaitInUse(yield func(search.Round) bool) {
	for rr.mustAwaitInUse(rr.race.Best()) {
		if rr.hasTimedOut(rr.inUse) {
			return
		}
		round := search.Round{Timeout: pollInterval}
		if !rr.race.IsPending(rr.inUse.name) && !rr.inUse.isAtLimit() {
			round = roundAt(rr.inUse.name, pollInterval)
		}
		if !yield(round) {
			return
		}
	}
}

func (rr *retryableRequest) hasTimedOut(o *origin) bool {
	rr.mu.Lock()
	defer rr.mu.Unlock()
	return slices.Contains(rr.timedOut, o)
}

// withoutValidators returns h without its conditions. The validators of one origin's manifest say nothing about
// another's, whose ETag may also be made of a date and a size, and a 304 would move the client to it.
func withoutValidators(h http.Header) http.Header {
	if h["If-Modified-Since"] == nil && h["If-None-Match"] == nil {
		return h
	}
	h = maps.Clone(h)
	delete(h, "If-Modified-Since")
	delete(h, "If-None-Match")
	return h
}
