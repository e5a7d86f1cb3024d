package cache

import (
	"net/http"
	"time"

	"weir/cache/rules"
)

// firstSlice is the slice to ask for when nothing is known of an object of which a
// range is wanted; nil asks for all of it. Viewers who say who they are get all of it
// or their own.
func (c *Cache) firstSlice(req *http.Request, o *object, a *fillRequest) *rules.ByteRange {
	if o != nil && !o.meta.Load().Sliced || !a.isAnonymous() || req.Method != http.MethodGet {
		return nil
	}
	headers := req.Header["Range"]
	if len(headers) != 1 {
		return nil
	}
	specs, ok := rules.ParseRange(headers[0])
	if !ok || specs[0].To == openRangeEnd { // RFC 8673: it may be growing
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

// endsFor is for how long the origin's word counts on where an object ends: whoever asks for more in
// that time is told what is known.
const sizeTTL = time.Second

// beyond reports whether a range is asked for that a stored object does not have. The origin may have
// it: files grow, and of those that may be growing even a part is not enough.
func (c *Cache) isRangePastEnd(m *meta, viewerHeader http.Header, d rules.Directives) bool {
	headers := viewerHeader["Range"]
	if len(headers) != 1 || m.Size < 0 || m.Status != http.StatusOK || d.OnlyIfCached ||
		rules.IsSimpleRangeWithin(headers[0], m.Size) || time.Since(m.Answered) < sizeTTL || !rules.IfRangeMatches(viewerHeader, m.Header) {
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
	return last.From >= 0 && last.To > m.Size && last.To < openRangeEnd && c.mayGrow(m)
}

// tooMuch reports whether all of an object would be asked for because of a range behind its
// end.
func (v *viewerRequest) isRefetchTooLarge(m *meta, d rules.Directives) bool {
	return !m.Sliced && m.Size >= v.c.opt.slice() && v.c.isRangePastEnd(m, v.req.Header, d)
}

// grows reports whether an object may still be written to: a live playlist lists it, or it had
// just been changed when the origin was asked.
func (c *Cache) mayGrow(m *meta) bool {
	if of := c.live.streams.Lookup(m.streamName()); of != nil && of.Live() {
		return true
	}
	changed, ok := rules.HeaderDate(m.Header, "Last-Modified")
	return ok && rules.DateOf(m.Header, m.Answered).Sub(changed) < 10*time.Second
}
