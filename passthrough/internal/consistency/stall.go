package consistency

import (
	"net/http"
	"time"

	"weir/passthrough/internal/httpclient"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

const (
	// endedTTL is how long after its end at one origin a broadcast is looked for at the others, and how long an end at
	// another origin is doubted while the one in use is silent.
	endedTTL = time.Minute
	// searchCooldown is the least delay before a failed search for a better manifest is repeated.
	searchCooldown = time.Second

	// An origin is slow for a stream after slowSegments segments in a row have each taken a fifth longer than they
	// last. That is remembered for slowTTL, so that viewers do not alternate between origins that are all slow.
	slowSegments = 3
	slowTTL      = 5 * time.Minute
)

// A head is the state of one origin's version of a manifest.
type head struct {
	manifest.Progress
	isDated  bool // Since is the time of a change, rather than of the first request
	wasLive  bool
	soughtAt time.Time // when its stall last started a search
	failedAt time.Time // when a search last found nothing better than its outdated version
	slow     slowRun
}

// A slowRun is a series of segments of one rendition that have arrived slower than real time.
type slowRun struct {
	family      uint64 // see search.Family
	count       int
	first, last time.Time
	took        time.Duration // of the last
}

// isStalled reports whether the origin's broadcast has frozen, or has just ended.
func (h *head) isStalled(now time.Time) bool {
	return h.HasStalled(now) || h.IsEnded && h.wasLive && now.Sub(h.Since) < endedTTL
}

// isSlow reports whether the origin delivers the stream slower than real time. The run must be longer than one pause
// that many viewers have met at once.
func (h *head) isSlow(now time.Time) bool {
	s := &h.slow
	return s.count >= slowSegments && s.last.Sub(s.first) >= h.Target && now.Sub(s.last) < slowTTL
}

// updateHead calls change on the head of a manifest at an origin, and returns the result.
func (t *Tracker) updateHead(manifestID uint64, origin string, change func(h *head)) head {
	id := t.id(resourceKey{of: manifestID, host: origin})
	t.mu.Lock()
	defer t.mu.Unlock()
	h, _ := t.heads.Get(id)
	change(&h)
	t.heads.Add(id, h)
	return h
}

// headID returns the ID under which the manifest in res is watched. A query that the client has not used before may be
// a cache buster, so the path and the names of the segments then identify the manifest.
func (r *Request) headID(res Response) uint64 {
	if r.manifestID != 0 || res.Manifest == nil || SelectingQuery(r.url) == "" {
		return r.id
	}
	family := search.Family(res.LastSegment(r.url))
	return r.tracker.id(resourceKey{pool: r.pool, host: r.host, path: r.path, query: family})
}

// observe updates the head with res. A 304 confirms it.
func (h *head) observe(res Response, now time.Time) {
	if !res.hasPosition() {
		return
	}
	age, hasAge := cachecontrol.FileAge(res.Header)
	isKnown := !h.Since.IsZero()
	if h.Move(res.Manifest.position, now.Add(-age)) {
		h.isDated = hasAge || isKnown
	}
	h.wasLive = h.wasLive || !h.IsEnded
}

// SeeksLiveManifest reports whether res is the manifest of a stalled or slow stream for which other origins should be
// asked now. That is repeated once per target duration, unless the client has seen a newer one. They are also asked
// before the client's manifest steps back. r may be nil.
func (r *Request) SeeksLiveManifest(res Response) (seeks bool) {
	if !r.IsManifest() || !res.hasPosition() && res.StatusCode != http.StatusNotModified { // the cache revalidates
		return false
	}
	now := r.tracker.Now()
	isLiveElsewhere := r.seenAt != res.Origin && r.seen.IsCurrent(now)
	hasJustEnded := res.hasPosition() && res.Manifest.position.IsEnded && r.seen.IsCurrent(now) // which is final
	mayHaveMoved := r.mayHaveMoved(res)
	r.tracker.updateHead(r.headID(res), res.Origin, func(h *head) {
		h.observe(res, now)
		isDue := isLiveElsewhere || hasJustEnded || now.Sub(h.soughtAt) >= max(h.Target, searchCooldown)
		seeks = isDue && (h.isStalled(now) || h.isSlow(now))
		if mayHaveMoved && now.Sub(h.soughtAt) >= searchCooldown {
			seeks = true
		}
		if seeks {
			h.soughtAt = now
		}
	})
	return seeks || r.stepsBack(res)
}

// stepsBack reports whether res is older than what the client has seen, which is too long ago to withhold res.
func (r *Request) stepsBack(res Response) bool {
	return res.isCompared() && res.Manifest.position.IsBefore(r.seen.Position) && !r.IsOutdated(res)
}

// EndsEarly reports whether res is an ended manifest that stops before the position which the named origin, or the
// client's last one, has just served. Its encoder has then stopped while the broadcast went on.
func (r *Request) EndsEarly(res Response, inUse string) bool {
	if !res.hasPosition() || !res.Manifest.position.IsEnded {
		return false
	}
	now := r.tracker.Now()
	last := r.tracker.updateHead(r.headID(res), inUse, func(*head) {}).Progress
	if !last.IsEnded && r.seen.Next > last.Next {
		last = r.seen
	}
	if last.IsEnded || now.Sub(last.Since) > last.Target+endedTTL {
		return false
	}
	age, isDated := cachecontrol.FileAge(res.Header)
	isWrittenSince := isDated && !now.Add(-age).Before(last.Since)
	if last.IsDASH { // a static MPD has another time base
		return !isWrittenSince
	}
	// A recording has its own numbers. An origin that generates playlists dates each with the time of its response.
	isRecording := isWrittenSince && age > 0 && !res.Manifest.position.CanCatchUp(last.Position)
	return res.Manifest.position.Next < last.Next && !isRecording
}

// Observe records a manifest that another edge has fetched from the client's origin. This edge then knows its position
// when it has to ask the origins itself.
func (r *Request) Observe(response *http.Response, text []byte) {
	if r.origin == "" {
		return
	}
	res := Response{response, r.origin, parse(&r.tracker.cfg.Streams.Parser, text)}
	r.tracker.updateHead(r.id, r.origin, func(h *head) { h.observe(res, r.tracker.Now()) })
	if m := res.Manifest; m.hls != nil && res.isCompared() && m.position.Next > r.tail().Last.Sequence {
		age, hasAge := cachecontrol.FileAge(res.Header)
		m.changedAt, m.isDated = r.tracker.Now().Add(-age), hasAge
		r.cacheManifest(res)
		r.recordTail(res)
		r.place(res, false)
	}
}

// CanReplace reports whether res is a live manifest that the viewers of a stalled or slow one can continue with.
// Origins number their segments independently, so one that is not ahead must have been seen to advance.
func (r *Request) CanReplace(res, poor Response) bool {
	if !res.hasPosition() {
		return false
	}
	now := r.tracker.Now()
	isOtherPackager := res.Manifest.IsOtherPackager()
	h := r.tracker.updateHead(r.headID(res), res.Origin, func(h *head) {
		if !isOtherPackager { // whose numbers are not yet final
			h.observe(res, now)
		}
	})
	old := r.tracker.updateHead(r.headID(poor), poor.Origin, func(*head) {})
	isFaster := !h.isSlow(now) || h.slow.took <= old.slow.took*3/4
	switch {
	case isOtherPackager:
		return res.Manifest.isDated && (old.isStalled(now) || r.stepsBack(poor) || (old.isSlow(now) && isFaster))
	case h.IsEnded != old.IsEnded && h.IsEnded, h.isStalled(now):
		return false
	case res.Manifest.continuity == renumbered, r.stepsBack(poor) && r.seen.IsBefore(h.Position):
		return !r.IsOutdated(res)
	case old.isStalled(now):
		return !h.IsEnded && !r.IsOutdated(res) && (h.isDated || old.IsBefore(h.Position))
	case !old.isSlow(now):
		return false
	}
	return isFaster && (h.isDated || h.IsEnded) && (!r.IsOutdated(res) || h.CanCatchUp(old.Position))
}

// SeeksNewerManifest reports whether other origins should be asked, because the named one's version is outdated.
func (r *Request) SeeksNewerManifest(origin string) bool {
	h := r.tracker.updateHead(r.id, origin, func(*head) {})
	return r.tracker.Now().Sub(h.failedAt) >= searchCooldown
}

// RecordNewerManifest records whether a search that SeeksNewerManifest has allowed found one.
func (r *Request) RecordNewerManifest(isFound bool, outdated ...string) {
	if isFound {
		r.tracker.Withheld.Add(1)
		return
	}
	for _, origin := range outdated {
		r.tracker.updateHead(r.id, origin, func(h *head) { h.failedAt = r.tracker.Now() })
	}
}

// TimeSegment measures how long the origin takes to deliver res, if it is a segment of the client's manifest there.
// latency is the time that its header took. r may be nil.
func (r *Request) TimeSegment(res Response, latency time.Duration) {
	if r == nil || r.id != 0 || r.target == 0 || r.origin != res.Origin || !manifest.IsWhole(res.Response) {
		return
	}
	body, ok := res.Body.(*httpclient.Body)
	if !ok || r.isDASH && res.ContentLength < 0 { // a chunked DASH segment may arrive while it is encoded
		return
	}
	body.AfterEnd(func(waited time.Duration) {
		family, now := r.tracker.id(resourceKey{path: search.Family(r.path)}), r.tracker.Now()
		r.tracker.updateHead(r.manifestID, res.Origin, func(h *head) {
			h.slow.add(family, latency+waited, latency+waited > r.target*6/5, now)
		})
	})
}

// add extends or ends the run. The small segments of another rendition do not end it.
func (s *slowRun) add(family uint64, took time.Duration, isSlow bool, now time.Time) {
	switch {
	case !isSlow && family == s.family:
		*s = slowRun{}
	case !isSlow:
	case now.Sub(s.last) >= slowTTL:
		*s = slowRun{family, 1, now, now, took}
	default:
		*s = slowRun{family, s.count + 1, s.first, now, took}
	}
}
