package consistency

import (
	"hash/maphash"
	"net/http"
	"time"
)

const (
	// A live playlist has stalled after stallTargets target durations without a new segment, which RFC 8216 §6.2.1
	// requires after 1.5, but no sooner than minStallTime.
	stallTargets = 3
	minStallTime = 3 * time.Second
	// endedTTL is how long after its end at one origin a broadcast is looked for at the others.
	endedTTL = time.Minute
)

// A playlistHead is the newest position of one origin's version of a playlist.
type playlistHead struct {
	playlistInfo
	since    time.Time // when it reached that position, or was first seen there
	isDated  bool      // since is the time of a change
	wasLive  bool
	soughtAt time.Time // when its stall last started a search
}

// isStalled reports whether the origin's broadcast has frozen, or has just ended.
func (h *playlistHead) isStalled(now time.Time) bool {
	if h.ended {
		return h.wasLive && now.Sub(h.since) < endedTTL
	}
	return now.Sub(h.since) > max(stallTargets*h.target, minStallTime)
}

// observe returns the head of the playlist at the origin of res, after updating it with res and then calling change,
// which may be nil. Without a playlist, res confirms the head that is known. ok is false if there is none.
func (r *Request) observe(res Response, change func(h *playlistHead)) (h playlistHead, ok bool) {
	t := r.tracker
	id := maphash.Comparable(t.seed, struct {
		playlist uint64
		origin   string
	}{r.playlistID, res.Origin})
	t.mu.Lock()
	defer t.mu.Unlock()
	h, ok = t.heads.Get(id)
	if body := res.playlist(); body != nil {
		h.update(body.info, res.Header, ok, t.Now())
	} else if !ok {
		return h, false
	}
	if change != nil {
		change(&h)
	}
	t.heads.Add(id, h)
	return h, true
}

// update moves the head to a playlist with the given response header. isKnown is false for the first one.
func (h *playlistHead) update(info playlistInfo, header http.Header, isKnown bool, now time.Time) {
	if !isKnown || h.next != info.next || h.ended != info.ended {
		age, hasAge := ageOf(header)
		h.since, h.isDated = now.Add(-age), hasAge || isKnown
	}
	h.playlistInfo, h.wasLive = info, h.wasLive || !info.ended
}

// ageOf returns the time since the last change of a response's file, by the origin's own clock.
func ageOf(h http.Header) (age time.Duration, ok bool) {
	modified, err1 := http.ParseTime(h.Get("Last-Modified"))
	date, err2 := http.ParseTime(h.Get("Date"))
	if err1 != nil || err2 != nil {
		return 0, false
	}
	return max(0, date.Sub(modified)), true
}

// SeeksLivePlaylist reports whether res is a stalled playlist for which other origins should be asked now. That is
// repeated once per target duration, unless another origin is known to have a newer one. r may be nil.
func (r *Request) SeeksLivePlaylist(res Response) (seeks bool) {
	if r == nil || res.playlist() == nil && res.StatusCode != http.StatusNotModified { // the cache revalidates
		return false
	}
	now := r.tracker.Now()
	isLiveElsewhere := r.progress.origin != res.Origin && r.progress.isCurrent(now)
	r.observe(res, func(h *playlistHead) {
		isDue := isLiveElsewhere || now.Sub(h.soughtAt) >= max(h.target, searchCooldown)
		seeks = h.isStalled(now) && isDue
		if seeks {
			h.soughtAt = now
		}
	})
	return seeks
}

// CanReplace reports whether res is a live playlist that viewers of the stalled one can continue with. Origins number
// their segments independently, so one that is not ahead must have been seen to advance.
func (r *Request) CanReplace(res, stalled Response) bool {
	if res.playlist() == nil {
		return false
	}
	h, _ := r.observe(res, nil)
	if h.ended || h.isStalled(r.tracker.Now()) || r.isStale(res) {
		return false
	}
	old, _ := r.observe(stalled, nil)
	return h.isDated || old.isBefore(h.playlistPosition)
}
