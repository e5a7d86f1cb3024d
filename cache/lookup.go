package cache

import (
	"net/http"
	"slices"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/format/playlist"
)

// A lookupRequest holds the parts of a request that select a cached object.
type lookupRequest struct {
	key        keys.Key
	path       string // canonical
	query      string // the viewer's, of which key may leave some out
	options    pathOptions
	directives rules.RequestDirectives
	req        *http.Request      // nil on the fast path, where headers are not parsed
	fast       *proxy.FastRequest // nil elsewhere
}

// A lookupResult is the cached object for a request, and how it may be used.
type lookupResult struct {
	object           *object // nil on a miss
	meta             *objectMetadata
	denial           sharing.Denial
	usability        rules.ReusePolicy // MustValidate unless the object may be served
	isApplicable     bool              // only its age or the request's directives can keep the object from being served
	uncacheableUntil time.Time         // until then, requests for this key bypass the cache
}

// isServable reports whether the object may be served without waiting for the origin.
func (f *lookupResult) isServable() bool { return f.usability != rules.MustValidate }

var noDirectives = rules.RequestDirectives{MaxAge: -1, MinFresh: -1, MaxStale: -1}

// lookup finds the cached object for q and decides whether it may be served. On the fast path it never blocks, so it
// misses objects whose metadata is only on disk.
func (c *Cache) lookup(q *lookupRequest, now time.Time) (f lookupResult) {
	if q.options.isBypassed {
		return lookupResult{uncacheableUntil: now.Add(uncacheableTTL)}
	}
	var viewerHeader http.Header
	if q.req == nil {
		f.object, f.meta = c.findInvariant(q, now)
	} else {
		viewerHeader = q.req.Header
		f.object, f.meta, f.uncacheableUntil = c.find(q, now)
	}
	if f.object == nil || f.meta.isOutdatedByRule(q.options.ttl, now) || c.isForOtherQuery(q.key, f.meta) {
		return f
	}
	if c.isWithheldFrom(q, f.meta) {
		return f
	}
	f.denial = c.denialOf(q.key, f.meta)
	if f.denial != sharing.NotDenied && viewerHeader[sharing.CheckedHeader] != nil { // it was for another request
		return f
	}
	isForViewer := f.denial == sharing.NotDenied || c.canShareDenial(q, &f)
	if isForViewer && !c.isRangePastEnd(f.meta, viewerHeader, q.directives) {
		f.usability, f.isApplicable = f.meta.usability(now, q.directives), true
	}
	return f
}

// isHit reports whether f, the result of the lookup q, serves the request as it is: without waiting, and without asking
// the origin. planBody then chooses its form. The fast path serves nothing else; for the rest, see lookUp.
func (c *Cache) isHit(q *lookupRequest, f *lookupResult, now time.Time) bool {
	m := f.meta
	if f.usability != rules.Usable || m.Size < 0 {
		return false
	}
	// An error may be a refusal of what the fill has left out. Only ServeHTTP can see whether the viewer has more.
	mayBeRefusal := f.denial != sharing.NotDenied || m.isFailure()
	switch {
	case mayBeRefusal && (q.req != nil || !c.sharing.IsPublic(q.key, q.path)):
		return false
	case (m.NeedsQuery || f.denial != sharing.NotDenied) && q.query != q.key.Query:
		return false
	}
	return !c.isRejectedAsFrozen(m, now) && !c.lacksCookie(m)
}

// find returns the cached object for a request, and the time until which its key is marked uncacheable. For a live
// playlist it may return a newer version that is cached under another key, such as that of a blocking reload. It does
// so only if that version needs no revalidation, which a fill for this key could not provide.
func (c *Cache) find(q *lookupRequest, now time.Time) (*object, *objectMetadata, time.Time) {
	k, req := q.key, q.req
	if o, m := c.newerVersion(k, req.URL.Path, req.Header, now); o != nil && !c.isWithheldFrom(q, m) {
		if m.usability(now, q.directives) != rules.MustValidate {
			return o, m, time.Time{}
		}
	}
	o, uncacheableUntil := c.store.findOrLoad(k.ID, req.Header)
	if o == nil && c.store.hasLegacy.Load() {
		o = c.adoptLegacy(k, req)
	}
	if o != nil && o.mayBeUnparsed.Load() && c.isUnparsedManifest(o) {
		o.purge(false)
		o = nil
	}
	if o == nil {
		return nil, nil, uncacheableUntil
	}
	return o, o.meta.Load(), uncacheableUntil
}

