package cache

import (
	"context"
	"maps"
	"net/http"

	"weir/cache/internal/check"
	"weir/cache/internal/credential"
	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
)

// A fillRequest is what a fill sends to the origin.
type fillRequest struct {
	sharing.Request
	directives rules.RequestDirectives
	claim      *credential.Claim // set if the request is checked
	byteRange  live.RangeRequest
	trace      *outcome.Trace // of the viewer's request; may be nil

	viewer      check.Viewer // its leader; 0 for a request of the edge itself
	sharedQuery string       // Key.Query before MakeOwn

	viewerRange  http.Header // see rangeOf
	awaitsOthers bool        // see coldDocument
	knownCopies  int         // of a cold document, at its lookup
	isBackground bool        // it is a prefetch, or warms the cache
}

// hasMediaRules reports whether the HLS and DASH rules apply to a class.
func (c *Cache) hasMediaRules(cl media.FileClass) bool {
	return cl != media.Other && cl != media.EncryptionKey && c.options().Media == mediaAware
}

// isManifest reports whether files of a class are fetched whole and parsed, however a viewer requests them.
func (c *Cache) isManifest(cl media.FileClass) bool { return cl.IsManifest() && c.hasMediaRules(cl) }

func (c *Cache) edgeFor(req *http.Request) sharing.Edge {
	return sharing.Edge{ID: c.id, Keys: &c.keys, IsMedia: c.hasMediaRules(media.ClassOfPath(req.URL.Path))}
}

// newFillRequest reduces a viewer's request to one that can be shared.
func (c *Cache) newFillRequest(req *http.Request) *fillRequest {
	a := &fillRequest{Request: c.sharing.NewRequest(req, c.edgeFor(req)), trace: outcome.TraceOf(req.Context())}
	a.directives = c.directivesOf(req, a.Key)
	if a.Key.Query != "" && c.optionsOf(a.Path).isPublic {
		a.AssumePublic()
	}
	return a
}

// newInternalRequest returns a request that the edge makes by itself, such as a prefetch.
func (c *Cache) newInternalRequest(t keys.RequestTarget, host string) *fillRequest {
	u := keys.URLOf(t.Path)
	u.RawQuery = t.Query
	return c.newFillRequest(&http.Request{Method: http.MethodGet, URL: u, Host: host,
		Header: http.Header{}, ProtoMajor: 1, ProtoMinor: 1})
}

// httpRequest returns the request to send to the origin.
func (a *fillRequest) httpRequest(ctx context.Context) *http.Request {
	req := a.HTTP(outcome.WithTrace(ctx, a.trace))
	a.trace.SetHeaders(req.Header)
	if a.byteRange.Header != "" {
		req.Header["Range"] = []string{a.byteRange.Header}
	}
	return req
}

// newRefetchRequest rebuilds the request for a cached object, to fetch missing ranges of it.
func (c *Cache) newRefetchRequest(m *objectMetadata) *fillRequest {
	a := c.newInternalRequest(keys.RequestTarget{Path: m.Path}, m.Host)
	a.Key, a.HasFullKey = m.key(), m.SharedID != ""
	a.Restore(m.Vary, m.Asks)
	return a
}

// canValidate reports whether this request may revalidate the cached object for all its viewers.
func (a *fillRequest) canValidate(m *objectMetadata) bool {
	if m.Requester >= sharing.ByViewer && !a.HasCredentialHeader() { // each viewer's check has its site and player
		return true
	}
	return a.IsPersonalFill() == m.isPersonal() && a.CanValidate(m.Vary, m.Verdict.Shared)
}

// isSatisfiedBy reports whether o, the result of a fill, may be served to this viewer.
func (a *fillRequest) isSatisfiedBy(o *object, viewerHeader http.Header) bool {
	if m := o.meta.Load(); a.HasUnknown && m.Class == media.Other && m.Verdict.Brief {
		return false // possibly personalized, and not declared cacheable
	}
	if o.matches(viewerHeader) {
		return true
	}
	sent := viewerHeader.Clone()
	maps.Copy(sent, a.Header)
	return o.matches(sent)
}

// roundTrip sends a request upstream and counts it. opts.Attempts is the budget of the viewer's request, or nil for a
// request that has one of its own, such as that for a slice.
func (c *Cache) roundTrip(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	if opts.Attempts == nil {
		opts.Attempts = new(search.Attempts)
	}
	c.metrics.originRequests.inc()
	res, err := c.env.Upstream.Fetch(req, opts)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	c.silentUntil.Store(0)
	return res, nil
}
