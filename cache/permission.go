package cache

import (
	"net/http"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
)

// The origin permits sharing with an explicit positive lifetime, once it has served both a viewer's own request and the
// edge's anonymous one. The first rules out an origin that trusts only the edge's network, and the second one that
// serves only some viewers. The operator's permission needs only the second. Both are stored with the object.

// maxEdgeWait is how long a response waits for the answer to the anonymous request, which decides whether it is
// private. From a more distant origin, it goes out as private if it may be.
const maxEdgeWait = 50 * time.Millisecond

// hasLifetime reports whether a response has an explicit positive lifetime for shared caches.
func hasLifetime(h http.Header, at time.Time) bool {
	v := rules.Evaluate(&http.Request{}, http.StatusOK, h, at)
	return v.HasLifetime()
}

// isPermitted reports whether the origin or the operator lets viewers have m unasked.
func (o *pathOptions) isPermitted(m *objectMetadata) bool {
	return m.IsPermitted || o.isWaived(m)
}

// isWaived reports whether the operator does, or no origin could judge a viewer.
func (o *pathOptions) isWaived(m *objectMetadata) bool {
	return o.isBucket || m.IsOwnMedia || (o.isPublic && m.Requester == sharing.ByEdge)
}

func (c *Cache) isPermittedFor(q *lookupRequest, m *objectMetadata) bool {
	return q.options.isWaived(m) || (m.IsPermitted && c.isCovered(q))
}

// passesPermissionOn reports whether the response to a request says that m is permitted. Otherwise every edge of a
// cluster would send the origin both requests again, for each file.
func (c *Cache) passesPermissionOn(q *lookupRequest, m *objectMetadata) bool {
	return m.IsPermitted && q.isFromPeer() && c.isCovered(q)
}

// isCovered reports whether the origin's permission holds for a request. It does not if the edge has left out
// parameters that the operator has not named, since the origin has not seen them.
func (c *Cache) isCovered(q *lookupRequest) bool {
	leftOut := sharing.ParametersBeyond(q.query, q.key.Query)
	return leftOut == "" || c.namedIgnored.Strip(leftOut) == ""
}

// needsEdgeAnswer reports whether the answer to the edge's anonymous request could change how m is shared.
func (m *objectMetadata) needsEdgeAnswer(o *pathOptions) bool {
	switch {
	case m.Requester == sharing.ByEdge, m.IsRefusedToEdge:
		return false
	case m.Requester == sharing.ByOwner && !m.isConfirmable():
		return false
	}
	// A link without a lifetime is not repeated: some origins answer each request of a session with the next media.
	return m.HasLifetime || o.isPublic || !sharing.MayHaveCredential(m.keyedQuery())
}

// mayAskForEdge is needsEdgeAnswer, but not for a file of one viewer's session, which no other viewer will request.
// Nor is the answer of use to a viewer that has a verdict, unless it may change the headers or permit sharing.
func (c *Cache) mayAskForEdge(q *lookupRequest, m *objectMetadata, scope check.Scope) bool {
	if !m.needsEdgeAnswer(&q.options) || c.sharing.IsOfSession(m.key(), q.path) {
		return false
	}
	if m.HasLifetime || m.MayBeGranted || q.options.isPublic {
		return true
	}
	return c.judge.Of(check.Claim{Viewer: c.viewerOf(q), Scope: scope}, time.Now()).Standing == check.Unknown
}

// isConfirmable reports whether equal validators show that an owner's copy is the same for other viewers.
func (m *objectMetadata) isConfirmable() bool {
	if m.Requester != sharing.ByOwner {
		return true
	}
	names, _ := rules.VaryOf(m.Header)
	return rules.ConditionalHeader(m.Header) != nil && !m.Class.IsLive() && !sharing.HasCredentialName(names)
}

// confirm records that the origin gives the object to the edge's anonymous request.
func (m *objectMetadata) confirm() {
	m.Requester = sharing.ByEdge
	m.MayBeGranted, m.IsRefusedToEdge = false, false
}

// settle applies the answers for its scope to m, and reports whether that has changed it.
func (m *objectMetadata) settle(p check.Permission) (isChanged bool) {
	if m.Requester != sharing.ByEdge && m.Requester != sharing.ByOwner && !m.IsRefusedToEdge && p.HasServedEdge {
		m.confirm()
		isChanged = true
	}
	if m.Requester != sharing.ByEdge && !m.IsRefusedToEdge && p.HasRefusedEdge {
		m.IsRefusedToEdge = true
		isChanged = true
	}
	if m.isPermissible() && !m.IsPermitted && p.HasServedViewer {
		m.IsPermitted = true
		isChanged = true
	}
	return isChanged
}

