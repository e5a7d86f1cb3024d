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

// The origin in use is the one that has served the start of a download, or the client's playlist. Two answers of other
// origins are of no use in place of its own: another version of the file cuts the download, and an old, ended playlist
// ends the broadcast for good. While the origin in use is only slow, the request waits for it instead.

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

// mustAwaitInUse reports whether the request still waits for the origin in use, although it has the result best.
func (rr *retryableRequest) mustAwaitInUse(best search.Result[httpAttempt]) bool {
	isOtherVersion := best.Verdict == search.Outdated && !best.Value.isOutdated
	var limit time.Duration
	switch {
	case best.Value.endsEarly:
		limit = cmp.Or(rr.hardTimeout, forward.LastResortTimeout)
	case isOtherVersion && !forward.CanRestart(rr.ctx):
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

// withoutDate returns h without If-Modified-Since. The date of one origin's manifest says nothing about another's, and
// the 304 for an older one would move the client to it.
func withoutDate(h http.Header) http.Header {
	if h["If-Modified-Since"] == nil {
		return h
	}
	h = maps.Clone(h)
	delete(h, "If-Modified-Since")
	return h
}
