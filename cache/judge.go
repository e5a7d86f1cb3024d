package cache

import (
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

// A stored response goes to a viewer unasked only if the origin or the operator has permitted it (permission.go).
// Otherwise the origin judges each viewer: by the viewer's own fill (own_fill.go), or by a check (check.go). This file
// decides which of these a request needs.

const (
	// newViewerTimeout is how long a viewer without a verdict waits for its check, beyond twice the time that the fill
	// has taken. The check goes on after that, so the player's retry finds the verdict of a slow origin.
	newViewerTimeout = 5 * time.Second
	// playingViewerTimeout replaces it for a viewer that plays another file of the stream, and then continues. It
	// exceeds the 2 s for which MediaMTX delays a refusal.
	playingViewerTimeout = 3 * time.Second
)

// client returns the address of the viewer. It is invalid for a request of this edge, and for a peer's anonymous one.
func (q *lookupRequest) client() netip.Addr {
	if q.req != nil {
		return sharing.ClientOf(q.req)
	}
	if q.fast.Viewer.Peer {
		return netip.Addr{}
	}
	return q.fast.Viewer.Addr.Addr().Unmap()
}

func (q *lookupRequest) isFromPeer() bool {
	if q.req != nil {
		return proxy.ViewerFrom(q.req.Context()).Peer
	}
	return q.fast.Viewer.Peer
}

// viewerOf identifies the viewer of a request. The result is the same on the fast path.
func (c *Cache) viewerOf(q *lookupRequest) check.Viewer {
	id := check.Identity{Addr: q.client(), Query: sharing.ParametersBeyond(q.query, sharing.KeyedQuery(q.key))}
	if p := q.fast; p != nil {
		id.Authorization, id.Cookie = p.Viewer.Authorization, p.Viewer.Taken.StripCookie(p.Viewer.Cookie)
		id.Origin, id.Referer = p.Origin, p.Referer
		id.UserAgent, id.Custom = p.Viewer.UserAgent, httprule.CustomHeaders(p.CustomHeaders)
		return c.judge.ViewerOf(&id)
	}
	h := q.req.Header
	field := func(name string) string { return strings.Join(h[name], "; ") }
	id.Authorization, id.Cookie = field("Authorization"), field("Cookie")
	id.Origin, id.Referer = field("Origin"), field("Referer")
	id.UserAgent, id.Custom = field("User-Agent"), httprule.CustomHeadersOf(h)
	return c.judge.ViewerOf(&id)
}

// isJudged reports whether the object is one that viewers share after a check. Errors need none, and a personal copy or
// one under the option credential has verdicts of its own.
func (m *objectMetadata) isJudged() bool {
	if m.Status >= http.StatusBadRequest {
		return false
	}
	return len(m.Vary) == 0 || !(m.isPersonal() || slices.Contains(m.Vary, sharing.CheckedHeader))
}

// isWithheldFrom reports whether a request cannot have m, whatever its verdict, until a fill with fewer of a viewer's
// rights has confirmed it. A peer that names no viewer shares what it gets as the answer to an anonymous request.
func (c *Cache) isWithheldFrom(q *lookupRequest, m *objectMetadata) bool {
	switch {
	case m.Requester == sharing.ByEdge, !m.isJudged():
		return false
	case q.isFromPeer() && !q.client().IsValid():
		return true
	}
	return m.Requester == sharing.ByOwner && m.Owner != c.viewerOf(q)
}

// needsNoVerdict reports whether the request gets m unasked. A peer has the origin judge its own viewers.
func (c *Cache) needsNoVerdict(q *lookupRequest, m *objectMetadata) bool {
	if !m.isJudged() || c.isPermittedFor(q, m) {
		return true
	}
	if q.isFromPeer() {
		return m.Requester == sharing.ByEdge
	}
	return !q.client().IsValid()
}

// scopeOf returns what a verdict on o covers.
func (c *Cache) scopeOf(o *object, m *objectMetadata) check.Scope {
	if s := o.scope.Load(); s != 0 {
		return check.Scope(s)
	}
	s := c.renditionOf(m)
	if s == 0 && m.ContentRange != "" { // its file grows
		s = c.judge.FileScope(m.fileID(), m.keyedQuery())
	} else if s == 0 {
		s = c.judge.FileScope(m.Key, m.version())
	}
	o.scope.Store(uint64(s))
	return s
}

// version identifies the content of an object among those of its key.
func (m *objectMetadata) version() string {
	if rules.ConditionalHeader(m.Header) == nil && (m.Size < 0 || m.Class.IsManifest()) {
		return strconv.FormatUint(m.ID, 16)
	}
	return m.Header.Get("Etag") + " " + m.Header.Get("Last-Modified") + " " + strconv.FormatInt(m.Size, 10)
}

// renditionOf returns the scope of a listed segment, or 0.
func (c *Cache) renditionOf(m *objectMetadata) check.Scope {
	if m.Requester == sharing.ByEdge {
		return c.wholeRenditionOf(m)
	}
	return m.Edition.Of(c.wholeRenditionOf(m))
}

// wholeRenditionOf is renditionOf without the edition.
func (c *Cache) wholeRenditionOf(m *objectMetadata) check.Scope {
	if m.Class.IsManifest() || m.Class == media.EncryptionKey {
		return 0
	}
	return c.listedScope(m.fileID(), m.keyedQuery(), c.judge.RenditionOf)
}

// listedScope looks a file up by the key ID of its URL. A query that the manifest does not list, such as a token that
// the player adds, narrows the scope.
func (c *Cache) listedScope(id, keyedQuery string, lookUp func(id string) check.Scope) check.Scope {
	s := lookUp(id)
	name, listedQuery, hasQuery := strings.Cut(id, "?")
	if s != 0 && listedQuery == keyedQuery {
		return s
	}
	if s == 0 && hasQuery {
		s = lookUp(name)
	}
	return c.judge.WithQuery(s, keyedQuery)
}

// streamOf returns the stream of a segment or playlist, or the folder of a segment that no known manifest lists. It is
// 0 for other files.
func (c *Cache) streamOf(m *objectMetadata) check.Scope {
	if m.Class == media.EncryptionKey {
		return 0
	}
	id, query := m.fileID(), m.keyedQuery()
	if m.Class.IsManifest() {
		id = m.streamName()
	}
	if s := c.listedScope(id, query, c.judge.StreamOf); s != 0 {
		return s
	}
	name := media.TrimQuery(id)
	if !hasSegmentName(name) {
		return 0
	}
	return c.judge.WithQuery(c.judge.FolderScope(dirOf(name)), query)
}

// admitsAtOnce reports whether the fast path may serve a request from o, and sets the verdict in status. It leaves
// every request that starts a check to ServeHTTP.
func (c *Cache) admitsAtOnce(q *lookupRequest, f *lookupResult, status *cacheStatus, now time.Time) bool {
	o, m := f.object, f.meta
	if c.needsNoVerdict(q, m) {
		status.isPermitted = c.passesPermissionOn(q, m)
		return true
	}
	if q.isFromPeer() || c.isUnsettled(q, o, m, now) {
		return false
	}
	status.check = c.judge.Of(check.Claim{Viewer: c.viewerOf(q), Scope: c.scopeOf(o, m)}, now)
	return status.check.Standing == check.Accepted
}

// A judgedRequest is a request for an object, on its way to a verdict.
type judgedRequest struct {
	*viewerRequest
	q      *lookupRequest
	object *object // nil for the response to a fill that is not stored
	meta   *objectMetadata
	claim  check.Claim
}

// judgeObject is the step between the choice of an object and the response.
func (v *viewerRequest) judgeObject(q *lookupRequest, p *lookupPass) step {
	c, o := v.c, p.object
	hasResult := p.fill != nil && proxy.IsClosed(p.fill.done) // otherwise o is a stale copy or a second fill's
	isLeader := hasResult && v.leads(p.fill) && p.fill.result.outcome != outcomeStale
	if !isLeader && c.isWithheldFrom(q, p.meta) {
		if v.status.stale {
			return v.forward("request", nil)
		}
		return stepLookup
	}
	if !isLeader && c.needsNoVerdict(q, p.meta) {
		return stepRespond
	}
	if !p.meta.isJudged() || !q.client().IsValid() || q.options.isBucket || p.meta.IsOwnMedia {
		return stepRespond
	}
	j := judgedRequest{v, q, o, p.meta, check.Claim{Viewer: c.viewerOf(q), Scope: c.scopeOf(o, p.meta)}}
	next := j.seekPermission(isLeader)
	if next == stepJudge {
		next = j.decide()
	}
	p.meta = o.meta.Load()
	return next
}

// decide returns stepRespond if the origin accepts the viewer. Otherwise it has sent the response, or changed the key.
func (j *judgedRequest) decide() step {
	now := time.Now()
	switch j.verdict(now).Standing {
	case check.Accepted:
		return j.admit()
	case check.Due:
		j.renew(now)
		return j.admit()
	case check.Lapsed:
		return j.awaitLapsed()
	}
	if j.c.judge.GetsOtherContent(j.claim, now) {
		return j.useOwnAnswer(nil)
	}
	return j.awaitNew(now)
}

// verdict returns the viewer's verdict. Without one, it looks whether a manifest has meanwhile listed the file.
func (j *judgedRequest) verdict(now time.Time) check.Verdict {
	verdict := j.c.judge.Of(j.claim, now)
	if verdict.Standing != check.Unknown || j.object == nil {
		return verdict
	}
	if listed := j.c.renditionOf(j.meta); listed != 0 && listed != j.claim.Scope {
		j.object.scope.Store(uint64(listed))
		j.claim.Scope = listed
		return j.c.judge.Of(j.claim, now)
	}
	return verdict
}

func (j *judgedRequest) admit() step {
	j.status.check = j.c.judge.Of(j.claim, time.Now())
	j.status.check.Standing = check.Accepted
	return stepRespond
}

// renew checks the viewer in the background.
func (j *judgedRequest) renew(now time.Time) {
	j.c.judge.RecordUnanswered(j.claim, now)
	j.startCheck()
}

// awaitLapsed checks a viewer that returns after a pause. Its link may have expired meanwhile.
func (j *judgedRequest) awaitLapsed() step {
	k, isOwn := j.startCheck()
	j.await(k, staleWait)
	if next, isAnswered := j.followCheck(k, isOwn); isAnswered {
		return next
	}
	j.c.judge.RecordUnanswered(j.claim, time.Now())
	return j.admit()
}

// awaitNew checks a viewer that has no verdict on this scope.
func (j *judgedRequest) awaitNew(now time.Time) step {
	verdicts := j.c.judge
	stream := check.Claim{Viewer: j.claim.Viewer, Scope: j.c.streamOf(j.meta)}
	if verdicts.IsInOutage(stream, now) {
		j.startCheck()
		return j.admit()
	}
	k, isOwn := j.startCheck()
	latency := j.meta.Answered.Sub(j.meta.Asked)
	if verdicts.PlaysStream(stream, now) {
		j.await(k, playingViewerTimeout+2*latency)
	} else if timeout := newViewerTimeout + 2*latency; !j.await(k, timeout) {
		j.awaitTurn(k, timeout)
	}
	if next, isAnswered := j.followCheck(k, isOwn); isAnswered {
		return next
	}
	if verdicts.Of(j.claim, time.Now()).Standing == check.Accepted { // by the check that this one repeats
		return j.admit()
	}
	if !verdicts.PlaysStream(stream, now) {
		return j.failWithoutVerdict()
	}
	verdicts.RecordOutage(stream, time.Now())
	return j.admit()
}

// awaitTurn waits while a newcomer's check, which may be nil, is queued behind others that the origin is answering, or
// has left that queue less than timeout ago.
func (j *judgedRequest) awaitTurn(k *originCheck, timeout time.Duration) {
	pool := j.c.env.Origins.PoolOf(j.req.URL.Path)
	for k != nil && j.c.checks.limiter.IsAnswering(pool) {
		sentAt := k.sentAt.Load()
		if (sentAt != nil && time.Since(*sentAt) >= timeout) || j.await(k, staleWait) {
			return
		}
	}
}

// followCheck follows the origin's answer to the viewer's check, if that has arrived. k may be nil. isOwn is true if
// this request has started it.
func (j *judgedRequest) followCheck(k *originCheck, isOwn bool) (next step, isAnswered bool) {
	if k == nil || !proxy.IsClosed(k.done) || k.answer == noAnswer {
		return stepDone, false
	}
	if k.answer == sameContent {
		return j.admit(), true
	}
	if isOwn && k.response != nil {
		return j.useOwnAnswer(k.response), true
	}
	if k.answer == refusal {
		return j.forward("request", nil), true
	}
	return j.useOwnAnswer(nil), true
}

// await reports whether a check, which may be nil, has ended within timeout.
func (v *viewerRequest) await(k *originCheck, timeout time.Duration) bool {
	if k == nil {
		return false
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-k.done:
		return true
	case <-timer.C:
		return false
	case <-v.req.Context().Done():
		panic(http.ErrAbortHandler)
	}
}

// useOwnAnswer serves a viewer that does not get the stored content. res is the response to its check, or nil. If the
// difference may be due to ignored parameters, the viewers that send the same ones share a copy.
func (j *judgedRequest) useOwnAnswer(res *http.Response) step {
	lacksTokens := sharing.ParametersBeyond(j.req.URL.RawQuery, j.key.Query) != ""
	if res == nil && lacksTokens && j.document == notDocument {
		j.addQuery()
		return stepLookup
	}
	j.isRefusedToEdge = true
	return j.forward("request", res)
}

func (v *viewerRequest) failWithoutVerdict() step {
	v.status = cacheStatus{fwd: "request"}
	return v.fail(&proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second})
}

// judgeUnstored decides whether the leader of a fill gets its response res, which cannot be stored. It returns
// stepRespond if so.
func (v *viewerRequest) judgeUnstored(q *lookupRequest, f *cacheFill, res *http.Response) step {
	a := f.request
	isExempt := v.claim != nil || a.IsPersonalFill() || v.isFromPeer() || !q.client().IsValid() || q.options.isBucket
	isPublic := f.result.isOwnMedia || (q.options.isPublic && a.Requester() == sharing.ByEdge)
	if isExempt || isPublic || res.StatusCode >= http.StatusBadRequest || f.isCheck() {
		return stepRespond
	}
	if m := f.result.unstored; m != nil {
		if scope := v.c.renditionOf(m); scope != 0 {
			j := judgedRequest{v, q, nil, m, check.Claim{Viewer: v.c.viewerOf(q), Scope: scope}}
			return j.decide()
		}
	}
	closeBody(res)
	return v.forward(v.status.fwd, nil)
}