// findInvariant returns the object that every request for the key gets, or nil if the choice depends on request
// headers.
func (c *Cache) findInvariant(q *lookupRequest, now time.Time) (*object, *objectMetadata) {
	o, m := c.newerVersion(q.key, q.path, nil, now)
	if o == nil {
		all := c.copiesForFastPath(c.store.table.variants(q.key.ID), q)
		if len(all) > 1 { // the personal copy of a first viewer may remain beside the shared one
			all = slices.DeleteFunc(slices.Clone(all), func(o *object) bool { return o.meta.Load().isForOther(q.fast) })
		}
		if len(all) != 1 {
			return nil, nil
		}
		o, m = all[0], all[0].meta.Load()
	}
	if len(m.Vary) > 0 && !m.isCopyFor(q.fast) {
		return nil, nil
	}
	return o, m
}

// isCopyFor reports whether the object varies only by the scheme, and by the viewer if it is that one's personal copy.
func (m *objectMetadata) isCopyFor(p *proxy.FastRequest) bool {
	isOther := func(name string) bool { return name != sharing.SchemeHeader && name != sharing.ViewerHeader }
	return !slices.ContainsFunc(m.Vary, isOther) && !m.isForOther(p)
}

// isForOther reports whether the object is the personal copy of another viewer.
func (m *objectMetadata) isForOther(p *proxy.FastRequest) bool {
	if !m.isPersonal() {
		return false
	}
	id := sharing.ViewerID(p.Viewer.Addr.Addr(), p.Query, p.Referer)
	return string(id[:]) != m.Asks.Get(sharing.ViewerHeader)
}

// isRangePastEnd reports whether the request is for bytes beyond the cached object that the origin may have by now.
// That is any unsatisfiable range, or a partly satisfiable one of an object that may be growing.
func (c *Cache) isRangePastEnd(m *objectMetadata, viewerHeader http.Header, d rules.RequestDirectives) bool {
	headers := viewerHeader["Range"]
	if len(headers) != 1 || m.Size < 0 || m.Status != http.StatusOK || d.OnlyIfCached ||
		rules.IsSimpleRangeWithin(headers[0], m.Size) || time.Since(m.Answered) < live.SizeTTL ||
		!rules.IfRangeMatches(viewerHeader, m.Header) {
		return false
	}
	specs, ok := rules.ParseRange(headers[0])
	if !ok {
		return false
	}
	if spans, whole := rules.Resolve(specs, m.Size); len(spans) == 0 && !whole {
		return true
	}
	last := specs[len(specs)-1]
	if last.To%c.opt.slice() == 0 && c.isWholeSegment(m) { // another edge has rounded the range up
		return false
	}
	return last.From >= 0 && last.To > m.Size && last.To < live.OpenRangeEnd && c.mayGrow(m)
}

// isRefetchTooLarge reports whether the viewer requests bytes past the end of a large cached object that cannot be
// fetched in slices. A fill would have to download the whole object again.
func (v *viewerRequest) isRefetchTooLarge(m *objectMetadata, d rules.RequestDirectives) bool {
	return !m.Sliced && m.Size >= v.c.opt.slice() && v.c.isRangePastEnd(m, v.req.Header, d)
}

// isWholeSegment reports whether a playlist lists the file without a byte range, so that it is complete.
func (c *Cache) isWholeSegment(m *objectMetadata) bool {
	_, isRanged := c.live.OwnerKeyOf(m.fileID())
	return !isRanged && c.live.Streams.Lookup(m.streamName()) != nil
}

// mayGrow reports whether the file may still be appended to: a live playlist lists it, or it had just been modified
// when it was fetched.
func (c *Cache) mayGrow(m *objectMetadata) bool {
	if of := c.live.Streams.Lookup(m.streamName()); of != nil && of.Live() {
		return true
	}
	age, ok := m.fileAge()
	return ok && age < 10*time.Second
}

