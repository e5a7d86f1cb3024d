package cache

import (
	"net/http"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/sharing"
	"weir/proxy"
	"weir/proxy/traffic/manifest"
)

// A link may work only once, so that a fill and a check would be one request too many. The first fill of such a file
// is therefore its leader's own request, and counts as its check.

// ownFillInterval is for how long after an own fill the fills of that key are shared ones. A crowd thus waits for one
// viewer's answer at most once.
const ownFillInterval = 30 * time.Second

// isOwnFillDue reports whether the fill a, which is to replace the cached object of p, leaves out nothing.
func (v *viewerRequest) isOwnFillDue(a *fillRequest, p *lookupPass) bool {
	c := v.c
	if v.claim != nil || v.document != notDocument || !a.Client.IsValid() || v.options.isBucket {
		return false
	}
	if a.IsFromPeer { // it has sent what its viewer needs
		return p.object == nil || p.meta.Requester != sharing.ByEdge || a.HasKeyedCredential()
	}
	if p.object != nil || v.options.isPublic || v.byteRange.IsValid() {
		return false
	}
	if at, _ := c.hints.ownFills.Get(a.Key.ID); time.Since(at) < ownFillInterval {
		return false
	}
	if v.req.Header["Cookie"] != nil && !a.HasKeyedCredential() && c.sharing.IsWatched(a.Key, a.Path) {
		return false
	}
	if a.Class.IsManifest() {
		return !c.live.Streams.Has(a.Key.Stream())
	}
	if a.HasKeyedCredential() || v.isFirstViewer(a) {
		return true
	}
	return !c.isListed(v.sharedKey.ID) && !c.live.IsNextSegment(v.sharedKey.ID)
}

// isFirstViewer reports whether the viewer begins a rendition, and has neither cookies nor tokens. Its own fill then
// saves a round trip for a check, and its verdict also covers the anonymous copies that follow.
func (v *viewerRequest) isFirstViewer(a *fillRequest) bool {
	c := v.c
	rendition := c.listedScope(v.sharedKey.ID, sharing.KeyedQuery(a.Key), c.judge.RenditionOf)
	return rendition != 0 && !c.judge.IsInUse(rendition) && v.ownRequest(*a).Requester() == sharing.ByViewer
}

// isListed reports whether a known manifest lists the file with a key ID.
func (c *Cache) isListed(id string) bool {
	return c.listedScope(id, "", c.judge.StreamOf) != 0 || c.live.ManifestOf(id) != nil
}

// noteOwnResponse is the end of repeatWhileDenied for an own fill. Only a file can be shared.
func (f *cacheFill) noteOwnResponse(res *http.Response) {
	a := f.request
	isFile := res.StatusCode < http.StatusMultipleChoices || res.StatusCode == http.StatusNotModified
	f.result.isForLeader = !isFile || sharing.DenialOf(a.Class, res.StatusCode, res.Header) != sharing.NotDenied
	if !f.result.isForLeader && a.HasKeyedCredential() { // a shared fill would be for this viewer too, and need a check
		f.c.hints.ownFills.Remove(a.Key.ID)
	}
	if !f.result.isForLeader && a.HasFullKey { // the origin has denied a fill without the parameters
		f.learn(res)
	}
}

// isFromOwner reports whether res, the response to a fill with opts, comes from the edge that owns the file.
func (c *Cache) isFromOwner(opts proxy.FetchOptions, res *http.Response) bool {
	return c.env.Neighbors.Edges != nil && opts.SharedKey != "" && sharing.IsFromEdge(res.Header)
}

// isCheck reports whether the response to a fill is the origin's answer to the own request of its leader. The
// operator's permission makes the rest of that request irrelevant.
func (f *cacheFill) isCheck() bool {
	a := f.request
	if !a.IsForLeader() || a.viewer == 0 || !f.result.term.Viewer.After(time.Now()) {
		return false
	}
	return a.IsComplete() || f.c.optionsOf(a.Path).isPublic
}

// countAsCheck records a fill as the check of its leader, or as that of anyone if it has had only the address. o is its
// object.
func (f *cacheFill) countAsCheck(o *object) {
	c, a, m := f.c, f.request, o.meta.Load()
	if !m.isJudged() || !a.IsForLeader() || !a.Client.IsValid() || f.result.term.Anyone.IsZero() {
		return
	}
	if scope := c.scopeOf(o, m); f.isCheck() {
		c.accept(check.Claim{Viewer: a.viewer, Scope: scope}, m, f.result.term)
		f.acceptFirstViewer(m)
	} else {
		c.judge.AcceptAnyone(scope, f.result.term)
	}
}

