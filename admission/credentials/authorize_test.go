package credentials

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestCredentialsSources(t *testing.T) {
	signed := signedToken(t, Claim{Path: "/a", Subject: "signed"})
	expired := signedToken(t, Claim{Path: "/a", Until: signedAt.Add(-time.Second)})
	jwt := &fakeTokens{token: "x.y.z", grant: &Grant{Subject: "jwt", scope: PathPrefixes{"/a"}}}
	slow := refuse(proxy.AuthUnavailable, "no answer")
	f := func(h *fakeHook, change func(*proxy.Viewer), subject string, want proxy.Reason) {
		t.Helper()
		c := withKeys(t)
		c.jwt, c.users = jwt, &fakeUsers{}
		if h != nil {
			c.hook = h
		}
		v := httpViewer("/a", "")
		change(&v)
		if err := c.Check(t.Context(), &v, signedAt); reasonOf(err) != want || v.Subject != subject ||
			v.Authorization != "" {
			t.Errorf("%+v: %v, want %q %q", v, err, subject, want)
		}
	}
	query := func(q string) func(*proxy.Viewer) { return func(v *proxy.Viewer) { v.Query = q } }
	header := func(h string) func(*proxy.Viewer) { return func(v *proxy.Viewer) { v.Authorization = h } }
	no := func() *fakeHook { return &fakeHook{refusal: refuse(proxy.Unauthorized, "no")} }

	f(nil, query("token="+signed), "signed", "")
	f(nil, query("jwt=x.y.z"), "jwt", "")
	f(nil, query("jwt=x.y.q"), "", proxy.Unauthorized)
	f(nil, query("jwt=x"), "", proxy.Unauthorized)
	f(nil, query(""), "", proxy.Unauthorized)
	f(nil, header(proxytest.BasicAuth("bob", "secret")), "bob", "")
	f(nil, header(proxytest.BasicAuth("bob", "wrong")), "", proxy.Unauthorized)
	f(nil, header("Digest x"), "bob", "")
	f(nil, func(v *proxy.Viewer) { v.Certificate = "cam 7" }, "cam 7", "")
	f(nil, func(v *proxy.Viewer) { v.Certificate, v.Query = "cam 7", "token=bad" }, "cam 7", "")
	f(nil, func(v *proxy.Viewer) { v.Certificate, v.Query = "cam 7", "token="+signed }, "signed", "")
	f(nil, func(v *proxy.Viewer) {
		v.Query, v.Authorization = "token="+expired, proxytest.BasicAuth("bob", "secret")
	}, "bob", "")
	f(nil, func(v *proxy.Viewer) {
		v.Query, v.Authorization = "token="+expired, proxytest.BasicAuth("bob", "wrong")
	}, "", proxy.Forbidden)
	f(nil, func(v *proxy.Viewer) { v.Path, v.Query = "/ab", "jwt=x.y.z" }, "", proxy.Forbidden)

	f(&fakeHook{}, query(""), "hooked", "")
	f(&fakeHook{}, query("token=opaque"), "hooked", "")
	f(&fakeHook{}, query("token="+expired), "hooked", "")
	f(&fakeHook{}, query("token=x&jwt=y"), "", proxy.BadRequest)
	f(&fakeHook{}, func(v *proxy.Viewer) { v.Protocol, v.Path, v.Query = "http", "/get", "path=a/../b" }, "",
		proxy.Forbidden)
	f(no(), query("token="+signed), "signed", "")
	f(no(), query("token=opaque"), "", proxy.Unauthorized)
	f(no(), query("token="+expired), "", proxy.Forbidden)
	f(&fakeHook{refusal: slow}, query("token=opaque"), "", proxy.AuthUnavailable)
	f(&fakeHook{refusal: slow}, query("token="+expired), "", proxy.Forbidden)
	f(&fakeHook{refusal: slow}, query("token="+signed), "signed", "")
}