const (
	// maxJoinDelay is how long after the start of a continuous live stream, such as HTTP radio, a new viewer may still
	// get it from its first byte. Viewers that arrive within that time share one origin request.
	maxJoinDelay = 2 * time.Second
	// maxNumberedJoinDelay is used instead of maxJoinDelay if the file name ends in a number, because such a file may
	// be a media segment and not a continuous stream.
	maxNumberedJoinDelay = 4 * time.Second
)

// isOngoingBroadcast reports whether o is a continuous live stream that started too long ago for a new viewer to join
// at its first byte. Radio and TV over HTTP look like files without a Content-Length. They are recognized by their low
// bit rate, by the lack of a validator, and because neither their name nor a playlist marks them as a segment.
func (c *Cache) isOngoingBroadcast(o *object, m *objectMetadata, now time.Time) bool {
	if !m.mayBeBroadcast() {
		return false
	}
	since := now.Sub(m.Answered)
	if since < maxJoinDelay || since < maxNumberedJoinDelay && live.EndsInNumber(m.Path) {
		return false
	}
	return c.live.ManifestOf(m.streamName()) == nil && o.IsRealTime(since)
}

// mayBeBroadcast reports whether the object's headers and name are consistent with a continuous live stream.
func (m *objectMetadata) mayBeBroadcast() bool {
	return m.Size < 0 && m.Class == media.Segment && !m.Verdict.Explicit && rules.ConditionalHeader(m.Header) == nil &&
		!playlist.IsSegmentName(m.Path)
}

// A link that drops every packet fails a fill only after its timeout. Media that would then be served stale is served
// sooner, while the fill goes on.

const (
	// staleWait is how long a request waits for a revalidation before it gets the stale object.
	staleWait = time.Second
	// silenceTTL is how long after such a wait other requests skip theirs, unless the upstream responds. A player
	// needs several files in a row to start.
	silenceTTL = 5 * time.Second
)

// canStandIn reports whether the expired object of f may be served before its revalidation has failed.
func (v *viewerRequest) canStandIn(f *lookupResult, d rules.RequestDirectives, now time.Time) bool {
	if !f.isApplicable || f.object.wasRefused.Load() || d != noDirectives {
		return false
	}
	m := f.meta
	isMedia := m.Status == http.StatusOK && v.c.hasMediaRules(m.Class) && !m.Class.IsLive()
	// A purge or a restart of the stream leaves no lifetime, and a file that may have been incomplete gets a short one.
	isTrusted := m.Verdict.Fresh > live.MinCompleteAge || m.Verdict.Fresh > 0 && m.Verdict.Explicit
	lacksOnlyVerdict := m.Status == http.StatusOK && m.age(now) < m.Verdict.Fresh && !m.Class.IsLive()
	isCandidate := isMedia && isTrusted || lacksOnlyVerdict
	if !isCandidate || !v.mayContinue(m, now) {
		return false
	}
	u := f.object.Usage()
	return max(u.Memory, u.Disk) >= m.Size && m.Verdict.CanServeOnError(m.age(now), true)
}

func (c *Cache) noteSilence() { c.silentUntil.Store(time.Now().Add(silenceTTL).UnixNano()) }

// isUpstreamSilent reports whether a request has recently waited staleWait in vain, with no response since.
func (c *Cache) isUpstreamSilent(now time.Time) bool { return now.UnixNano() < c.silentUntil.Load() }

// noteRefusal keeps the cached object from standing in once the origin has withheld it from any viewer, and ends the
// verdict on the fill's leader. An origin that takes longer than staleWait to refuse would otherwise never be obeyed.
func (f *cacheFill) noteRefusal(res *http.Response) {
	isFile := res.StatusCode < http.StatusMultipleChoices && !sharing.IsHTML(res.Header)
	if f.cached != nil && !isFile && res.StatusCode != http.StatusNotModified && !sharing.IsFailure(res) {
		f.cached.wasRefused.Store(true)
		f.c.verdicts.Revoke(f.cached.meta.Load().viewerAt(f.request.Client))
	}
}
