package credentials

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// withKeys returns an Authenticator whose only source is keysText.
func withKeys(t testing.TB) *Authenticator {
	t.Helper()
	name := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(name, keysText, 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := New(&Options{Keys: name, Cookie: "weir-token", Realm: "Weir"}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// httpViewer returns the viewer of an HTTP GET request.
func httpViewer(path, query string) proxy.Viewer {
	return proxy.Viewer{
		Addr: netip.MustParseAddrPort("10.1.2.3:40000"), Protocol: "http", Method: "GET",
		Path: path, Query: query,
	}
}

func TestCredentialsSigned(t *testing.T) {
	f := func(claim Claim, path string, want proxy.Reason) {
		t.Helper()
		v := httpViewer(path, "token="+signedToken(t, claim))
		err := withKeys(t).Check(t.Context(), &v, signedAt)
		if reasonOf(err) != want || v.Query != "" || (v.Grant == nil) != (want != "") {
			t.Errorf("%+v at %s: %v, query %q, grant %v, want %q", claim, path, err, v.Query, v.Grant, want)
		}
		if want == "" && (v.Subject != claim.Subject || v.Class != claim.Class) {
			t.Errorf("%+v: subject %q class %q", claim, v.Subject, v.Class)
		}
	}
	f(Claim{Path: "/a", Subject: "bob", Class: "gold"}, "/a", "")
	f(Claim{Path: "/a"}, "/a/b/c.ts", "")
	f(Claim{Path: "/"}, "/a", "")
	f(Claim{Path: "/a"}, "/ab", proxy.Forbidden)
	f(Claim{Path: "/a"}, "/", proxy.Forbidden)
	f(Claim{Path: "/a"}, "/A", proxy.Forbidden)
	f(Claim{Path: "/a/b"}, "/a", proxy.Forbidden)
	f(Claim{Path: "/a", Until: signedAt}, "/a", proxy.Forbidden)
	f(Claim{Path: "/a", Addr: netip.MustParsePrefix("10.0.0.0/8")}, "/a", "")
	f(Claim{Path: "/a", Addr: netip.MustParsePrefix("11.0.0.0/8")}, "/a", proxy.Forbidden)
	f(Claim{Path: "/a", Addr: netip.MustParsePrefix("2001:db8::/32")}, "/a", proxy.Forbidden)
}

// The path, address and expiry of a token are still checked when its grant comes from the cache.
func TestCachedTokenIsStillRestricted(t *testing.T) {
	c := withKeys(t)
	token := signedToken(t, Claim{
		Path: "/a", Until: signedAt.Add(time.Minute), Addr: netip.MustParsePrefix("10.0.0.0/8"),
	})
	f := func(path, addr string, now time.Time, want proxy.Reason) {
		t.Helper()
		v := httpViewer(path, "token="+token)
		v.Addr = netip.AddrPortFrom(netip.MustParseAddr(addr), 1)
		if err := c.Check(t.Context(), &v, now); reasonOf(err) != want {
			t.Errorf("%s from %s at %v: %v, want %q", path, addr, now, err, want)
		}
	}
	f("/a/b", "10.1.1.1", signedAt, "")
	f("/a", "10.1.1.1", signedAt.Add(59*time.Second), "")
	f("/ab", "10.1.1.1", signedAt, proxy.Forbidden)
	f("/a", "11.1.1.1", signedAt, proxy.Forbidden)
	f("/a", "10.1.1.1", signedAt.Add(time.Minute), proxy.Forbidden)
	if n := c.cache.len(); n != 0 {
		t.Errorf("%d grants cached after expiry", n)
	}
}

// Weir's credentials are stripped from accepted and refused requests alike, and nothing else is.
func TestCredentialsAreStripped(t *testing.T) {
	token := signedToken(t, Claim{Path: "/a"})
	f := func(v proxy.Viewer, query string, authorization bool, want proxy.Reason) {
		t.Helper()
		had := v.Authorization
		err := withKeys(t).Check(t.Context(), &v, signedAt)
		if reasonOf(err) != want || v.Query != query || v.Taken == nil || v.Taken.Authorization != authorization ||
			v.Taken.Cookie != "weir-token" ||
			(v.Authorization == "") != (authorization || had == "") {
			t.Errorf("%+v: %v, taken %+v, want %q %v", v, err, v.Taken, query, authorization)
		}
		if got := v.Taken.StripCookie("a=1; weir-token=x; b=2"); got != "a=1; b=2" {
			t.Errorf("cookies left: %q", got)
		}
	}
	with := func(v proxy.Viewer, authorization string) proxy.Viewer {
		v.Authorization = authorization
		return v
	}
	f(httpViewer("/a", "z=1&token="+token+"&y=%2F&a"), "z=1&y=%2F&a", false, "")
	f(httpViewer("/a", "z=1&jwt=&a=2&token="+token), "z=1&a=2", false, "")
	f(httpViewer("/a", "z=1&token=bad&a=2"), "z=1&a=2", false, proxy.Unauthorized)
	f(httpViewer("/a", "token=x&z=1&jwt=y"), "z=1", false, proxy.BadRequest)
	f(httpViewer("/a", "z=1"), "z=1", false, proxy.Unauthorized)
	f(httpViewer("/b", "z=1&token="+token), "z=1", false, proxy.Forbidden)
	f(with(httpViewer("/a", "z=1"), "Bearer "+token), "z=1", true, "")
	f(with(httpViewer("/a", "z=1"), proxytest.BasicAuth("x", token)), "z=1", true, "")
	f(with(httpViewer("/a", "token="+token), proxytest.BasicAuth("the", "origin's")), "", false, "")
	f(with(httpViewer("/a", "token="+token), "Bearer x"), "", true, proxy.BadRequest)

	rtsp := httpViewer("/a", "token="+token+"/trackID=0")
	rtsp.Protocol = "rtsp"
	f(rtsp, "", false, "")
	cookie := httpViewer("/a", "z=1")
	cookie.Cookie = "weir-token=" + token
	f(cookie, "z=1", false, "")
	peer := httpViewer("/a", "z=1&token=x")
	peer.Peer = true
	f(peer, "z=1", false, "")
	options := httpViewer("/a", "z=1")
	options.Method = "OPTIONS" // may be the first request of an RTSP tunnel
	if err := withKeys(t).Check(t.Context(), &options, signedAt); reasonOf(err) != proxy.Unauthorized {
		t.Errorf("OPTIONS: %v", err)
	}
	options.Method = "DELETE"
	if err := withKeys(t).Check(t.Context(), &options, signedAt); reasonOf(err) != proxy.ReadOnly {
		t.Errorf("DELETE: %v", err)
	}
}

func TestWritesNeedPublishPermission(t *testing.T) {
	viewer, publisher := signedToken(t, Claim{Path: "/a"}), signedToken(t, Claim{Path: "/a", Publish: true})
	f := func(method, path, token string, route proxy.Route, want proxy.Reason, canWrite bool) {
		t.Helper()
		v := httpViewer(path, "token="+token)
		v.Method, v.Route = method, route
		err := withKeys(t).Check(t.Context(), &v, signedAt)
		if reasonOf(err) != want || v.CanWrite != canWrite || v.Publish {
			t.Errorf("%s %s: %v, CanWrite %v, Publish %v; want %q, %v", method, path, err, v.CanWrite, v.Publish, want,
				canWrite)
		}
	}
	file := proxy.Route{Kind: proxy.RouteFile}
	f("DELETE", "/a/1.ts", publisher, file, "", true)
	f("POST", "/a/1.ts", publisher, file, "", true)
	f("DELETE", "/b/1.ts", publisher, file, proxy.ReadOnly, false)
	f("DELETE", "/a/1.ts", viewer, file, proxy.ReadOnly, false)
	f("DELETE", "/a/1.ts", "", file, proxy.ReadOnly, false)
	f("DELETE", "/a/1.ts", "guess", file, proxy.Unauthorized, false)
	f("POST", "/a/license", viewer, file, "", false)
	f("POST", "/a/whep", publisher, proxy.Route{Kind: proxy.RouteWebRTC, Stream: "/a"}, proxy.Forbidden, false)
}

// A valid token is verified again only after its cache entry has expired or been cleared.
func TestTokenIsVerifiedOnce(t *testing.T) {
	c := withKeys(t)
	j := &fakeTokens{token: "x.y.z", grant: &Grant{}}
	c.jwt = j
	f := func(query string, now time.Time, asked int) {
		t.Helper()
		v := httpViewer("/a", query)
		c.Check(t.Context(), &v, now) //nolint:errcheck // only the call count matters
		if j.calls != asked {
			t.Errorf("%s: verified %d times, want %d", query, j.calls, asked)
		}
	}
	f("token=x.y.z", signedAt, 1)
	f("token=x.y.z", signedAt, 1)
	f("jwt=x.y.z&a=1", signedAt, 1)
	f("token=x.y.q", signedAt, 2)
	f("token=x.y.q", signedAt, 3) // invalid tokens are not cached
	f("token=x.y.z", signedAt.Add(grantCacheTTL), 4)
	c.cache.clear()
	f("token=x.y.z", signedAt.Add(grantCacheTTL), 5)
}

func TestCredentialsNew(t *testing.T) {
	if c, err := New(&Options{}, zap.NewNop()); c != nil || err != nil {
		t.Errorf("without a source: %v %v", c, err)
	}
	_, err := New(&Options{Keys: filepath.Join(t.TempDir(), "none")}, zap.NewNop())
	if err == nil || !strings.Contains(err.Error(), "-admission.keys") {
		t.Errorf("without the file: %v", err)
	}
}

func TestCredentialsReady(t *testing.T) {
	c := withKeys(t)
	if err := c.Ready(); err != nil {
		t.Errorf("with keys only: %v", err)
	}
	c.jwt, c.hook = &fakeTokens{down: errors.New("no keys")}, &fakeHook{down: errors.New("no answer")}
	if err := c.Ready(); err == nil || !strings.Contains(err.Error(), "no keys") ||
		!strings.Contains(err.Error(), "no answer") {
		t.Errorf("ready: %v", err)
	}
}

// Removing a key from the file also invalidates its cached tokens.
func TestCredentialsRotation(t *testing.T) {
	c := withKeys(t)
	token := signedToken(t, Claim{Path: "/a"})
	f := func(want proxy.Reason) {
		t.Helper()
		v := httpViewer("/a", "token="+token)
		if err := c.Check(t.Context(), &v, signedAt); reasonOf(err) != want {
			t.Errorf("%v, want %q", err, want)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		c.jwt, c.users, c.hook = &fakeTokens{}, &fakeUsers{}, &fakeHook{refusal: refuse(proxy.Unauthorized, "no")}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { c.Run(ctx); close(done) }()
		f("")
		if err := os.WriteFile(c.keys.Name, []byte("k2 "+secretB+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * reload.PollInterval)
		synctest.Wait()
		f(proxy.Unauthorized)
		stop()
		<-done
	})
}

// CanAccess follows the scope of the grant, and is false whenever the hook would have to be queried.
func TestCanAccess(t *testing.T) {
	f := func(name string, c *Authenticator, granted *Grant, path string, want bool) {
		t.Helper()
		v := &proxy.Viewer{Path: "/"}
		if granted != nil {
			v.Grant = granted
		}
		if got := c.CanAccess(v, path, time.Now()); got != want {
			t.Errorf("%s: may(%q) = %v, want %v", name, path, got, want)
		}
	}
	f("no source configured", nil, nil, "/cam", true)
	asks := &Authenticator{}
	f("no grant", asks, nil, "/cam", false)
	f("a token for all", asks, &Grant{scope: PathPrefixes{"/"}}, "/cam", true)
	f("a token for a folder", asks, &Grant{scope: PathPrefixes{"/a"}}, "/a/cam", true)
	f("a token for another folder", asks, &Grant{scope: PathPrefixes{"/a"}}, "/b/cam", false)
	f("a hook", &Authenticator{hook: &authHook{}}, &Grant{}, "/cam", false)
}