// The hook gets the request that MediaMTX would send, and only if no local source has accepted the viewer.
func TestCredentialsHook(t *testing.T) {
	f := func(protocol, path, query, authorization string, want hookRequest) {
		t.Helper()
		c, h := withKeys(t), &fakeHook{}
		c.hook = h
		v := httpViewer(path, query)
		v.Protocol, v.Authorization, v.UserAgent = protocol, authorization, "player"
		if err := c.Check(t.Context(), &v, signedAt); err != nil {
			t.Fatal(err)
		}
		want.IP, want.Query, want.UserAgent = "10.1.2.3", query, "player"
		want.Action = cmp.Or(want.Action, "read")
		want.clientAddr, want.port = v.Addr.Addr(), v.Addr.Port()
		if !slices.Equal(h.requests, []hookRequest{want}) {
			t.Errorf("hook received %+v, want %+v", h.requests, want)
		}
	}
	f("rtsp", "/cam1", "", "", hookRequest{Path: "cam1", Protocol: "rtsp"})
	f("rtsp", "/a/cam1.ts", "a=1&token=x", "", hookRequest{Path: "a/cam1.ts", Protocol: "rtsp", Token: "x"})
	f("http", "/cam1/index.m3u8", "", proxytest.BasicAuth("u", "p:q"),
		hookRequest{Path: "cam1", Protocol: "hls", User: "u", Password: "p:q"})
	f("http", "/cam1/x.ts", "", "Bearer x.y", hookRequest{Path: "cam1", Protocol: "hls", Token: "x.y"})
	f("http", "/a/cam1/x_seg7.mp4", "", "", hookRequest{Path: "a/cam1", Protocol: "hls"})
	f("http", "/cam1/x_part7.mp4", "", "", hookRequest{Path: "cam1", Protocol: "hls"})
	f("http", "/cam1/init.mp4", "", "", hookRequest{Path: "cam1", Protocol: "hls"})
	f("http", "/vod/movie.mp4", "", "", hookRequest{Path: "vod/movie.mp4", Protocol: "hls"})
	f("http", "/radio", "", "", hookRequest{Path: "radio", Protocol: "hls"})
	f("http", "/index.m3u8", "", "", hookRequest{Path: "index.m3u8", Protocol: "hls"})
	f("http", "/cam1/x.ts", "", "Bearer u:p", hookRequest{Path: "cam1", Protocol: "hls", User: "u", Password: "p"})
	f("http", "/cam1/x.ts", "", "Bearer a:b:c", hookRequest{Path: "cam1", Protocol: "hls", Token: "a:b:c"})
	f("http", "/get", "path=cam1&start=1", "", hookRequest{Path: "cam1", Action: "playback", grantPath: "/get"})

	c, h := withKeys(t), &fakeHook{}
	c.hook = h
	v := httpViewer("/a", "token="+signedToken(t, Claim{Path: "/a"}))
	if err := c.Check(t.Context(), &v, signedAt); err != nil || len(h.requests) > 0 {
		t.Errorf("%v, hook received %v", err, h.requests)
	}
}

func TestCredentialsChallenges(t *testing.T) {
	f := func(u passwordAuthenticator, h hookAuthenticator, protocol, authorization string, want ...string) {
		t.Helper()
		c := withKeys(t)
		c.users, c.hook = u, h
		v := httpViewer("/a", "")
		v.Protocol, v.Authorization = protocol, authorization
		var r *proxy.Refusal
		if err := c.Check(t.Context(), &v, signedAt); !errors.As(err, &r) || r.Reason != proxy.Unauthorized ||
			!slices.Equal(r.Challenges, want) {
			t.Errorf("%v: challenges %q, want %q", err, r.Challenges, want)
		}
	}
	no := &fakeHook{refusal: refuse(proxy.Unauthorized, "no")}
	f(nil, nil, "http", "", `Bearer realm="Weir"`)
	f(nil, nil, "rtsp", "", `Basic realm="Weir"`)
	f(nil, nil, "http", "Bearer "+strings.Repeat("x", 5000), `Bearer realm="Weir"`)
	f(nil, no, "http", "", `Basic realm="Weir"`)
	f(nil, no, "rtsp", "", `Basic realm="Weir"`)
	f(&fakeUsers{}, no, "rtsp", "", "Digest x")
	f(&fakeUsers{}, nil, "http", proxytest.BasicAuth("bob", "wrong"), "Digest x")
	f(&fakeUsers{}, no, "http", "Digest stale", "Digest stale=true")
	if no.refusal.(*proxy.Refusal).Challenges != nil {
		t.Error("a source's own refusal was changed")
	}
}

// The Authorization header is removed only after the Digest check has read it.
func TestCredentialsDigest(t *testing.T) {
	c, u := withKeys(t), &fakeUsers{}
	c.users = u
	v := httpViewer("/a", "")
	v.Authorization = "Digest x"
	if err := c.Check(t.Context(), &v, signedAt); err != nil || u.header != "Digest x" || v.Authorization != "" {
		t.Errorf("%v: Digest saw %q, and %q is left", err, u.header, v.Authorization)
	}
}

// Anonymous grants with a viewer limit are counted by token, or else by client address.
func TestAnonymousSubject(t *testing.T) {
	f := func(g *Grant, sameAddress, same bool) {
		t.Helper()
		one, other := proxytest.NewViewer("rtsp", "/a", 1), proxytest.NewViewer("rtsp", "/a", 2)
		if sameAddress {
			other.Addr = one.Addr
		}
		if a, b := anonymousSubject(g, one), anonymousSubject(g, other); (a == b) != same {
			t.Errorf("%+v: they are counted as %q and %q", g, a, b)
		}
	}
	f(&Grant{Max: 1, Token: "x"}, false, true)
	f(&Grant{Max: 1}, true, true)
	f(&Grant{Max: 1}, false, false)
}

// A stale nonce counts as a challenge, not as invalid credentials.
func TestStaleNonce(t *testing.T) {
	c := withKeys(t)
	c.users = &fakeUsers{}
	for authorization, want := range map[string]error{
		"Digest stale": ErrChallenged, proxytest.BasicAuth("bob", "wrong"): ErrBad,
	} {
		v := proxytest.NewViewer("http", "/a/x.m3u8", 1)
		v.Authorization = authorization
		if err := c.Check(t.Context(), v, time.Now()); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", authorization, err, want)
		}
	}
}