// isSettled reports whether no answer can change how m is shared.
func (m *objectMetadata) isSettled() bool {
	if m.Requester == sharing.ByEdge {
		return m.IsPermitted || !m.HasLifetime
	}
	return m.IsRefusedToEdge
}

// isUnsettled reports whether seekPermission has work for a request that is no fill's leader.
func (c *Cache) isUnsettled(q *lookupRequest, o *object, m *objectMetadata, now time.Time) bool {
	if m.isSettled() {
		return false
	}
	scope := c.scopeOf(o, m)
	p, next := c.judge.PermissionFor(scope, m.Answered, now), *m
	return next.settle(p) || (p.IsEdgeDue && c.mayAskForEdge(q, m, scope))
}

// settle applies the answers for its scope to o, and returns its metadata.
func (c *Cache) settle(o *object) *objectMetadata {
	m := o.meta.Load()
	if m.isSettled() || !m.isJudged() {
		return m
	}
	p, next := c.judge.PermissionFor(c.scopeOf(o, m), m.Answered, time.Now()), *m
	if !next.settle(p) {
		return m
	}
	return o.update(func(m *objectMetadata) { m.settle(p) })
}

// seekPermission sends the requests that a permission still needs. It returns stepRespond if one covers the viewer, and
// stepJudge if that needs a verdict. Of a crowd, one viewer asks while the others wait.
func (j *judgedRequest) seekPermission(isLeader bool) step {
	c, options := j.c, &j.q.options
	j.meta = c.settle(j.object)
	mayBePermitted := options.isPublic || (j.meta.HasLifetime && c.isCovered(j.q))
	mayWait := mayBePermitted && c.judge.Of(j.claim, time.Now()).Standing == check.Unknown
	if k := j.askForEdge(isLeader); k != nil {
		j.await(k, j.edgeTimeout(k, mayWait))
	}
	j.meta = c.settle(j.object)
	wasExpired := j.meta.HasLifetime && j.meta.Verdict.Fresh == 0 && !j.status.stale
	if wasExpired && mayWait && !isLeader {
		return stepLookup // the edge gets other content, which may be for all
	}
	if mayWait && j.meta.Requester == sharing.ByEdge && !options.isPermitted(j.meta) {
		j.await(c.checks.anyFor(j.claim.Scope), staleWait)
		j.meta = c.settle(j.object)
	}
	if !c.isPermittedFor(j.q, j.meta) {
		return stepJudge
	}
	j.renewPermission()
	return stepRespond
}

// edgeTimeout returns how long the request waits for the anonymous request k. mayWait is true if that may save a check.
func (j *judgedRequest) edgeTimeout(k *originCheck, mayWait bool) time.Duration {
	switch {
	case mayWait:
		return staleWait
	case j.meta.Answered.Sub(j.meta.Asked) >= maxEdgeWait:
		return 0
	}
	return maxEdgeWait - time.Since(k.began)
}

// askForEdge returns the running anonymous request for the object, or nil. The leader of its fill starts one only for a
// permission, since its link may work once.
func (j *judgedRequest) askForEdge(isLeader bool) *originCheck {
	c, m, now := j.c, j.meta, time.Now()
	if !c.mayAskForEdge(j.q, m, j.claim.Scope) {
		return nil
	}
	claim := check.Claim{Scope: j.claim.Scope}
	isWanted := !isLeader || m.HasLifetime || j.q.options.isPublic
	if !isWanted || !c.judge.PermissionFor(claim.Scope, m.Answered, now).IsEdgeDue {
		return c.checks.find(claim)
	}
	k, _ := c.checks.start(claim, j.newEdgeCheck)
	c.judge.AskEdge(claim.Scope, now) // only now, or another viewer would find neither
	return k
}

// renewPermission keeps the origin's permission for the next segments or versions of a stream.
func (j *judgedRequest) renewPermission() {
	c, m, now := j.c, j.meta, time.Now()
	if sharing.IsFillOfTier(j.req) || j.q.options.isWaived(m) {
		return
	}
	if !c.judge.PermissionFor(j.claim.Scope, m.Answered, now).IsViewerDue {
		return
	}
	if m.Class.IsLive() || c.renditionOf(m) != 0 {
		j.renew(now)
	}
}
