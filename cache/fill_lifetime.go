package cache

import (
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/manifesturi"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

// This file decides whether the response to a fill is stored, and for how long.

// setVerdict sets the cacheability and the initial age of m; h is the origin's original header. If the edge chose the
// lifetime, the age ignores the Date header, so that a wrong origin clock cannot shorten it.
func (t *fillResponse) setVerdict(m *objectMetadata, status int, h http.Header) {
	if t.isListedRange(status) {
		t.setRangeVerdict(m)
		return
	}
	m.HasLifetime = hasLifetime(m.Header, t.responseTime)
	ttl := t.ruleTTL(m, status)
	m.HasRuleTTL = ttl > 0
	if m.HasRuleTTL {
		t.setRuleVerdict(m, ttl, h)
		return
	}
	plain := *m
	plain.Status, status = t.plainStatus(m, m.Status), t.plainStatus(m, status)
	if t.request.IsChecked() {
		plain.Header = t.checkedDirectives(m)
	}
	byOrigin := rules.Evaluate(&http.Request{Header: t.request.CachingHeader()}, status, plain.Header, t.responseTime)
	m.Verdict = t.c.applyMediaRules(m.Class, t.playlist, &plain, byOrigin, t.request)
	if !byOrigin.Explicit && t.mayBeSnapshot(m) {
		m.Verdict.Fresh = min(m.Verdict.Fresh, snapshotTTL)
	}
	m.Verdict.Fresh = max(m.Verdict.Fresh, t.result.retryAfter)
	m.Age = rules.InitialAge(h, t.requestTime, t.responseTime)
	isOriginLifetime := byOrigin.Explicit && m.Verdict.Fresh == byOrigin.Fresh
	isExpiredMedia := m.Age >= m.Verdict.Fresh && t.c.hasMediaRules(m.Class)
	switch {
	case !isOriginLifetime, isExpiredMedia && m.Class.IsLive():
		m.Age = t.ageWithinOwnTTL(m, h)
	case isExpiredMedia && h["Age"] != nil && !m.Verdict.Must:
		m.Age = max(t.ageWithinOwnTTL(m, h), m.Verdict.Fresh-expiredMediaTTL)
	}
}

// snapshotTTL is the lifetime of media that may be made for each request.
const snapshotTTL = time.Second

// mayBeSnapshot reports whether a response without a lifetime has no sign of being a file or a segment, as a camera's
// latest clip has none.
func (t *fillResponse) mayBeSnapshot(m *objectMetadata) bool {
	if m.Class != media.Segment || !m.isSuccess() || rules.ConditionalHeader(m.Header) != nil {
		return false
	}
	return !hasSegmentName(t.request.Path) && !t.c.isListed(m.fileID())
}

// hasSegmentName reports whether a stored file is named like a segment. One such as 7.ts is no continuous stream then.
func hasSegmentName(name string) bool { return playlist.IsSegmentName(name) || path.Ext(name) == ".ts" }

// expiredMediaTTL is how long viewers share media that has outlived its max-age at a CDN.
const expiredMediaTTL = 2 * time.Second

// ageWithinOwnTTL returns the initial age of a response whose lifetime the edge has chosen. The time in a peer's cache
// counts. A CDN has its own lifetimes, and may report an Age that would make every response arrive stale; that Age
// does not count.
func (t *fillResponse) ageWithinOwnTTL(m *objectMetadata, h http.Header) time.Duration {
	start := t.requestTime
	if _, _, _, blocks := media.ParseBlockingReload(m.Query); blocks {
		start = t.responseTime // the origin held a blocking reload until the playlist changed
	}
	age := rules.CorrectedAge(h, start, t.responseTime)
	isStaleAtPeer := strings.HasSuffix(strings.Join(h["Cache-Status"], ","), staleDetail)
	if age < m.Verdict.Fresh || m.Verdict.Fresh == 0 || isStaleAtPeer {
		return age
	}
	return t.responseTime.Sub(start)
}

// applyMediaRules adjusts an RFC 9111 verdict by the HLS and DASH rules.
func (c *Cache) applyMediaRules(
	cl media.FileClass, info *media.PlaylistSummary, m *objectMetadata, v rules.Cacheability, a *fillRequest,
) rules.Cacheability {
	if !c.hasMediaRules(cl) && cl != media.EncryptionKey || c.options().Media != mediaAware {
		return v
	}
	r := live.Response{Key: a.Key, Name: a.Name, Class: cl, Status: m.Status, Manifest: info}
	if !v.Explicit { // parsing the dates is 2% of the CPU of a small miss
		r.FileAge, r.HasFileAge = m.fileAge()
	}
	if len(a.CachingHeader()["Authorization"]) == 0 || v.Shared {
		return c.live.Adjust(r, v)
	}
	// An authorized response is shared only as far as the origin allows (RFC 9111 §3.5), but must not freeze a stream.
	if v.Store && cl.IsLive() {
		v.Fresh = min(v.Fresh, c.live.Adjust(r, v).Fresh)
	}
	return v
}

// maxCoalescedSize is the largest response, in bytes, that is stored only to share it among concurrent requests. Larger
// ones would evict more useful objects.
const maxCoalescedSize = 16 << 20

// allowCoalescing lets concurrent requests share a response that has neither a lifetime nor a validator. It excludes
// non-media responses to requests with unrecognized headers, which may be personalized.
func (t *fillResponse) allowCoalescing(m *objectMetadata) {
	v := &m.Verdict
	if m.Class == media.Other && t.request.HasUnknown {
		return
	}
	if v.Why == rules.LacksLifetime && !v.NoCache && rules.IsHeuristicallyCacheable(m.Status) &&
		m.Class != media.EncryptionKey && t.res.ContentLength <= maxCoalescedSize {
		v.Store, v.Why, v.Brief, v.SIE = true, rules.NoObstacle, true, 0
	}
}

// checkStorable marks a response as uncacheable for reasons beyond RFC 9111: its body never ends or could be truncated
// unnoticed, it involves cookies or shows a credential, or the RAM tier is disabled.
func (t *fillResponse) checkStorable(m *objectMetadata) {
	switch v := &m.Verdict; {
	case !v.Store:
	case t.request.NamesViewer && m.Status >= http.StatusBadRequest, t.request.IsChecked() && !t.isForAllAccepted(m):
		v.Store = false
	case t.isPersonalManifest(m):
		v.Store = false
		cachecontrol.MarkPrivate(t.res.Header)
	case t.isContinuous():
		v.Store, v.Why = false, rules.NeverEnds
	case t.res.ContentLength < 0 && len(t.res.TransferEncoding) == 0 && t.data == nil:
		v.Store, v.Why = false, rules.LacksLength // a close-delimited body could be truncated unnoticed
	case t.request.HasUnkeyedCookies() && !v.Shared:
		v.Store, v.Why = false, rules.HasCookie
	// many origins mark everything public, even responses with session cookies
	case m.Header["Set-Cookie"] != nil && !(v.Shared && t.c.hasMediaRules(m.Class)):
		v.Store, v.Why = false, rules.SetsCookie
	case t.c.store.tiers.RAM.Limit() == 0:
		v.Store, v.Why = false, rules.LacksMemory
	}
}

func (t *fillResponse) isContinuous() bool {
	return t.res.ContentLength < 0 && media.IsContinuous(t.res.Header)
}

// Some responses to a fill are for one client only: the edge itself, or the fill's leader.

// bypassIfForEdge ends a fill whose unstorable response the origin has made for the edge, and reports whether it did.
// Each viewer then sends its own request, which the origin may answer differently.
func (t *fillResponse) bypassIfForEdge() bool {
	a := t.request
	if a.IsChecked() {
		if cachecontrol.Has(t.res.Header, "no-store") {
			t.c.sharing.RecordUnstorable(&a.Request)
		}
		return false
	}
	if a.OpensSession(t.res) && !a.IsFromPeer && !a.IsForLeader() {
		t.finish(outcomeBypass, t.markUncacheable)
		return true
	}
	if a.IsFromPeer || !sharing.ForbidsSharing(a.Class, t.res) { // a peer decides for its own viewers
		return false
	}
	isFile := t.res.StatusCode < http.StatusBadRequest
	if isFile && !a.IsDocument && a.Requester() != sharing.ByOwner {
		t.c.sharing.RecordSharing(a.Key, a.Path, false)
	}
	isOwn := a.IsForLeader() && !(a.Class.IsManifest() && t.mayOpenOtherSession())
	if names, _ := rules.VaryOf(t.res.Header); isOwn && !slices.Contains(names, "X-Forwarded-Host") {
		return false
	}
	if isFile && t.cached != nil {
		t.cached.Invalidate()
	}
	t.finish(outcomeBypass, t.markUncacheable)
	return true
}

// isPersonalManifest reports whether the response is a manifest that would show the leader's credential to other
// viewers. One that cannot be read counts.
func (t *fillResponse) isPersonalManifest(m *objectMetadata) bool {
	isManifest := m.Class.IsManifest() || manifesturi.IsPatch(t.request.Path, m.Header.Get("Content-Type"))
	if m.Status != http.StatusOK && m.Status != http.StatusPartialContent || !isManifest && t.data == nil {
		return false
	}
	secrets := t.request.Secrets(m.Vary)
	if len(secrets) == 0 {
		return false
	}
	text, ok := manifest.Decode(t.data, m.Header.Get("Content-Encoding"))
	return t.data == nil || !ok || t.request.IsPersonal(text, secrets)
}

// Object stores and CDNs have their own statuses for what a web server reports with 404 and 503. The cache shields them
// in the same way.

const (
	// minRetryAfter and maxRetryAfter bound how long a URL is not requested again after a 429.
	minRetryAfter = time.Second
	maxRetryAfter = 10 * time.Second
)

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
	case status == http.StatusForbidden && search.OfHTTP(t.res).Verdict == search.Lacks:
		return http.StatusNotFound
	case status == http.StatusTooManyRequests:
		return http.StatusServiceUnavailable
	}
	return status
}
