package cache

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy/monitor/outcome"
)

// A request for a document, which is anything but media, may have effects, and the origin may judge it by its address.
// It is therefore sent once, as a personal fill with the viewer's address, query and Referer. A stored response serves
// only that viewer. If it shows that the URL is storable, the next viewer starts a fill that all share.

// A documentMode says how a request fetches a document.
type documentMode uint8

const (
	notDocument        documentMode = iota
	coldDocument                    // by a personal fill, unless that of another viewer is about to show more
	ownDocument                     // by a personal fill
	sharedDocument                  // by a shared fill
	cookielessDocument              // likewise, without the viewer's cookies, because a fresh copy does not vary by them
)

// maxColdWait limits the wait for another viewer's personal fill, which may be a long poll.
const maxColdWait = 5 * time.Second

// A finding is what a fill has shown about sharing a URL. It holds for uncacheableTTL.
type finding struct {
	result findingResult
	client netip.Addr // the fill's leader
	at     time.Time
	status int // of the fill's response; 0 once the leader of a restricted one has repeated its request
}

type findingResult uint8

const (
	foundNothing findingResult = iota
	foundUnstorable
	foundStorable
	foundRestricted // a shared fill does not get what viewers get
)

func (c *Cache) findingFor(id string) finding {
	if f, _ := c.hints.findings.Get(id); time.Since(f.at) < uncacheableTTL {
		return f
	}
	return finding{}
}

// recordFinding records the result for the key id, unless that is known to be restricted.
func (t *fillResponse) recordFinding(id string, result findingResult) {
	if t.c.findingFor(id).result != foundRestricted {
		t.c.hints.findings.Add(id, finding{result, t.request.Client, t.responseTime, t.res.StatusCode})
	}
}

// reviewRestriction lifts the restriction by a shared 404 or 410 if its leader's personal fill gets the same status.
// The file is then missing for all, and not withheld from the edge.
func (t *fillResponse) reviewRestriction() {
	id := t.request.findingID()
	found := t.c.findingFor(id)
	isMissing := found.status == http.StatusNotFound || found.status == http.StatusGone
	if found.result != foundRestricted || !isMissing || found.client != t.request.Client {
		return
	}
	if found.status == t.res.StatusCode {
		t.c.hints.findings.Remove(id)
		return
	}
	found.status = 0
	t.c.hints.findings.Add(id, found)
}

// isPersonal reports whether a personal fill has fetched the object.
func (m *objectMetadata) isPersonal() bool { return slices.Contains(m.Vary, sharing.ViewerHeader) }

func (m *objectMetadata) isMedia() bool {
	isImage := strings.HasPrefix(m.Header.Get("Content-Type"), "image/")
	return m.Class == media.Segment || m.Class.IsManifest() || isImage
}

// provesStorable reports whether a response justifies a shared fill, which has the rights of the edge's network. An
// error or a temporary redirect does not, since it may be a refusal. Nor does an ETag without Cache-Control, which web
// frameworks add to every response.
func (m *objectMetadata) provesStorable() bool {
	v := &m.Verdict
	isMoved := m.Status == http.StatusMovedPermanently || m.Status == http.StatusPermanentRedirect
	if !v.Store || v.Brief || m.Status >= http.StatusMultipleChoices && !isMoved {
		return false
	}
	hasLifetime := !v.NoCache && max(v.Fresh, v.SWR) > 0
	isRevalidated := m.Header["Last-Modified"] != nil || m.Header["Etag"] != nil && m.Header["Cache-Control"] != nil
	return hasLifetime || isRevalidated || m.isMedia()
}

// asksForDocument reports whether a viewer requests a document that no rule has the edge share.
func (v *viewerRequest) asksForDocument(q *lookupRequest) bool {
	if !v.c.isDocumentURL(v.key, q.path) || v.isFromPeer() || !v.addr().IsValid() {
		return false
	}
	return q.options.ttl == 0 || media.ClassOfPath(q.path) == media.EncryptionKey
}

