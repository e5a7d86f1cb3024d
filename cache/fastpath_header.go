package cache

import (
	"net/http"
	"strconv"
	"time"

	"weir/cache/internal/cors"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/forward"
)

// A hitForm is a form in which the fast path serves an object.
type hitForm uint8

const (
	wholeForm hitForm = iota
	notModifiedForm
	rangeForm
	gzipForm
	hitForms // their number
)

// form returns the form of a plan for the fast path.
func (b *responseBodyPlan) form() hitForm {
	switch {
	case b.code == http.StatusNotModified:
		return notModifiedForm
	case len(b.ranges) > 0:
		return rangeForm
	case b.isGzip:
		return gzipForm
	}
	return wholeForm
}

// A serializedHeader is the serialized response header for one objectMetadata and one hitForm, without the fields that
// setHeader adds to each hit.
type serializedHeader struct {
	meta     *objectMetadata
	decision cachingDecision
	text     []byte // nil if the object cannot use the fast path
	corsAt   int    // offset of the CORS headers for all sites, which end text
}

// setHeader sets the header for h.plan. It returns false if that needs ServeHTTP.
func (h *fastPathResponse) setHeader(q *lookupRequest, now time.Time) bool {
	c, p, m := h.cache, q.fast, h.meta
	header := c.cachedHeader(&h.plan, m, c.decisionOn(m, p.Query, &q.options))
	if header.text == nil {
		return false
	}
	b := append(h.buf[:0], header.text...)
	if header.corsAt < len(b) {
		g, ok := c.grantOfHit(q, m, now)
		if !ok {
			return false
		}
		if g != nil {
			b = append(b[:header.corsAt], g.Text...)
		}
	}
	if header.decision.isKeptByRule {
		b = append(b, c.fastPath.dateField(now)...)
	} else {
		b = strconv.AppendInt(append(b, "Age: "...), int64(m.age(now)/time.Second), 10)
	}
	if h.plan.length >= 0 {
		b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), h.plan.length, 10)
	}
	if h.plan.contentRange != "" {
		b = append(append(b, "\r\nContent-Range: "...), h.plan.contentRange...)
	}
	b = append(b, "\r\nCache-Status: "...)
	for _, before := range m.Header["Cache-Status"] {
		b = append(append(b, before...), ", "...)
	}
	h.status.setLifetimes(m, now)
	h.buf = append(h.status.appendMember(b, c.id), "\r\n\r\n"...)
	h.Header = h.buf
	return true
}

// cachedHeader returns the serialized header for m in the form of b, rendering it on first use.
func (c *Cache) cachedHeader(b *responseBodyPlan, m *objectMetadata, d cachingDecision) *serializedHeader {
	cached := &b.o.headers[b.form()]
	if h := cached.Load(); h != nil && h.meta == m && h.decision == d {
		return h
	}
	text := c.renderHeader(b, m, d)
	h := &serializedHeader{m, d, text, len(text)}
	if text != nil && c.hasMediaRules(m.Class) {
		fields := http.Header{}
		cors.SetHeaders(fields, nil, m.CORSBySite)
		h.text = forward.AppendFields(text, fields)
	}
	cached.Store(h)
	return h
}

// renderHeader serializes the status line and the constant headers (RFC 9112 §4, §5). It returns nil if they need
// net/http.
func (c *Cache) renderHeader(b *responseBodyPlan, m *objectMetadata, d cachingDecision) []byte {
	status := http.StatusText(b.code)
	if status == "" || b.code < http.StatusOK || b.code == http.StatusNoContent {
		return nil
	}
	headers := http.Header{}
	c.setCommonHeader(headers, m)
	d.apply(headers)
	b.adjustHeader(headers, m)
	delete(headers, outcome.IDHeader) // older releases have stored it
	line := []byte("HTTP/1.1 " + strconv.Itoa(b.code) + " " + status + "\r\n")
	return forward.AppendFields(line, headers, "Age", "Cache-Status", "Content-Length")
}
