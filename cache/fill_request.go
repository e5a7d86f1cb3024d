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
	key        keys.Key
	name       string // of the path, see keys.NameOf
	path       string // canonical
	host       string
	site       string      // the Host that the viewer named
	class      media.Class // by extension
	header     http.Header // no conditions, no Range
	agent      string      // what the edge calls itself where the viewer's User-Agent is left out
	directives rules.Directives
	cutQuery   bool // some of the query it came with is not sent
	fromPeer   bool // another edge asks
	viewer     disclosure
}

// A disclosure is what the origin is told of one viewer, and what it is not.
type disclosure struct {
	identity    string      // who asks, unless that keeps answers apart
	sharing     string      // that, and what keeps answers apart: they are shared among viewers of whom it is the same
	credentials []string    // fields that let viewers in, among those that the origin is told anyway
	extra       []string    // fields that it is told besides, and the answer is only for those who send the same
	withheld    http.Header // what of the viewer's fields it is not told yet, see fill_request_more.go
	hidden      bool        // there are others that it is never told
	unusual     bool        // something is said that no rule knows: the answer may be for its viewer only
}

// personal are fields that are not in the key and make no difference for others, or
// must make none: some origins take the path, the host, the method or the client from
// them. They do not go upstream on everybody's behalf. Conditions and ranges are the
// cache's to ask.
var personal = []string{
	"Range", "If-Range", "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since",
	"Cache-Control", "Pragma", "Forwarded", "Referer", "Dnt", "Sec-Gpc", "Priority",
	"Upgrade-Insecure-Requests", "Expect", "Te", "Base-Url", "Client-Ip", "True-Client-Ip", "Front-End-Https",
	"X-Host", "X-Real-Ip", "X-Client-Ip", "X-Cluster-Client-Ip", "X-Method-Override", "X-Scheme", "X-Url-Scheme",
}

// personalPrefixes begin the names of more of them.
var personalPrefixes = []string{"X-Forwarded-", "X-Original-", "X-Rewrite-", "X-Http-", "X-Proxy-", "X-Envoy-", "Cmcd-", "Sec-Fetch-", "Cf-", "Fastly-"}

// forMedia are the only fields that go upstream in fills of media, besides those of
// the hop: nothing else may make a difference to a segment or a playlist.
var forMedia = []string{"Accept", "Accept-Language", "Authorization", "Via"}

// media reports whether the rules for media apply to a class.
func (c *Cache) media(cl media.Class) bool {
	return cl != media.Other && cl != media.EncryptionKey && c.options().Media == mediaAware
}

// sends reports whether a field of viewers goes upstream in fills of a class. What
// does not go there makes no variants.
func (c *Cache) sends(name string, cl media.Class) bool {
	if c.media(cl) { // the edge answers CORS by itself; playlists are to be read, segments are small already
		return slices.Contains(forMedia, name)
	}
	return !isPersonal(name)
}

func isPersonal(name string) bool {
	return slices.Contains(personal, name) ||
		slices.ContainsFunc(personalPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// requestOf makes a viewer's request one for everybody.
func (c *Cache) requestOf(req *http.Request) *fillRequest {
	a := &fillRequest{key: c.keys.Of(req), site: req.Host, name: keys.NameOf(req.URL.Path, req.URL.RawPath), path: req.URL.Path, class: media.ClassOfPath(req.URL.Path), directives: rules.DirectivesOf(req.Header)}
	a.fromPeer = proxy.ViewerFrom(req.Context()).Peer
	a.cutQuery = strings.Count(req.URL.RawQuery, "&") > strings.Count(a.key.Query, "&") || a.key.Query == "" && req.URL.RawQuery != ""
	a.header = forward.RequestHeader(req, c.id) // nobody's: no Forwarded
	delete(a.header, "Accept-Encoding")
	c.sortFields(a)
	if c.keys.Host {
		a.host = req.Host
	}
	if codings := rules.NormalizeAcceptEncoding(req.Header); codings != "" && c.sends("Accept-Encoding", a.class) {
		a.header["Accept-Encoding"] = []string{codings}
	}
	if c.media(a.class) {
		a.agent = "Weir"
	}
	a.viewer.identity = strings.Join(req.Header["Authorization"], ",") + "\x00" + strings.Join(a.header["Cookie"], ";")
	a.tell(c.learned.demandedOf(a)) // at once: it is known to be wanted in the folder
	return a
}

// anonymous reports whether the request says nothing of who asks.
func (a *fillRequest) anonymous() bool { return a.viewer.identity == "\x00" }

// requestFor is a request of the edge's own: for what a playlist of a host lists, or a URL.
func (c *Cache) requestFor(t keys.Target, host string) *fillRequest {
	u := keys.URLOf(t.Path)
	u.RawQuery = t.Query
	return c.requestOf(&http.Request{Method: http.MethodGet, URL: u, Host: host,
		Header: http.Header{}, ProtoMajor: 1, ProtoMinor: 1})
}

// toOrigin is the request as it is sent.
func (a *fillRequest) toOrigin(ctx context.Context) *http.Request {
	u := keys.URLOf(a.name)
	u.RawQuery, u.ForceQuery = a.key.Query, strings.HasSuffix(a.key.ID, "?")
	h := maps.Clone(a.header)
	if h["User-Agent"] == nil {
		h["User-Agent"] = []string{a.agent} // else http.Transport says its own
	}
	return (&http.Request{
		Method: http.MethodGet, URL: u, Host: a.host,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: h,
	}).WithContext(ctx)
}

// requestAgain is the request for an object that is there, or a part of it.
func (c *Cache) requestAgain(m *meta) *fillRequest {
	a := c.requestFor(keys.Target{Path: m.Path}, m.Host)
	a.key = m.key()
	for _, name := range m.Vary {
		if v, ok := m.Asks[name]; ok {
			a.header[name] = v
		}
		if !c.sends(name, a.class) || credential(name) {
			a.viewer.extra = append(a.viewer.extra, name)
		}
	}
	return a
}

// askOrigin asks the origin.
func (c *Cache) askOrigin(req *http.Request) (*http.Response, error) {
	c.met.trips.inc()
	res, err := c.env.Upstream.RoundTrip(req)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	return res, nil
}

// hintAtTokens tells operators, once a minute, why an origin may refuse what it
// would give to viewers.
func (c *Cache) hintAtTokens(now time.Time) {
	last := c.learned.hinted.Load()
	if now.Unix()-last >= 60 && c.learned.hinted.CompareAndSwap(last, now.Unix()) {
		c.log.Warn("origin refuses a request whose query was left out; if it checks tokens by itself, set -cache.ignore-query=''")
	}
}
