package consistency

import (
	"cmp"
	"net/http"
	"time"

	"go.uber.org/zap"

	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

// Origins cut and number their segments independently, often under the same names. A client is therefore placed at one
// origin for each manifest, and gets the segments from there, whatever the load.

const (
	// maxPlacements limits each table of placements, at about 250 bytes for an entry. A client that is evicted is
	// placed again by hashing, and so moves only if it had moved before.
	maxPlacements = 1 << 16
	// placementTTL is how long a placement lasts without a request.
	placementTTL = 5 * time.Minute
	// pinTTL is how long a client stays away from a preferred origin whose manifest was outdated.
	pinTTL = time.Minute
	// idleTimeout is how long after a reload is due a placement yields to that of another rendition or edge.
	idleTimeout = 10 * time.Second
)

// A placement says where a client gets a manifest and its segments.
type placement struct {
	origin       string
	manifestID   uint64
	sharedID     uint64
	target       time.Duration // segment duration; 0 if unknown
	hasSetCookie bool
	isDASH       bool
	usedAt       time.Time
	pinnedUntil  time.Time
}

func (p placement) isIdle(now time.Time) bool { return now.Sub(p.usedAt) >= p.target+idleTimeout }

// A viewing is the state of one client of one manifest.
type viewing struct {
	placement
	family uint64            // key of the placement of its segments; may be 0
	seen   manifest.Progress // the furthest position that the client has been served
	seenAt string            // the origin of that version
}

// placeID returns the key of the client's placement for a manifest, one family of its segments, or a stream's folder.
func (r *Request) placeID(name, family string) uint64 {
	return r.tracker.id(resourceKey{pool: r.pool, host: r.host, path: name, query: family, client: r.client})
}

// locateSegment finds the placement of a file. Its family comes first, since the query may select one of several
// playlists at a path.
func (r *Request) locateSegment(f manifest.File) {
	t := r.tracker
	r.placementID = r.placeID(f.Manifest, search.Family(r.path))
	r.placement = t.placementOf(r.placementID)
	if r.origin == "" && f.Manifest != "" {
		r.placementID = r.placeID(f.Manifest, "")
		r.placement = t.placementOf(r.placementID)
	}
	r.playlist, r.listedBy = f.Manifest, r.placement.sharedID
	if f.IsLive && !f.IsDASH && f.Duration > 0 {
		r.stream = streamOf(r.path, f).stream
	}
	if r.origin == "" {
		r.placement = t.placementOf(r.placeID(f.Referrer.Folder, ""))
	}
}

// locateManifest finds the placement of a manifest. A viewer that changes streams in a folder stays at its origin. The
// cache is one client for all streams, which may share a folder and must still be spread. Its fills follow a
// multivariant playlist only if that sets a cookie, which takes the viewers' own requests to its origin.
func (r *Request) locateManifest(f manifest.File) {
	t, now := r.tracker, r.tracker.Now()
	if v, _ := t.viewings.Get(r.viewingID); now.Sub(v.usedAt) < placementTTL {
		r.viewing = v
	}
	switch {
	case r.client.IsValid() && r.isIdle(now):
		r.origin = cmp.Or(t.placementOf(r.placeID(f.Referrer.Folder, "")).origin, r.origin)
	case r.origin == "" && f.Top != r.path:
		if top := t.placementOf(r.placeID(f.Top, "")); top.hasSetCookie {
			r.origin = top.origin
		}
	}
	if last := r.own.tail(r.sharedID, now).Origin; r.origin == "" && last != unknownOrigin {
		r.origin = last // of the process before an upgrade
	}
}

func (t *Tracker) placementOf(id uint64) placement {
	if p, _ := t.placements.Get(id); t.Now().Sub(p.usedAt) < placementTTL {
		return p
	}
	return placement{}
}

// ManifestOrigin returns the origin of the manifest that r is for, or of the live one that lists its file, or "".
// r may be nil.
func (r *Request) ManifestOrigin() string {
	switch {
	case r == nil, !r.isLive && !r.IsManifest():
		return ""
	case r.IsManifest() && SelectingQuery(r.url) != "": // the other edge would place all playlists at this path
		return ""
	case r.IsManifest():
		return cmp.Or(r.origin, r.siblings.origin)
	}
	return r.tracker.placementOf(r.placementID).origin
}

// Adopt places r at the ManifestOrigin of another edge. It returns false for a segment that is placed elsewhere.
func (r *Request) Adopt(origin string) bool {
	if r.IsManifest() {
		r.place(Response{Response: &http.Response{}, Origin: origin}, false)
		return true
	}
	t, now := r.tracker, r.tracker.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.placementOf(r.placementID)
	if p.origin != origin && !p.isIdle(now) {
		return false
	}
	p.origin, p.usedAt = origin, now
	t.placements.Add(r.placementID, p)
	return true
}

// Placement returns the origin that the request belongs to, or "". Unless isFirm is set, the client returns from a
// backup to a preferred origin. r may be nil.
func (r *Request) Placement() (origin string, isFirm bool) {
	if r == nil {
		return "", false
	}
	p := r.placement
	if r.siblings.origin != "" {
		p = r.siblings
	}
	return p.origin, r.id == 0 || r.tracker.Now().Before(p.pinnedUntil)
}

// IsOutdated reports whether res is an older manifest than the client has seen. r may be nil.
func (r *Request) IsOutdated(res Response) bool {
	if r == nil || !res.isCompared() {
		return false
	}
	return res.Manifest.isUnusable() ||
		r.seen.Supersedes(res.Manifest.position, res.Origin != r.seenAt, r.tracker.Now())
}

// Serve records res as the response to the request. If it is outdated, it is replaced with the version that the client
// has seen, so that the player pauses until the origin catches up. If the origin lags further, the stream has probably
// restarted, and players handle a jump better than an error. isFlight is true if an origin that was asked earlier had
// an outdated or stalled version. r may be nil.
func (r *Request) Serve(res Response, isFlight bool) {
	isManifest := res.Manifest != nil || res.StatusCode == http.StatusNotModified
	if r == nil || r.id == 0 || !isManifest {
		return
	}
	t := r.tracker
	t.serveMu.Lock()
	defer t.serveMu.Unlock()
	res.Manifest = r.commitMove(res)
	// Only the first attempt has been observed, and all later responses may be 304s.
	t.updateHead(r.id, res.Origin, func(h *head) { h.observe(res, t.Now()) })
	switch {
	case !r.IsOutdated(res):
		r.cacheManifest(res)
		r.recordTail(res)
	case !r.serveCached(res):
		r.logRegression(res)
	case res.Manifest.isUnusable(): // the segments are still those of the other origin
		t.Withheld.Add(1)
		res.Origin = r.seenAt
	default:
		t.Withheld.Add(1)
	}
	hasMoved := r.place(res, isFlight)
	if res.hasPosition() && !res.Manifest.position.IsEnded {
		r.shareStream(res.Origin, hasMoved)
	}
}

// place makes the origin of res that of the client's later requests. It reports whether the other renditions of the
// stream have to follow.
func (r *Request) place(res Response, isFlight bool) (hasMoved bool) {
	t, now := r.tracker, r.tracker.Now()
	f := t.cfg.Streams.Lookup(r.path)
	name := cmp.Or(f.Manifest, r.path)
	t.mu.Lock()
	defer t.mu.Unlock()
	v, _ := t.viewings.Peek(r.viewingID)
	before := v.origin
	v.origin, v.manifestID, v.sharedID, v.usedAt = res.Origin, r.id, r.sharedID, now
	v.hasSetCookie = v.hasSetCookie || res.Header["Set-Cookie"] != nil
	if isFlight {
		v.pinnedUntil = now.Add(pinTTL)
	}
	if res.Manifest != nil {
		v.target, v.isDASH = res.Manifest.position.Target, res.Manifest.position.IsDASH
		if last := res.LastSegment(r.url); last != "" {
			v.family = r.placeID(name, search.Family(last))
		}
	}
	if res.isCompared() {
		v.advance(res, now)
	}
	t.viewings.Add(r.viewingID, v)
	t.placements.Add(r.placeID(f.Referrer.Folder, ""), v.placement)
	t.placements.Add(r.placeID(name, ""), v.placement)
	if v.family != 0 {
		t.placements.Add(v.family, v.placement)
	}
	return r.placeStream(res, before, v.placement)
}

// advance records the position of a manifest that is served. Responses may complete out of order, so an older position
// is ignored while the newer one is current.
func (v *viewing) advance(res Response, now time.Time) {
	switch p := res.Manifest.position; {
	case res.Manifest.isUnusable():
	case p.IsEnded:
		v.seen, v.seenAt = manifest.Progress{}, ""
	case !v.seen.Supersedes(p, res.Origin != v.seenAt, now):
		v.seen.Move(p, now)
		v.seenAt = res.Origin
	}
}

func (r *Request) logRegression(res Response) {
	t := r.tracker
	t.Regressed.Add(1)
	t.warning.Do(func() {
		t.cfg.Log.Warn("playlist moved backward: no origin has reached the last served sequence number",
			zap.String("path", r.path), zap.String("origin", res.Origin),
			zap.Uint64("sequence", res.Manifest.position.Next), zap.Uint64("before", r.seen.Next))
	})
}
