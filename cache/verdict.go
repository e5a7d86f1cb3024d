package cache

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/proxy"
	"weir/proxy/policy/verdict"
)

// An origin that has served a request with a credential has given a verdict on that credential, which may expire or be
// revoked long before the file changes. The verdict therefore has a lifetime of its own, beside the file's freshness.

// keyedQuery returns the query in the object's key.
func (m *objectMetadata) keyedQuery() string {
	id, _, _ := strings.Cut(m.Key, rangeSeparator)
	_, query, _ := strings.Cut(id, "?")
	return query
}

// checkedQuery returns the parameters that a viewer must have to get the object.
func (m *objectMetadata) checkedQuery() string {
	if m.isPersonal() {
		return m.Query
	}
	return m.keyedQuery()
}

// dependsOnCredential reports whether the origin may have served the object only because of a credential in its key or
// variant, and no rule says otherwise.
func (m *objectMetadata) dependsOnCredential() bool {
	if m.Query == "" && len(m.Vary) == 0 { // the common case
		return false
	}
	if slices.Contains(m.Vary, sharing.CheckedHeader) { // each viewer has a verdict of its own
		return false
	}
	if m.IgnoresQuery || m.HasRuleTTL || m.Status >= http.StatusBadRequest {
		return false
	}
	if m.isPersonal() && !m.HasLifetime { // the viewer's address is in its variant
		return true
	}
	return slices.ContainsFunc(m.Vary, sharing.IsCredential) || sharing.MayHaveCredential(m.checkedQuery())
}

// isChecked reports whether the object depends on a credential, and the origin has not waived further checks.
func (m *objectMetadata) isChecked() bool { return !m.Verdict.Shared && m.dependsOnCredential() }

// verdictLeft returns how long the verdict on a checked object still admits requests.
func (m *objectMetadata) verdictLeft(now time.Time) time.Duration {
	return verdict.TTL - now.Sub(cmp.Or(m.Accepted, m.Answered))
}

func (m *objectMetadata) needsVerdict(now time.Time) bool {
	return m.isChecked() && m.verdictLeft(now) <= 0
}

// usability returns how the object may be used for a request with the directives d.
func (m *objectMetadata) usability(now time.Time, d rules.RequestDirectives) rules.ReusePolicy {
	if m.needsVerdict(now) {
		return rules.MustValidate
	}
	if m.mayBeBroadcast() { // see isOngoingBroadcast
		return m.Verdict.Usability(0, d)
	}
	return m.Verdict.Usability(m.age(now), d)
}

// probeRequest returns a request for the first byte of a file. HEAD would not do: some origins guard only GET.
func (a *fillRequest) probeRequest(ctx context.Context) *http.Request {
	req := a.httpRequest(ctx)
	req.Header["Range"] = []string{"bytes=0-0"}
	return req
}

// renewByProbe renews the verdict on a fresh object that has no validator, for which a fill would fetch the media
// again. It reports whether that has finished the fill.
func (f *cacheFill) renewByProbe(ctx context.Context) bool {
	if f.cached == nil || f.stale != nil {
		return false
	}
	m := f.cached.meta.Load()
	isFresh := m.Verdict.Usability(m.age(time.Now()), f.request.directives) == rules.Usable
	isFile := m.Status == http.StatusOK && m.Size > 0 && !m.Class.IsManifest()
	if !m.needsVerdict(time.Now()) || !isFresh || !isFile || !f.request.canValidate(m) || m.Requester == sharing.ByOwner {
		return false
	}
	res, err := f.c.roundTrip(f.request.probeRequest(ctx), proxy.FetchOptions{Attempts: f.attempts, Demand: f.demand})
	if err != nil {
		f.failOrServeStale(originbody.CauseOf(ctx, err))
		return true
	}
	closeBody(res)
	if sharing.IsFailure(res) {
		return f.serveStale(false)
	}
	if check.SizeOf(res) != m.Size {
		f.cached.expire()
		return false
	}
	f.cached.update(func(m *objectMetadata) { m.Accepted = sharing.AcceptedAt(res.Header) })
	f.c.metrics.validated.inc()
	f.result.object, f.result.status = f.cached, http.StatusOK
	f.result.term = f.request.TermOf(res.Header)
	f.finish(outcomeValidated, nil)
	return true
}

// viewerAt identifies the client at addr with the credentials of a checked object.
func (m *objectMetadata) viewerAt(addr netip.Addr) verdict.Key {
	credentials := sharing.CredentialsIn(m.keyedQuery()) + "\n" + m.Variant
	return verdict.Key{Addr: addr, Credentials: credentials, Scope: "host " + m.key().Host()}
}

// noteAccepted records that the viewer at addr is served from o.
func (c *Cache) noteAccepted(o *object, m *objectMetadata, addr netip.Addr, now time.Time) {
	if !m.dependsOnCredential() {
		return
	}
	if first := o.firstClient.Load(); first == nil {
		o.firstClient.Store(new(addr))
	} else if *first != addr && !o.hasSeveralClients.Load() {
		o.hasSeveralClients.Store(true)
	}
	if m.Verdict.Shared {
		return
	}
	c.verdicts.Accept(m.viewerAt(addr), now)
	if o.hasSeveralClients.Load() && !o.isQueryTested.Swap(true) && m.mayIgnoreQuery() {
		c.background.spawn(func() { c.testQuery(o, addr) })
	}
}

// mayIgnoreQuery reports whether testQuery can succeed, and is worth a request. A live stream ends with its origin.
func (m *objectMetadata) mayIgnoreQuery() bool {
	isProtected := m.SharedID != "" || m.checkedQuery() == "" || slices.ContainsFunc(m.Vary, sharing.IsCredential)
	isFile := m.Status == http.StatusOK && rules.StrongValidator(m.Header) != ""
	return isFile && !isProtected && !m.Audience.IsLive
}

// testQuery requests a file without its query. If the origin has the same file there, the query is no credential but a
// cache buster or the like, and the object needs no more verdicts.
func (c *Cache) testQuery(o *object, viewer netip.Addr) {
	m := o.meta.Load()
	a := c.newRefetchRequest(m)
	a.Key = c.keys.From(a.Key.Host(), m.Path, "")
	req := a.probeRequest(c.background.ctx)
	if !m.isMedia() {
		sharing.SetClient(req.Header, viewer)
	}
	res, err := c.fetchHeader(req)
	if err != nil || sharing.IsFailure(res) { // that is no answer
		time.AfterFunc(verdict.TTL, func() { o.isQueryTested.Store(false) })
		return
	}
	if check.SizeOf(res) < 0 || sharing.ForbidsSharing(m.Class, res) {
		return
	}
	if check.SizeOf(res) == m.Size && rules.StrongValidator(res.Header) == rules.StrongValidator(m.Header) {
		o.update(func(m *objectMetadata) { m.IgnoresQuery = true })
	}
}

// mayContinue reports whether the viewer may have m although the origin has failed. Another edge may not, because it
// knows best which of its own viewers have been accepted.
func (v *viewerRequest) mayContinue(m *objectMetadata, now time.Time) bool {
	if !m.needsVerdict(now) {
		return true
	}
	isEdge := strings.Contains(strings.Join(v.req.Header["Via"], ","), sharing.EdgePrefix)
	return v.c.verdicts.IsInGrace(m.viewerAt(v.addr())) && !isEdge
}
