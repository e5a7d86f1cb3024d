package cache

import (
	"net/http"
	"time"

	"weir/proxy/search"
)

// Object stores and CDNs have their own statuses for what a web server reports with 404 and 503. The cache shields them
// in the same way.

const (
	// minRetryAfter and maxRetryAfter bound how long a URL is not requested again after a 429.
	minRetryAfter = time.Second
	maxRetryAfter = 10 * time.Second
)

// mayLackFile reports whether a response can mean that the file does not exist. An object store that may not be listed
// answers a missing key and a denied request with the same 403.
func mayLackFile(res *http.Response) bool { return search.OfHTTP(res).Verdict == search.Lacks }

// isMissingKey reports whether res is the 403 of an object store for a media file whose neighbors need no credentials.
// It must be asked before the fill has added headers.
func (f *cacheFill) isMissingKey(res *http.Response) bool {
	a := f.request
	g, _ := f.c.hints.groups.Get(groupOf(a.key, a.path))
	isForbidden := res.StatusCode == http.StatusForbidden && mayLackFile(res)
	return isForbidden && g.isPublic && a.isPublic() && f.c.hasMediaRules(a.class)
}

// isFailure reports whether the origin is broken or overloaded, so that a stale object may stand in.
func isFailure(res *http.Response) bool {
	return res.StatusCode >= http.StatusInternalServerError || search.OfHTTP(res).Verdict == search.Full
}

// throttleDelay returns how long the origin should be left alone after res, or 0 if it is not throttling.
func throttleDelay(res *http.Response) time.Duration {
	if res.StatusCode != http.StatusTooManyRequests {
		return 0
	}
	return min(max(search.OfHTTP(res).RetryAfter, minRetryAfter), maxRetryAfter)
}

// isThrottled reports whether the object must be served as it is, because its last fill got a 429.
func (m *objectMetadata) isThrottled(now time.Time) bool {
	return now.Before(m.ThrottledUntil) && m.Verdict.CanServeOnError(m.age(now), false)
}

// serveStaleOnFailure is serveStale for an origin that has responded.
func (t *fillResponse) serveStaleOnFailure() bool {
	if delay := throttleDelay(t.res); delay > 0 && t.cached != nil && t.cached.meta.Load().Status == http.StatusOK {
		t.cached.update(func(m *objectMetadata) { m.ThrottledUntil = t.responseTime.Add(delay) })
	}
	return t.serveStale(false)
}

// plainStatus returns the status that a web server would have sent for a media file, which decides its lifetime.
func (t *fillResponse) plainStatus(m *objectMetadata, status int) int {
	switch {
	case !t.c.hasMediaRules(m.Class):
	case status == http.StatusForbidden && mayLackFile(t.res):
		return http.StatusNotFound
	case status == http.StatusTooManyRequests:
		return http.StatusServiceUnavailable
	}
	return status
}
