package cache

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/keys"
)

// The segments of a live stream may be byte ranges of one growing file. Its validators change with every write, so its
// slices cannot be combined. Each listed range is therefore an object of its own, which holds one 206 response as the
// origin sent it.

// rangeSeparator stands between the key ID of a file and a Range header, in the key ID of a listed range. No URL
// contains it, and the ID keeps the file's path.
const rangeSeparator = "?\n"

// fileID returns the key ID of the URL that the object is of, without the ignored parameters.
func (m *objectMetadata) fileID() string {
	id, _, _ := strings.Cut(m.Key, rangeSeparator)
	return cmp.Or(m.SharedID, id)
}

// onListedRanges records the newly listed byte ranges of a file, and drops the copies that are too short for them.
func (c *Cache) onListedRanges(manifest *objectMetadata, id string, list []rules.ByteRange) {
	end := list[len(list)-1].To
	c.store.loadStubs(id)
	for _, o := range c.store.table.variants(id) {
		if size := o.meta.Load().Size; size >= 0 && size < end {
			o.purge(false)
		}
	}
	if !manifest.Class.IsLive() {
		c.live.EndRanges(id)
		return
	}
	c.live.AddRanges(id, list, ownerKey(keys.PathOf(manifest.Path)))
}

// lookupRange looks up a request for a range of a growing file. whole is the result for the file, which is used if it
// has the bytes or the range is not listed.
func (v *viewerRequest) lookupRange(q lookupRequest, whole lookupResult, now time.Time) lookupResult {
	r, f := &v.byteRange, whole
	if !whole.has(r) && v.c.live.IsListed(r) {
		header := rangeHeader(r.ByteRange)
		q.key.ID += rangeSeparator + header
		if own := v.c.lookup(&q, now); !own.uncacheableUntil.After(now) {
			r.Header, f = header, own
		}
	}
	switch {
	case f.object == nil:
	case r.IsComplete(f.meta.ContentRange): // VLC always sends no-cache, and a growing file never gets a 304
		f.usability = f.meta.usability(now, noDirectives)
	case f.meta.isOutdatedFor(r):
		f.object.purge(false)
		return lookupResult{}
	}
	return f
}

// has reports whether the cached file has the range, or is a streamed response that will have it.
func (f *lookupResult) has(r *live.RangeRequest) bool {
	if f.usability != rules.Usable || f.meta.Status != http.StatusOK {
		return false
	}
	end := r.NeededEnd()
	return f.meta.Size < 0 || end <= f.meta.Size && !f.object.HasGap(r.From, end)
}

// isOutdatedFor reports whether the response lacks bytes of the range that were listed after it was requested.
func (m *objectMetadata) isOutdatedFor(r *live.RangeRequest) bool {
	if !r.IsValid() {
		return false
	}
	if m.Status == http.StatusOK {
		return m.Size >= 0 && r.Outdates(m.Size, m.Asked)
	}
	s, _, _ := rules.ParseContentRange(m.ContentRange)
	return r.Outdates(s.To, m.Asked)
}

// rejectPastEnd answers a request for an unlisted range with 416 if the origin has just reported a smaller file. It
// reports whether it did.
func (v *viewerRequest) rejectPastEnd(now time.Time) bool {
	size, ok := v.byteRange.IsPastEnd(now)
	if !ok {
		return false
	}
	v.w.Header().Set("Content-Range", rules.ContentRange(rules.ByteRange{}, size))
	v.respondError(http.StatusRequestedRangeNotSatisfiable, "Range Not Satisfiable")
	return true
}

// handleRange handles a response for a range that is neither stored nor passed on, and reports whether it did.
// The waiting viewers then repeat their lookup.
func (t *fillResponse) handleRange() bool {
	r, code := &t.request.byteRange, t.res.StatusCode
	s, size, ok := rules.ParseContentRange(t.res.Header.Get("Content-Range"))
	isPartial, isPastEnd := code == http.StatusPartialContent, code == http.StatusRequestedRangeNotSatisfiable
	if r.Header == "" {
		if !isPastEnd || !ok || size > r.From {
			return false
		}
		r.RecordSize(size, t.responseTime)
		t.finish(outcomeRetry, nil)
		return true
	}
	isShort := (isPartial || isPastEnd) && max(s.To, r.From) < r.ListedEnd()
	switch {
	case code == http.StatusOK, isPartial && !r.IsAnsweredBy(t.res): // slices cope with such origins
		t.finish(outcomeRetry, t.markUncacheable)
	case isShort && !t.noCache && t.res.Header["Cache-Status"] != nil: // an upstream cache trusts an older size
		t.c.hints.changed.Add(t.request.Key.ID, struct{}{})
		t.finish(outcomeRetry, nil)
	default:
		return false
	}
	return true
}

// isListedRange reports whether a response with this status is about a listed range, rather than about its file.
func (t *fillResponse) isListedRange(status int) bool {
	return t.request.byteRange.Header != "" &&
		(status == http.StatusPartialContent || status == http.StatusRequestedRangeNotSatisfiable)
}

// setRangeVerdict gives the response for a listed range the lifetime of a segment. One that depends on the file's
// current size gets at most live.SizeTTL.
func (t *fillResponse) setRangeVerdict(m *objectMetadata) {
	m.ContentRange = cmp.Or(m.ContentRange, t.res.Header.Get("Content-Range"))
	if m.Class == media.Other {
		m.Class = media.Segment
		t.setVariant(m)
	}
	status := m.Status
	m.Status = http.StatusOK
	t.setVerdict(m, m.Status, t.res.Header)
	m.Status = status
	if !t.request.byteRange.IsComplete(m.ContentRange) {
		v := &m.Verdict
		v.Fresh, v.SWR, v.SIE = min(v.Fresh, live.SizeTTL), 0, 0
	}
}
