package credentials

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// newHookProbe returns a function that checks a viewer and returns the JSON fields that the hook received.
func newHookProbe(t *testing.T) func(proxy.Viewer) map[string]string {
	s := newHookServer(t, respondWith(http.StatusOK, "X-Admit-TTL", "0"))
	c, err := New(&Options{Hook: s.URL, HookTimeout: proxytest.Timeout, Cookie: "weir-token"}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	proxytest.Go(t, c.Run)
	return func(v proxy.Viewer) (fields map[string]string) {
		t.Helper()
		if err := c.Check(t.Context(), &v, time.Now()); err != nil {
			t.Fatal(err)
		}
		proxytest.Must(t, json.Unmarshal([]byte(s.takeFirstBody()), &fields))
		return fields
	}
}

// The session ID is constant for an RTSP connection, and for one viewer's HTTP requests for one stream.
func TestHookSession(t *testing.T) {
	ask := newHookProbe(t)
	id := func(protocol, path, from, authorization string) string {
		t.Helper()
		got := ask(proxy.Viewer{
			Method: "GET", Protocol: protocol, Path: path, Addr: netip.MustParseAddrPort(from),
			Authorization: authorization,
		})["id"]
		if _, err := uuid.Parse(got); err != nil {
			t.Errorf("id %q: %v", got, err)
		}
		return got
	}
	f := func(what, a, b string, same bool) {
		t.Helper()
		if (a == b) != same {
			t.Errorf("%s: %s and %s", what, a, b)
		}
	}
	ann, bob := proxytest.BasicAuth("ann", "1"), proxytest.BasicAuth("bob", "2")
	f("before and after the password", id("rtsp", "/a", "10.0.0.1:1", ""), id("rtsp", "/a", "10.0.0.1:1", ann), true)
	f("another connection", id("rtsp", "/a", "10.0.0.1:1", ann), id("rtsp", "/a", "10.0.0.1:2", ann), false)
	f("playlist and segment", id("http", "/a/i.m3u8", "10.0.0.1:1", ann), id("http", "/a/7.ts", "10.0.0.1:2", ann),
		true)
	f("another stream", id("http", "/a/i.m3u8", "10.0.0.1:1", ann), id("http", "/b/i.m3u8", "10.0.0.1:1", ann), false)
	f("another viewer", id("http", "/a/i.m3u8", "10.0.0.1:1", ann), id("http", "/a/i.m3u8", "10.0.0.1:1", bob), false)
	f("another node", id("rtsp", "/a", "10.0.0.1:1", ann), newHookProbe(t)(proxy.Viewer{Protocol: "rtsp", Path: "/a",
		Addr: netip.MustParseAddrPort("10.0.0.1:1")})["id"], false)
}

// Without a token, the password is sent to the hook as the token. It never becomes a cookie.
func TestHookToken(t *testing.T) {
	ask := newHookProbe(t)
	f := func(authorization, query, user, password, token string) {
		t.Helper()
		got := ask(proxy.Viewer{
			Protocol: "rtsp", Path: "/a", Query: query, Addr: proxytest.Addr(1), Authorization: authorization,
		})
		if got["user"] != user || got["password"] != password || got["token"] != token {
			t.Errorf("%q, %q: hook received %v", authorization, query, got)
		}
	}
	f(proxytest.BasicAuth("", "secret"), "", "", "secret", "secret")
	f(proxytest.BasicAuth("ann", "secret"), "", "ann", "secret", "secret")
	f(proxytest.BasicAuth("ann", "secret"), "token=x", "ann", "secret", "x")
	f("Bearer x", "", "", "", "x")
	f("", "", "", "", "")
	q := hookRequest{Path: "a", Password: "secret"}
	if g := q.grant(); g.Token != "" {
		t.Errorf("a password becomes the cookie %q", g.Token)
	}
}

// Paths that are not valid UTF-8 reach the hook percent-encoded, so that they stay distinct.
func TestHookPath(t *testing.T) {
	ask := newHookProbe(t)
	f := func(path, want string) {
		t.Helper()
		if got := ask(proxy.Viewer{Protocol: "http", Method: "GET", Path: path,
			Addr: proxytest.Addr(1)})["path"]; got != want {
			t.Errorf("%q: hook received path %q, want %q", path, got, want)
		}
	}
	f("/music/caf\xe9 1.mp3", "music/caf%E9%201.mp3")
	f("/music/caf\xe8 1.mp3", "music/caf%E8%201.mp3")
	f("/music/café 1.mp3", "music/café 1.mp3")
}

func TestRefusalWithStatus200(t *testing.T) {
	f := func(what string, respond http.HandlerFunc, isRefusal bool) {
		t.Helper()
		c := newHookAuthenticator(t, Options{Hook: newHookServer(t, respond).URL, HookFailOpen: true})
		err, alerts := c.Check(t.Context(), proxytest.NewViewer("rtsp", "/a", 1), time.Now()), c.Alerts()
		namesFlag := len(alerts) == 1 && strings.Contains(alerts[0].Message, "-admission.hook-format")
		if (err != nil) != isRefusal || namesFlag != isRefusal {
			t.Errorf("%q: %v, with the alerts %v", what, err, alerts)
		}
	}
	for _, body := range []string{`{"code":403}`, `{"code":"-1"}`, "1\n"} {
		f(body, respondWithBody(200, body), true)
	}
	for _, body := range []string{`{"code":0}`, `{"code":200}`, `{"code":"ok"}`, `{"user":{"code":7}}`, "0", "OK", ""} {
		f(body, respondWithBody(200, body), false)
	}
	f("Icecast's refusal", respondWith(200, "icecast-auth-user", "0"), true)
	f("only its message", respondWith(200, "icecast-auth-message", "expired"), true)
	f("Icecast's approval", respondWith(200, "icecast-auth-user", "1", "icecast-auth-message", "welcome"), false)
}
