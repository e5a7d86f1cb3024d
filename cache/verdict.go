package cache

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cache/internal/originbody"
	"weir/cache/internal/sharing"
	"weir/cache/rules"
)

// An origin that has served a request with a credential has given a verdict on that credential, which may expire or be
// revoked long before the file changes. The verdict therefore has a lifetime of its own, beside the file's freshness.

const (
	// verdictTTL is how long a verdict admits requests.
	verdictTTL = 30 * time.Second
	// acceptedTTL is the longest pause after which an accepted viewer continues while the origin is down.
	acceptedTTL = 5 * time.Minute
	// maxAccepted bounds the viewers that are remembered as accepted.
	maxAccepted = 1 << 16
	// verdictParameter gives a lower edge the seconds that are left of a verdict, in Cache-Status.
	verdictParameter = "; verdict="
)

// keyedQuery returns the query in the object's key.
func (m *objectMetadata) keyedQuery() string {
	id, _, _ := strings.Cut(m.Key, rangeSeparator)
	_, query, _ := strings.Cut(id, "?")
	return query
}

// isChecked reports whether the origin may have served the object only because of a credential in its key or variant,
// and neither the origin nor a rule has waived further checks.
func (m *objectMetadata) isChecked() bool {
	if m.Query == "" && len(m.Vary) == 0 { // the common case
		return false
	}
	if m.Verdict.Shared || m.HasRuleTTL || m.Status >= http.StatusBadRequest {
		return false
	}
	return slices.ContainsFunc(m.Vary, sharing.IsCredential) || sharing.MayHaveCredential(m.keyedQuery())
}

// verdictLeft returns how long the verdict on a checked object still admits requests.
func (m *objectMetadata) verdictLeft(now time.Time) time.Duration {
	return verdictTTL - now.Sub(cmp.Or(m.Accepted, m.Answered))
}

func (m *objectMetadata) needsVerdict(now time.Time) bool {
	return m.isChecked() && m.verdictLeft(now) <= 0
}

// usability returns how the object may be used for a request with the directives d.
func (m *objectMetadata) usability(now time.Time, d rules.RequestDirectives) rules.ReusePolicy {
	if m.needsVerdict(now) {
		return rules.MustValidate
	}
	return m.Verdict.Usability(m.age(now), d)
}

// acceptedAt returns the time of the verdict in a response that has just arrived. It is older if it comes from the
// cache of another edge.
func acceptedAt(h http.Header) time.Time {
	members := strings.Join(h["Cache-Status"], ",")
	_, value, ok := strings.Cut(members[strings.LastIndexByte(members, ',')+1:], verdictParameter)
	if !ok {
		return time.Now()
	}
	value, _, _ = strings.Cut(value, ";")
	seconds, err := strconv.ParseUint(value, 10, 16)
	if err != nil {
		return time.Now()
	}
	return time.Now().Add(min(0, time.Duration(seconds)*time.Second-verdictTTL))
}

// renewByHead renews the verdict on a fresh object that has no validator, for which a GET would fetch the media again.
// It reports whether that has finished the fill.
func (f *cacheFill) renewByHead(ctx context.Context) bool {
	if f.cached == nil || f.stale != nil {
		return false
	}
	m := f.cached.meta.Load()
	isFresh := m.Verdict.Usability(m.age(time.Now()), f.request.directives) == rules.Usable
	isFile := m.Status == http.StatusOK && m.Size > 0 && !m.Class.IsManifest()
	if !m.needsVerdict(time.Now()) || !isFresh || !isFile || !f.request.canValidate(m) {
		return false
	}
	req := f.request.httpRequest(ctx)
	req.Method = http.MethodHead
	res, err := f.c.roundTrip(req, f.attempts)
	if err != nil {
		f.failOrServeStale(originbody.CauseOf(ctx, err))
		return true
	}
	res.Body.Close() //nolint:errcheck // it is empty
	if sharing.IsFailure(res) {
		return f.serveStale(false)
	}
	if res.StatusCode != http.StatusOK || res.ContentLength != m.Size { // a signature may cover the method
		f.cached.expire()
		return false
	}
	f.cached.update(func(m *objectMetadata) { m.Accepted = acceptedAt(res.Header) })
	f.c.metrics.validated.inc()
	f.result.object, f.result.status = f.cached, res.StatusCode
	f.finish(outcomeValidated, nil)
	return true
}

// An acceptedViewer is a client with the credentials of a checked object.
type acceptedViewer struct {
	addr                 netip.Addr
	host, query, variant string
}

func (m *objectMetadata) viewerAt(addr netip.Addr) acceptedViewer {
	return acceptedViewer{addr, m.key().Host(), sharing.CredentialsIn(m.keyedQuery()), m.Variant}
}

// noteAccepted records that the viewer at addr is served from m.
func (c *Cache) noteAccepted(m *objectMetadata, addr netip.Addr, now time.Time) {
	if m.isChecked() {
		c.hints.accepted.Add(m.viewerAt(addr), now)
	}
}

// mayContinue reports whether the viewer may have m although the origin has failed. Another edge may not, because it
// knows best which of its own viewers have been accepted.
func (v *viewerRequest) mayContinue(m *objectMetadata, now time.Time) bool {
	if !m.needsVerdict(now) {
		return true
	}
	last, _ := v.c.hints.accepted.Get(m.viewerAt(v.addr()))
	isEdge := strings.Contains(strings.Join(v.req.Header["Via"], ","), idPrefix)
	return now.Sub(last) < acceptedTTL && !isEdge
}
