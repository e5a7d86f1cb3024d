package cache

import (
	"net/http"
	"slices"

	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
)

// An origin checks a link when a request begins. Slices turn one request into several, so a link that expires would cut
// the running response. A range that only one viewer may have therefore goes to the origin as it is. A link is sliced
// once a second address has used it, and for a range that is no longer than a slice, which takes one request.

var rangeHeaders = []string{"Range", "If-Range", "If-Match", "If-Unmodified-Since"}

// rangeOf returns the rangeHeaders of a request for a range, and otherwise nil.
func rangeOf(req *http.Request) http.Header {
	if req.Header["Range"] == nil || req.Method != http.MethodGet {
		return nil
	}
	h := http.Header{}
	for _, name := range rangeHeaders {
		if values := req.Header[name]; values != nil {
			h[name] = values
		}
	}
	return h
}

// linkID identifies the URL of a fill with its credentials.
func (a *fillRequest) linkID() string {
	if a.IsDocument {
		return a.findingID()
	}
	return a.Key.ID + a.CoalesceKey
}

// needsOwnRange reports whether the fill sends the viewer's range as it is.
func (f *cacheFill) needsOwnRange() bool {
	return f.hasOwnLink && (f.request.IsDocument || !f.c.isShortRange(f.request.viewerRange))
}

func isWholeFile(h http.Header) bool { return rules.SingleValue(h, "Range") == "bytes=0-" }

// isShortRange reports whether a request is for one range that is no longer than a slice.
func (c *Cache) isShortRange(h http.Header) bool {
	specs, ok := rules.ParseRange(rules.SingleValue(h, "Range"))
	if !ok || len(specs) != 1 || specs[0].To < 0 {
		return false
	}
	return specs[0].To-max(specs[0].From, 0) <= c.opt.slice()
}

// isRangeOfOwnLink reports whether the fill is for a range that only its leader is known to be allowed.
func (f *cacheFill) isRangeOfOwnLink() bool {
	a := f.request
	switch {
	case a.viewerRange == nil:
		return false
	case a.IsDocument:
		return a.IsPersonalFill()
	case f.slice == nil, f.cached != nil && f.cached.hasSeveralClients.Load():
		return false
	case a.IsMadeOwn && f.cached == nil && (a.Requester() == sharing.ByOwner || isWholeFile(a.viewerRange)):
		return true
	case !a.Client.IsValid(), !a.HasKeyedCredential(), f.c.optionsOf(a.Path).ttl > 0:
		return false
	}
	last := f.c.findingFor(a.linkID())
	return last.result != foundStorable || last.client == a.Client
}

// handleOwnRange handles the 206 response to such a fill. It is stored only if it has the whole file.
func (t *fillResponse) handleOwnRange() {
	m := t.newMeta()
	t.setVerdict(m, http.StatusOK, t.res.Header)
	t.checkStorable(m)
	s, size, ok := rules.ParseContentRange(t.res.Header.Get("Content-Range"))
	isWhole := ok && s.To-s.From == size
	if isWhole && (m.Verdict.Store || t.isManifest(m, size)) {
		originbody.ConvertTo200(t.res, size, t.res.Body)
		t.handleComplete()
		return
	}
	isForOthers := m.Verdict.Shared || !t.request.IsDocument || t.request.CanRepeatAlone(nil)
	canSlice := m.isMedia() || t.canCombine(m.Header) // media is otherwise fetched whole
	if m.provesStorable() && isForOthers && canSlice {
		t.recordFinding(t.request.linkID(), foundStorable)
	}
	t.result.isForLeader = m.provesStorable()
	t.handToLeader()
}

// wouldSliceOwnLink reports whether the response b needs slices of an object that only this viewer may have.
func (v *viewerRequest) wouldSliceOwnLink(b *responseBodyPlan, m *objectMetadata) bool {
	isLink := m.dependsOnCredential() && !b.o.hasSeveralClients.Load()
	isOwn := m.Sliced && (isLink || m.Requester == sharing.ByOwner)
	if !isOwn || v.status.stored || !sharing.ClientOf(v.req).IsValid() {
		return false
	}
	if !m.isPersonal() && v.c.isShortRange(v.req.Header) && b.form() == rangeForm {
		return false
	}
	return slices.ContainsFunc(b.ranges, func(s rules.ByteRange) bool {
		return b.o.HasGap(s.From, s.To) || s.From > 0 && b.o.Usage().Filling // a seek does not wait for that fill
	})
}