// isDocumentURL reports whether neither its name nor a manifest shows a file to be media.
func (c *Cache) isDocumentURL(k keys.Key, path string) bool {
	if sharing.IsMediaName(path) {
		return false
	}
	return media.ClassOfPath(path) == media.EncryptionKey || c.live.ManifestOf(k.Stream()) == nil
}

// beginDocument makes further lookups find the viewer's personal copy too.
func (v *viewerRequest) beginDocument() {
	v.document = coldDocument
	id := sharing.ViewerID(v.addr(), v.req.URL.RawQuery, v.req.Referer())
	v.req.Header[sharing.ViewerHeader] = []string{string(id[:])}
}

// useDocument is the end of lookUp for a document.
func (v *viewerRequest) useDocument(q *lookupRequest, p *lookupPass) step {
	c := v.c
	o, m := p.object, p.meta
	if v.awaitDiskScan(p) {
		return stepLookup
	}
	all := c.store.table.variants(v.key.ID)
	v.knownCopies = len(all)
	copies := copiesForScheme(all, sharing.IsForHTTPS(v.req.Header))
	isOwnHit := p.isServable() && m.isPersonal() && !m.mayBeBroadcast()
	isMedia := func(o *object) bool { return o.meta.Load().isMedia() && o.meta.Load().provesStorable() }
	if !isOwnHit && slices.ContainsFunc(copies, isMedia) {
		v.document = notDocument
		delete(v.req.Header, sharing.ViewerHeader)
		sharing.SetScheme(v.req.Header, false)
		return v.lookUp(q, p)
	}
	isForViewer := p.isApplicable && v.canUseCopy(m)
	if !isForViewer || p.usability != rules.Usable {
		v.document = v.chooseDocumentMode(copies)
	}
	switch {
	case isForViewer && p.usability != rules.Usable && m.isThrottled(p.now):
		return v.useStale()
	case isForViewer && p.isServable():
		return v.useCopy(p, p.usability)
	case q.directives.OnlyIfCached:
		return v.respondError(http.StatusGatewayTimeout, "Not Cached")
	case o == nil && v.document == ownDocument && v.req.Header["If-None-Match"] != nil: // a fill would get the body
		return v.forward("request", nil)
	}
	return v.useOrigin(p, q.directives)
}

// canUseCopy rules out the errors that a peer's fill has got, and a personal copy for warming.
func (v *viewerRequest) canUseCopy(m *objectMetadata) bool {
	if m.isPersonal() {
		return !v.isWarming()
	}
	return m.provesStorable()
}

// chooseDocumentMode decides on the next fill. copies are all objects of the URL.
func (v *viewerRequest) chooseDocumentMode(copies []*object) documentMode {
	found, h := v.c.findingFor(withScheme(v.key.ID, v.req.Header)), v.req.Header
	isProof := func(o *object) bool {
		m := o.meta.Load()
		isOwn := m.isPersonal() && slices.Equal(m.Asks[sharing.ViewerHeader], h[sharing.ViewerHeader])
		isStorableForViewer := m.Verdict.Shared || h["Cookie"] == nil && h["Authorization"] == nil
		return (!isOwn || v.isWarming()) && isStorableForViewer && m.provesStorable()
	}
	isFreshWithoutCookies := func(o *object) bool {
		m := o.meta.Load()
		isFresh := m.isPersonal() && m.usability(time.Now(), noDirectives) == rules.Usable
		return isFresh && m.provesStorable() && !slices.ContainsFunc(m.Vary, sharing.IsCredential)
	}
	hasOnlyCookies := h["Cookie"] != nil && h["Authorization"] == nil
	hasOwnLink := found.client == sharing.ClientOf(v.req) && sharing.MayHaveCredential(v.req.URL.RawQuery)
	switch {
	case v.needsOwnFill, found.result == foundRestricted:
		return ownDocument
	case slices.ContainsFunc(copies, isProof), found.result == foundStorable && (!hasOwnLink || v.isWarming()):
		return sharedDocument
	case hasOnlyCookies && selectVariant(copies, h) == nil && slices.ContainsFunc(copies, isFreshWithoutCookies):
		return cookielessDocument
	case found.result != foundNothing, v.hasAwaitedProbe:
		return ownDocument
	}
	return coldDocument
}

