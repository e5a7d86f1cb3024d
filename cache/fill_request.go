package cache

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/cache/keys"
	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy"
	"weir/proxy/forward"
)

// A fillRequest is a request as it goes to the origin for everybody: without what makes
// it one viewer's.
type fillRequest struct {
	key           keys.Key
	name          string // of the path, see keys.NameOf
	path          string // canonical
	host          string
	viewerHost    string      // the Host that the viewer named
	class         media.Class // by extension
	header        http.Header // no conditions, no Range
	userAgent     string      // what the edge calls itself where the viewer's User-Agent is left out
	directives    rules.Directives
	queryStripped bool // some of the query it came with is not sent
	fromPeer      bool // another edge asks
	viewer        forwardedHeaders
}

// A disclosure is what the origin is told of one viewer, and what it is not.
type forwardedHeaders struct {
	identity    string      // who asks, unless that keeps answers apart
	coalesceKey string      // that, and what keeps answers apart: they are shared among viewers of whom it is the same
	credentials []string    // fields that let viewers in, among those that the origin is told anyway
	extra       []string    // fields that it is told besides, and the answer is only for those who send the same
	withheld    http.Header // what of the viewer's fields it is not told yet, see fill_request_more.go
	hasHidden   bool        // there are others that it is never told
	hasUnknown  bool        // something is said that no rule knows: the answer may be for its viewer only
}

// personal are fields that are not in the key and make no difference for others, or
// must make none: some origins take the path, the host, the method or the client from
// them. They do not go upstream on everybody's behalf. Conditions and ranges are the
// cache's to ask.
var strippedHeaders = []string{
	"Range", "If-Range", "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since",
	"Cache-Control", "Pragma", "Forwarded", "Referer", "Dnt", "Sec-Gpc", "Priority",
	"Upgrade-Insecure-Requests", "Expect", "Te", "Base-Url", "Client-Ip", "True-Client-Ip", "Front-End-Https",
	"X-Host", "X-Real-Ip", "X-Client-Ip", "X-Cluster-Client-Ip", "X-Method-Override", "X-Scheme", "X-Url-Scheme",
}

// personalPrefixes begin the names of more of them.
var strippedPrefixes = []string{"X-Forwarded-", "X-Original-", "X-Rewrite-", "X-Http-", "X-Proxy-", "X-Envoy-", "Cmcd-", "Sec-Fetch-", "Cf-", "Fastly-"}

// forMedia are the only fields that go upstream in fills of media, besides those of
// the hop: nothing else may make a difference to a segment or a playlist.
var mediaHeaders = []string{"Accept", "Accept-Language", "Authorization", "Via"}

// media reports whether the rules for media apply to a class.
func (c *Cache) hasMediaRules(cl media.Class) bool {
	return cl != media.Other && cl != media.EncryptionKey && c.options().Media == mediaAware
}

// sends reports whether a field of viewers goes upstream in fills of a class. What
// does not go there makes no variants.
func (c *Cache) forwardsHeader(name string, cl media.Class) bool {
	if c.hasMediaRules(cl) { // the edge answers CORS by itself; playlists are to be read, segments are small already
		return slices.Contains(mediaHeaders, name)
	}
	return !isStrippedHeader(name)
}

func isStrippedHeader(name string) bool {
	return slices.Contains(strippedHeaders, name) ||
		slices.ContainsFunc(strippedPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// requestOf makes a viewer's request one for everybody.
func (c *Cache) newFillRequest(req *http.Request) *fillRequest {
	a := &fillRequest{key: c.keys.Of(req), viewerHost: req.Host, name: keys.NameOf(req.URL.Path, req.URL.RawPath), path: req.URL.Path, class: media.ClassOfPath(req.URL.Path), directives: rules.DirectivesOf(req.Header)}
	a.fromPeer = proxy.ViewerFrom(req.Context()).Peer
	a.queryStripped = strings.Count(req.URL.RawQuery, "&") > strings.Count(a.key.Query, "&") || a.key.Query == "" && req.URL.RawQuery != ""
	a.header = forward.RequestHeader(req, c.id) // nobody's: no Forwarded
	delete(a.header, "Accept-Encoding")
	c.classifyHeaders(a)
	if c.keys.Host {
		a.host = req.Host
	}
	if codings := rules.NormalizeAcceptEncoding(req.Header); codings != "" && c.forwardsHeader("Accept-Encoding", a.class) {
		a.header["Accept-Encoding"] = []string{codings}
	}
	if c.hasMediaRules(a.class) {
		a.userAgent = "Weir"
	}
	a.viewer.identity = strings.Join(req.Header["Authorization"], ",") + "\x00" + strings.Join(a.header["Cookie"], ";")
	a.addHeaders(c.hints.requiredFor(a)) // at once: it is known to be wanted in the folder
	return a
}

// anonymous reports whether the request says nothing of who asks.
func (a *fillRequest) isAnonymous() bool { return a.viewer.identity == "\x00" }

// requestFor is a request of the edge's own: for what a playlist of a host lists, or a URL.
func (c *Cache) newInternalRequest(t keys.Target, host string) *fillRequest {
	u := keys.URLOf(t.Path)
	u.RawQuery = t.Query
	return c.newFillRequest(&http.Request{Method: http.MethodGet, URL: u, Host: host,
		Header: http.Header{}, ProtoMajor: 1, ProtoMinor: 1})
}

// toOrigin is the request as it is sent.
func (a *fillRequest) httpRequest(ctx context.Context) *http.Request {
	u := keys.URLOf(a.name)
	u.RawQuery, u.ForceQuery = a.key.Query, strings.HasSuffix(a.key.ID, "?")
	h := maps.Clone(a.header)
	if h["User-Agent"] == nil {
		h["User-Agent"] = []string{a.userAgent} // else http.Transport says its own
	}
	return (&http.Request{
		Method: http.MethodGet, URL: u, Host: a.host,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: h,
	}).WithContext(ctx)
}

// requestAgain is the request for an object that is there, or a part of it.
func (c *Cache) newRefetchRequest(m *meta) *fillRequest {
	a := c.newInternalRequest(keys.Target{Path: m.Path}, m.Host)
	a.key = m.key()
	for _, name := range m.Vary {
		if v, ok := m.Asks[name]; ok {
			a.header[name] = v
		}
		if !c.forwardsHeader(name, a.class) || isCredentialHeader(name) {
			a.viewer.extra = append(a.viewer.extra, name)
		}
	}
	return a
}

// askOrigin asks the origin.
func (c *Cache) roundTrip(req *http.Request) (*http.Response, error) {
	c.metrics.originRequests.inc()
	res, err := c.env.Upstream.RoundTrip(req)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	return res, nil
}

// hintAtTokens tells operators, once a minute, why an origin may refuse what it
// would give to viewers.
func (c *Cache) warnDroppedQuery(now time.Time) {
	last := c.hints.lastWarning.Load()
	if now.Unix()-last >= 60 && c.hints.lastWarning.CompareAndSwap(last, now.Unix()) {
		c.log.Warn("origin refuses a request whose query was left out; if it checks tokens by itself, set -cache.ignore-query=''")
	}
}
