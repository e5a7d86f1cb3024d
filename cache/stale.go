package cache

import (
	"net/http"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/sharing"
	"weir/cache/rules"
)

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
	if !isMedia || !isTrusted || m.needsVerdict(now) {
		return false
	}
	u := f.object.Usage()
	return max(u.Memory, u.Disk) >= m.Size && m.Verdict.CanServeOnError(m.age(now), true)
}

// isUpstreamSilent reports whether a request has recently waited staleWait in vain, with no response since.
func (c *Cache) isUpstreamSilent(now time.Time) bool { return now.UnixNano() < c.silentUntil.Load() }

// noteRefusal keeps the cached object from standing in once the origin has withheld it from any viewer. An origin that
// takes longer than staleWait to refuse would otherwise never be obeyed.
func (f *cacheFill) noteRefusal(res *http.Response) {
	isFile := res.StatusCode < http.StatusMultipleChoices && !sharing.IsHTML(res.Header)
	if f.cached != nil && !isFile && res.StatusCode != http.StatusNotModified && !sharing.IsFailure(res) {
		f.cached.wasRefused.Store(true)
	}
}
