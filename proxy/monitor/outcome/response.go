package outcome

import (
	"net/http"
	"strings"

	"weir/proxy"
	"weir/proxy/monitor/stream"
)

// SetResponse records the header of an HTTP response. It forgets a refusal that a mode has held back, in favor of
// another mode's response.
func (r *Record) SetResponse(status int, h http.Header) {
	r.Status = status
	r.isOver = status >= http.StatusInternalServerError && h[stream.EventOverHeader] != nil
	if members := h["Cache-Status"]; len(members) > 0 {
		r.Cache = cacheResult(members[len(members)-1])
	}
	if status >= http.StatusBadRequest && h["Via"] != nil {
		r.Reason = OriginStatus
	}
	if r.Refusal == nil {
		return
	}
	if code, _ := r.Refusal.HTTP(); code != status || r.Reason == OriginStatus {
		r.Refusal = nil
	}
}

// cacheResult reads the last member of a Cache-Status header (RFC 9211), which is the one that this edge has added.
func cacheResult(status string) CacheResult {
	status = status[strings.LastIndexByte(status, ',')+1:]
	switch {
	case strings.Contains(status, "detail=stale"):
		return CacheStale
	case strings.Contains(status, "; hit"):
		return CacheHit
	case strings.Contains(status, "fwd=bypass"), strings.Contains(status, "fwd=method"),
		strings.Contains(status, "fwd=request"):
		return CachePass
	case strings.Contains(status, "fwd="):
		return CacheMiss
	}
	return ""
}

// SetFastResponse is SetResponse for the fast path, on which the cache serves only fresh objects and joined fills.
func (r *Record) SetFastResponse(res *proxy.FastResponse) {
	header := proxy.EncodedHeader(res.Header)
	r.Status, r.Refusal = header.Status(), res.Refusal
	r.isOver = r.Status >= http.StatusInternalServerError && header.Has(stream.EventOverHeader)
	members := header.Get("Cache-Status")
	if members == nil {
		return
	}
	r.Cache = CacheHit
	if res.Wait != nil {
		r.Cache = cacheResult(string(members))
	}
	if r.Status >= http.StatusBadRequest {
		r.Reason = OriginStatus
	}
}