// acceptFirstViewer is the end of countAsCheck for a viewer that isFirstViewer has chosen.
func (f *cacheFill) acceptFirstViewer(m *objectMetadata) {
	c, a := f.c, f.request
	rendition := c.wholeRenditionOf(m)
	if rendition != 0 && !c.judge.IsInUse(rendition) && m.Requester == sharing.ByViewer && !a.HasKeyedCredential() {
		c.judge.Accept(check.Claim{Viewer: a.viewer, Scope: rendition}, f.result.term)
	}
}

// setRequester records in the metadata of a new object whose rights its fill has had.
func (t *fillResponse) setRequester(m *objectMetadata) {
	a := t.request
	m.Requester, m.Owner = a.Requester(), a.viewer
	m.MayBeGranted = a.MayBeGranted()
	m.IsRefusedToEdge = a.IsRepeat() && m.Requester != sharing.ByEdge
	if a.IsMadeOwn {
		m.Query = a.sharedQuery
	}
	m.IsOwnMedia = t.result.isOwnMedia
	if m.IsOwnMedia || (t.result.isPermitted && m.Requester != sharing.ByOwner) {
		m.confirm()
	}
}

// setEdition keeps the new object of a fill with a viewer's address apart from the copies for other viewers.
func (t *fillResponse) setEdition(m *objectMetadata) {
	if a := t.request; a.IsForLeader() && a.viewer != 0 && m.isJudged() {
		claim := check.Claim{Viewer: a.viewer, Scope: t.c.wholeRenditionOf(m)}
		m.Edition = t.c.judge.EditionFor(claim, a.IsComplete(), t.responseTime)
	}
}

// renewRequester is setRequester for an object that the fill has revalidated. A fill with only the rights of its key
// shows as much as the first one did, but one with further rights may be the last that the origin serves.
func (t *fillResponse) renewRequester(m *objectMetadata) {
	was := *m
	t.setRequester(m)
	if m.Requester == sharing.ByKey && was.Requester <= sharing.ByKey && t.request.IsPublic() {
		m.Requester, m.IsRefusedToEdge = was.Requester, was.IsRefusedToEdge
	}
	if m.Requester == sharing.ByKey && was.Requester >= sharing.ByViewer && !t.request.IsPublic() {
		m.Requester, m.MayBeGranted = sharing.ByViewer, true // it does not vary by the fill's headers
	}
	// The content is the same, so the permission stays even for a live manifest.
	m.IsPermitted = t.inheritsPermission(m, &was) || (was.IsPermitted && m.isPermissible())
}

// isPermissible reports whether m needs only the origin's answer to a viewer to be permitted.
func (m *objectMetadata) isPermissible() bool { return m.Requester == sharing.ByEdge && m.HasLifetime }

// inheritsPermission reports whether the origin is known to have served a viewer the file of m. was is the metadata of
// the copy that m replaces, or nil. A shared fill of a document follows a personal one.
func (t *fillResponse) inheritsPermission(m, was *objectMetadata) bool {
	if !m.isPermissible() {
		return false
	}
	if t.result.isPermitted || m.Class.IsLive() {
		return t.result.isPermitted
	}
	return t.request.IsDocument || (was != nil && was.IsPermitted)
}

// prepareSharing records the verdict and the permission of a new object, before any viewer finds it. That of a prefetch
// or of a peer's fill is settled by its first viewer, whose request can renew the permission.
func (t *fillResponse) prepareSharing(o *object) {
	t.countAsCheck(o)
	t.noteCORSAnswer(o.meta.Load())
	if t.private != nil && t.request.Client.IsValid() {
		t.c.settle(o)
	}
}

// setLineage sets the scope of a live manifest. That must precede the storing of its body, which evicts the last copy.
func (t *fillResponse) setLineage(o *object) {
	m := o.meta.Load()
	if !m.Class.IsLive() || m.Status != http.StatusOK || !m.isJudged() {
		return
	}
	o.scope.Store(uint64(t.c.judge.LineageScope(check.Version{
		Name: m.streamName() + "\x00" + m.Variant, IsEdges: m.Requester == sharing.ByEdge, Leader: t.request.viewer,
		Continues: func() bool { return t.continuesLastCopy(m) },
	}, t.responseTime)))
}

// continuesLastCopy reports whether the live manifest m shares a segment with the last one that has been stored.
func (t *fillResponse) continuesLastCopy(m *objectMetadata) bool {
	last, _ := t.c.getLatest(m.streamName())
	if last == nil {
		last = t.cached
	}
	if last == nil || t.data == nil {
		return false
	}
	text, _ := manifest.Decode(t.data, m.Header.Get("Content-Encoding"))
	return t.c.textOf(last).matches(&t.c.streams.Parser, text)
}
