package credentials

import (
	"cmp"
	"crypto/subtle"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// digest verifies the Digest credentials in v.Authorization. Its refusals include new challenges. A correct response
// with an expired nonce gets stale=true (RFC 2617 §3.2.1), so that the player retries without prompting its user.
//
// Nonce counts are not tracked, since that would need state per nonce. A captured request can therefore be replayed
// from the same address until its nonce expires.
func (u *userStore) digest(v *proxy.Viewer, now time.Time) (*Grant, error) {
	g, stale, msg := u.verifyDigest(v, now)
	if msg == "" {
		return g, nil
	}
	more := ""
	if stale {
		more = ", stale=true"
	}
	r := refuse(proxy.Unauthorized, msg)
	r.Challenges = u.challengesWith(v.Protocol, now, v.Addr.Addr(), more)
	return nil, r
}

// verifyDigest returns the grant of the user whose Digest response is in v, or the reason for rejecting it.
func (u *userStore) verifyDigest(v *proxy.Viewer, now time.Time) (g *Grant, stale bool, msg string) {
	list := u.file.Get()
	if !list.anyDigest {
		return nil, false, "Digest is unavailable: the users file has no htdigest entry"
	}
	d, err := parseDigest(v.Authorization)
	if err != nil {
		return nil, false, err.Error()
	}
	valid, fresh := u.nonces.verify(d["nonce"], now, v.Addr.Addr())
	switch {
	case d["realm"] != u.realm:
		return nil, false, "digest for another realm"
	case !valid:
		return nil, false, "Digest nonce was not issued to this client by this process"
	case !digestURIMatches(d["uri"], v):
		return nil, false, "digest for another path"
	}
	entry := list.byName[d["username"]]
	ha1 := strings.Repeat("0", 32) // dummy HA1, so that unknown users take the same time
	if entry != nil && entry.ha1 != "" {
		ha1 = entry.ha1
	}
	correct := subtle.ConstantTimeCompare([]byte(d.response(ha1, v.Method)),
		[]byte(strings.ToLower(d["response"]))) == 1
	switch {
	case !correct || entry == nil || entry.ha1 == "":
		return nil, false, "wrong digest"
	case !fresh:
		return nil, true, "Digest nonce has expired"
	}
	return entry.grant, false, ""
}

// digestURIMatches reports whether the uri parameter of a Digest header has the canonical path of the request. It may
// be a path or an absolute URL with any host. In SETUP it may name the track or, as VLC does, the whole stream.
func digestURIMatches(uri string, v *proxy.Viewer) bool {
	if uri == "" || uri == "*" {
		return false
	}
	if v.Protocol != "http" {
		path, _, err := proxy.RequestTarget(&wire.Request{Method: v.Method, URL: uri})
		return err == nil && path == v.Path
	}
	u, err := url.ParseRequestURI(uri) // as in net/http, "//a/b" is a path
	if err != nil || u.Opaque != "" {
		return false
	}
	requested := cmp.Or(v.FallbackFor, v.Path)
	matches := func(escaped string) bool {
		path, err := proxy.CleanHTTPPath(escaped)
		return err == nil && (path == requested || path == requested+"/" || (v.Publish && path == v.Path+v.Route.Suffix))
	}
	return matches(u.EscapedPath()) || matches(strings.TrimPrefix(u.EscapedPath(), v.Forwarded.Prefix))
}
