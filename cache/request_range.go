package cache

import (
	"net/http"
	"time"

	"weir/cache/internal/live"
	"weir/cache/rules"
)

// firstSlice returns the slice-aligned range that a fill should fetch for a Range request, or nil to fetch the whole
// object. Requests with credentials are never sliced, because later slices are fetched without them.
func (c *Cache) firstSlice(req *http.Request, o *object, a *fillRequest) *rules.ByteRange {
	if o != nil && !o.meta.Load().Sliced || !a.IsAnonymous() || req.Method != http.MethodGet {
		return nil
	}
	if c.isManifest(a.Class) && o == nil { // a cached one is sliced only if it is too large to parse
		return nil
	}
	headers := req.Header["Range"]
	if len(headers) != 1 || a.byteRange.Header != "" {
		return nil
	}
	specs, ok := rules.ParseRange(headers[0])
	if !ok || specs[0].To == live.OpenRangeEnd { // the object may be growing (RFC 8673)
		return nil
	}
	unit := c.opt.slice()
	if specs[0].From < 0 {
		return &rules.ByteRange{From: -1, To: unit}
	}
	from := specs[0].From / unit * unit
	to := (min(specs[0].To, from+8*unit) + unit - 1) / unit * unit
	return &rules.ByteRange{From: from, To: max(from+unit, to)}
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
	return last.From >= 0 && last.To > m.Size && last.To < live.OpenRangeEnd && c.mayGrow(m)
}

// isRefetchTooLarge reports whether the viewer requests bytes past the end of a large cached object that cannot be
// fetched in slices. A fill would have to download the whole object again.
func (v *viewerRequest) isRefetchTooLarge(m *objectMetadata, d rules.RequestDirectives) bool {
	return !m.Sliced && m.Size >= v.c.opt.slice() && v.c.isRangePastEnd(m, v.req.Header, d)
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
