package cache

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cache/internal/check"
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/verdict"
	"weir/proxy/traffic/manifest"
)

// This file applies the option credential of -rule. Manifests and keys are proxied. Other files take the usual way
// under a key without the credentials, and respond serves them only to a viewer that package credential admits.

// checkedKeys returns the key configuration under the option. The origin gets the whole query.
func (c *Cache) checkedKeys(o pathOptions) *keys.Config {
	config := c.keysWith(slices.Concat(o.credentials.Parameters, o.unkeyed, c.keys.Ignore))
	return &config
}

// A credentialEffect is what the option does with a request.
type credentialEffect uint8

const (
	noEffect credentialEffect = iota
	proxiedForViewer
	sharedAfterCheck
)

func (o pathOptions) effectOn(req *http.Request) credentialEffect {
	if o.credentials == nil {
		return noEffect
	}
	class, isPeer := media.ClassOfPath(req.URL.Path), proxy.ViewerFrom(req.Context()).Peer
	switch {
	case isPeer && req.Header[sharing.CheckedHeader] == nil: // that edge lacks the rule, and would share the response
		return noEffect
	case class.IsManifest(), class == media.EncryptionKey:
		return proxiedForViewer
	case strings.Contains(req.URL.RawQuery, ";"): // some origins would find another parameter in the credential
		return proxiedForViewer
	case isPeer, class == media.Segment, o.credentials.AreIn(req.URL.RawQuery, req.Header):
		return sharedAfterCheck
	}
	return noEffect
}

// beginClaim makes further lookups and fills those of a checked viewer.
func (v *viewerRequest) beginClaim(o pathOptions) {
	edge := v.c.edgeFor(v.req)
	edge.Keys = v.c.checkedKeys(o)
	r := sharing.NewCheckedRequest(v.req, edge, o.credentials)
	v.sharedKey, v.key, v.claim = r.Key, r.Key, v.c.checker.Begin(r)
	sharing.MarkChecked(v.req.Header)
}

// admit reports whether the viewer of a claim may have the object. Otherwise it has sent the origin's answer.
func (v *viewerRequest) admit(m *objectMetadata) bool {
	v.status.isChecked = true
	if v.isFromPeer() {
		return true
	}
	size := m.Size
	if v.byteRange.IsValid() { // the file grows
		size = -1
	}
	v.attempts.Reserve(0)
	d := v.claim.Decide(v.req.Context(), size, &v.attempts)
	switch {
	case d.IsAdmitted:
		v.status.verdict = time.Until(d.Expires)
	case d.Err != nil:
		v.status = cacheStatus{fwd: "request"}
		v.fail(d.Err)
	default:
		v.forward("request", d.Response)
	}
	return d.IsAdmitted
}

// noteVerdict records the response to a checked fill as the verdict on its leader.
func (f *cacheFill) noteVerdict(res *http.Response) {
	a := f.request
	switch {
	case sharing.IsFile(res) || res.StatusCode == http.StatusNotModified:
		if sharing.HasVerdict(res.Header) {
			f.result.acceptedUntil = sharing.AcceptedAt(res.Header).Add(verdict.TTL)
			a.claim.Accept(f.result.acceptedUntil)
		}
	case res.StatusCode == http.StatusRequestedRangeNotSatisfiable:
	case sharing.IsFailure(res): // a limit of one viewer looks the same
		f.result.isForLeader = true
	case res.StatusCode == http.StatusGone: // the link has expired
		f.result.isForLeader = true
		a.claim.Refuse(sharing.Denied)
	default:
		f.result.isForLeader = true
		a.claim.Refuse(sharing.DenialOf(a.Class, res.StatusCode, res.Header))
	}
}

// maxRefusedFills is for how many refused fills of other viewers a request waits before it is proxied.
const maxRefusedFills = 3

// followChecked is followDenial for a checked fill.
func (v *viewerRequest) followChecked(p *lookupPass) step {
	r, isLeader := &p.fill.result, v.leads(p.fill)
	if isLeader {
		v.status.verdict = time.Until(r.acceptedUntil)
	}
	if !r.isForLeader || r.outcome != outcomePrivate {
		return v.useResult(p)
	}
	if !isLeader {
		v.refusedFills++
		if v.refusedFills < maxRefusedFills {
			return stepLookup
		}
		return v.forward(v.status.fwd, nil)
	}
	if v.claim.IsWithoutCredentials() && !r.isFailure {
		closeBody(p.private)
		v.claim = v.claim.WithCredentials()
		return stepLookup
	}
	return v.useResult(p)
}

// checkedDirectives returns the header by which the response to a checked fill is cached. Origins send private and
// no-cache with media so that every viewer is checked, which the edge now sees to.
func (t *fillResponse) checkedDirectives(m *objectMetadata) http.Header {
	if m.Class != media.Segment || cachecontrol.Has(m.Header, "no-store") {
		return m.Header
	}
	h := maps.Clone(m.Header)
	directives := strings.Split(strings.Join(h["Cache-Control"], ","), ",")
	h["Cache-Control"] = slices.DeleteFunc(directives, func(d string) bool {
		return strings.EqualFold(strings.TrimSpace(d), "private")
	})
	v := rules.Evaluate(&http.Request{}, http.StatusOK, h, t.responseTime)
	switch isRevalidated := v.NoCache || v.Explicit && v.Fresh == 0; {
	case !isRevalidated:
	case t.c.judge.RenditionOf(m.fileID()) != 0: // its manifest shows when it changes
		delete(h, "Cache-Control")
		delete(h, "Expires")
	case rules.ConditionalHeader(h) == nil:
		h["Cache-Control"] = []string{"max-age=" + strconv.Itoa(int(verdict.TTL.Seconds()))}
	}
	return h
}

// isForAllAccepted reports whether the response to a checked fill may be stored.
func (t *fillResponse) isForAllAccepted(m *objectMetadata) bool {
	size := t.res.ContentLength
	if t.res.StatusCode == http.StatusPartialContent {
		_, size, _ = rules.ParseContentRange(t.res.Header.Get("Content-Range"))
	}
	isManifest := t.data != nil
	return !isManifest && (t.c.judge.RenditionOf(m.fileID()) != 0 || sharing.IsForAllAccepted(m.Class, m.Header, size))
}

// trackCheckedManifest learns the renditions of a proxied manifest. The manifests of all viewers list the same files,
// so they are tracked as one.
func (v *viewerRequest) trackCheckedManifest(res *http.Response, o pathOptions) {
	info, text := v.peekManifest(res)
	if info == nil || info.Class == media.Multivariant { // SRS has that under the name of the media playlist
		return
	}
	config, m := v.c.checkedKeys(o), &objectMetadata{Class: info.Class}
	k := config.Of(v.req)
	m.Key, m.Path = k.ID, keys.NameOf(v.req.URL.Path, v.req.URL.RawPath)
	keyOf := func(t keys.RequestTarget) keys.Key { return config.From(k.Host(), t.Path, t.Query) }
	listing := check.Manifest{ID: k.Stream(), Summary: info, KeyOf: keyOf}
	v.c.judge.Learn(listing)
	v.c.checker.LearnPart(listing)
	bare := manifest.EditQueries(text, config.Unkeyed("").Strip)
	if len(bare) != len(text) {
		info = media.Parse(m.Path, info.Class, bare)
	}
	if info != nil && v.c.hasMediaRules(info.Class) {
		v.c.trackPlaylist(m, info, nil)
	}
}