func (v *viewerRequest) documentRequest() *fillRequest {
	req := v.req
	if v.document == cookielessDocument {
		req = req.Clone(req.Context())
		delete(req.Header, "Cookie")
	}
	a := &fillRequest{
		Request: sharing.NewDocumentRequest(req, v.c.edgeFor(v.req)), trace: outcome.TraceOf(v.req.Context()),
		directives: rules.DirectivesOf(v.req.Header), isBackground: v.isWarming(),
	}
	if v.document == coldDocument || v.document == ownDocument {
		a.awaitsOthers = v.document == coldDocument && a.IsPublic()
		a.knownCopies = v.knownCopies
		a.MakePersonal(v.req.Header)
	}
	return a
}

// followDocument is followDenial for a document.
func (v *viewerRequest) followDocument(p *lookupPass) step {
	f, r := p.fill, &p.fill.result
	isUnreachable := r.outcome == outcomeFailed && !sharing.IsDropped(r.err)
	hasFailed := r.outcome == outcomeFailed || r.isFailure && r.outcome != outcomeStale
	switch isPersonal := f.request.IsPersonalFill(); {
	case isPersonal && !isUnreachable && f.request.CoalesceKey != p.request.CoalesceKey:
		v.hasAwaitedProbe = true
		return stepLookup
	case isPersonal, isUnreachable:
		return v.useResult(p)
	case r.isForLeader && p.private == nil, hasFailed && p.request.LacksTokens():
		closeBody(p.private)
		v.needsOwnFill = true
		return stepLookup
	}
	return v.useResult(p)
}

// maxPersonalCopies leaves room among maxVariants, so that no copy is displaced before its viewer has read it.
const maxPersonalCopies = maxVariants / 2

// storeDocument is the end of handleComplete for a document.
func (t *fillResponse) storeDocument(m *objectMetadata) {
	a, isStorable := t.request, m.provesStorable()
	isSharedInVain := !a.IsPersonalFill() && !isStorable && !t.result.isFailure
	if isSharedInVain && m.Status != http.StatusRequestedRangeNotSatisfiable {
		t.endSharing()
		return
	}
	hasRoom := !a.IsPersonalFill() || t.cached != nil || len(t.c.store.table.variants(m.Key)) < maxPersonalCopies
	// Any client can pose as weir warm, so it too needs a personal fill first.
	isWarming := a.IsPersonalFill() && a.isBackground && t.c.findingFor(a.findingID()).result == foundNothing
	switch {
	case !isStorable:
		t.recordFinding(a.findingID(), foundUnstorable)
	case isWarming:
		t.recordFinding(a.findingID(), foundStorable)
		t.finish(outcomeRetry, nil)
		return
	case !hasRoom:
		t.recordFinding(a.findingID(), foundStorable)
	}
	if !m.Verdict.Store && t.bypassIfForEdge() {
		return
	}
	t.result.isForLeader = !hasRoom
	if !hasRoom || t.wouldDisplaceFile() || !t.store(m) {
		t.handToLeader()
	}
}

// endSharing finishes a shared fill whose response is not for all. Its viewers make personal fills.
func (t *fillResponse) endSharing() {
	a := t.request
	if !a.IsForLeader() || a.LacksTokens() { // otherwise the response may concern only the leader
		t.recordFinding(a.findingID(), foundRestricted)
	}
	if t.cached != nil && !a.IsForLeader() && !t.cached.meta.Load().isPersonal() {
		t.cached.Invalidate()
	}
	t.result.isForLeader = true
	if a.IsOwn() {
		t.handToLeader()
		return
	}
	t.finish(outcomeRetry, nil)
}
