package credentials

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func newHookAuthenticator(t *testing.T, o Options) *Authenticator {
	t.Helper()
	o.HookTimeout, o.Cookie, o.Realm = proxytest.Timeout, "weir-token", "Weir"
	c, err := New(&o, zap.NewNop())
	proxytest.Must(t, err)
	proxytest.Go(t, c.Run)
	return c
}

// viewerAt returns client number n with a request for a target.
func viewerAt(protocol, target string, n int) *proxy.Viewer {
	path, query, _ := strings.Cut(target, "?")
	v := proxytest.NewViewer(protocol, path, n)
	v.Target, v.Query, v.Host, v.Request = target, query, "edge.example", http.Header{}
	return v
}

func respondWithBody(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func (s *hookServer) lastRequest() (*http.Request, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, s.body
}

func TestHookFormatOptions(t *testing.T) {
	f := func(o Options, want string) {
		t.Helper()
		_, err := New(&o, zap.NewNop())
		if text := errorText(err); !strings.Contains(text, want) || strings.Contains(text, "hush") {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
	f(Options{Hook: "http://a.example", HookFormat: "icecast"}, "must be mediamtx, forward")
	f(Options{HookFormat: "srs"}, "needs -admission.hook")
	f(Options{Hook: "http://me:hush@a.example", HookFormat: "forward"}, "must have no password")
	f(Options{PublishHook: "rtmp://me:hush@a.example"}, "-admission.publish-hook: must be")
}

// Strangers get the same response often enough to open the breaker, if it counted.
func TestOnlyAnApprovalAdmits(t *testing.T) {
	f := func(format string, respond http.HandlerFunc, want proxy.Reason) {
		t.Helper()
		s := newHookServer(t, respond)
		c := newHookAuthenticator(t, Options{Hook: s.URL, HookFormat: format, HookFailOpen: true})
		for n := range 2 * hookFailures {
			err := c.Check(t.Context(), viewerAt("http", "/live/cam/a.m3u8?token=t", n), time.Now())
			wantReason(t, fmt.Sprint(format, ", viewer ", n), err, want)
		}
		proxytest.Must(t, c.Ready())
	}
	for _, body := range []string{"0", "0\n", `{"code": 0, "data": null}`} {
		f("srs", respondWithBody(200, body), "")
	}
	for _, body := range []string{"1", "-1", `{"code":403}`, `{"code":200}`} {
		f("srs", respondWithBody(200, body), proxy.Forbidden)
	}
	for _, body := range []string{"", "ok", "{}", `{"code":null}`, `{"code":"0"}`, `{"Code":0}`, `{"code":0`, "[0]"} {
		f("srs", respondWithBody(200, body), proxy.AuthUnavailable)
	}
	f("srs", respondWithBody(201, "0"), "")
	f("srs", respondWithBody(202, "0"), proxy.AuthUnavailable)
	for _, format := range []string{"nginx-rtmp", "nginx-rtmp-get", "forward", "srs"} {
		for _, status := range []int{500, 501, 505} {
			f(format, respondWith(status), proxy.AuthUnavailable)
		}
	}
	f("srs", respondWithBody(403, "0"), proxy.Forbidden)
	f("srs", respondWithBody(500, `{"code":100}`), proxy.Forbidden)
	f("srs", func(w http.ResponseWriter, _ *http.Request) { // truncated
		w.Header().Set("Content-Length", "3")
		io.WriteString(w, "0")
	}, proxy.AuthUnavailable)
	f("nginx-rtmp", respondWith(302, "Location", "renamed"), proxy.Forbidden)
	f("forward", respondWith(302, "Location", "/login"), proxy.Unauthorized)
	f("forward", respondWith(304), proxy.Forbidden)
	for _, format := range []string{"nginx-rtmp", "nginx-rtmp-get", "forward"} {
		f(format, respondWith(204), "")
		f(format, respondWith(404), proxy.Forbidden)
		f(format, respondWith(200, "X-Admit-Max-Sessions", "many"), proxy.AuthUnavailable)
		f(format, func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := http.NewResponseController(w).Hijack()
			io.WriteString(conn, "no\r\n\r\n")
			conn.Close()
		}, proxy.AuthUnavailable)
	}
}

func TestEveryFormatFailsOpenInAnOutage(t *testing.T) {
	for _, format := range []string{"forward", "nginx-rtmp", "srs"} {
		s := newHookServer(t, respondWithBody(502, "Bad Gateway"))
		c := newHookAuthenticator(t, Options{Hook: s.URL, PublishHook: s.URL, HookFormat: format, HookFailOpen: true})
		var played, published error
		for n := range hookFailures {
			played = c.Check(t.Context(), viewerAt("http", "/live/cam", n), time.Now())
			encoder := viewerAt("http", "/live/cam", n)
			encoder.Publish = true
			published = c.Check(t.Context(), encoder, time.Now())
		}
		wantReason(t, format+" viewer", played, "")
		wantReason(t, format+" encoder", published, proxy.AuthUnavailable)
	}
}

func TestPublishHookOutageKeepsTheEdgeReady(t *testing.T) {
	c := newHookAuthenticator(t, Options{PublishHook: newHookServer(t, respondWith(503)).URL})
	for n := range hookFailures {
		encoder := viewerAt("rtmp", "/live/cam", n)
		encoder.Publish = true
		wantReason(t, "encoder", c.Check(t.Context(), encoder, time.Now()), proxy.AuthUnavailable)
	}
	proxytest.WantDegraded(t, "in the outage", c.Ready(), "-admission.publish-hook")
}

func TestServiceForViewersNeverApprovesPublishing(t *testing.T) {
	for format := range hookFormats {
		viewers, encoders := newHookServer(t, respondWithBody(200, "0")), newHookServer(t, respondWithBody(200, "0"))
		isAdmitted := func(c *Authenticator, method string, publishes bool) bool {
			v := viewerAt("http", "/live/cam?token=t", 1)
			v.Method, v.Publish = method, publishes
			return c.Check(t.Context(), v, time.Now()) == nil
		}
		both := newHookAuthenticator(t, Options{Hook: viewers.URL, PublishHook: encoders.URL, HookFormat: format})
		if !isAdmitted(both, "POST", true) || !isAdmitted(both, "PUT", false) || viewers.requests.Load() > 0 {
			t.Errorf("%q: the second URL does not decide about encoders alone", format)
		}
		if isAdmitted(newHookAuthenticator(t, Options{PublishHook: encoders.URL, HookFormat: format}), "GET", false) {
			t.Errorf("%q: the service for encoders admits a viewer", format)
		}
		one := newHookAuthenticator(t, Options{Hook: viewers.URL, HookFormat: format})
		want := hookFormats[format] == formatMediaMTX
		if isAdmitted(one, "POST", true) != want || isAdmitted(one, "PUT", false) != want {
			t.Errorf("%q without a second URL: want encoders admitted: %v", format, want)
		}
	}
}

// The fields are those that SRS documents for http_hooks in its full.conf.
func TestNginxFormInTheQuery(t *testing.T) {
	s := newHookServer(t, respondWith(200))
	c := newHookAuthenticator(t, Options{Hook: s.URL + "/on_play?site=1", HookFormat: "nginx-rtmp-get"})
	proxytest.Must(t, c.Check(t.Context(), viewerAt("rtmp", "/live/cam?key=k&site=2&name=other", 1), time.Now()))
	r, body := s.lastRequest()
	q := r.URL.Query()
	if got := fmt.Sprint(r.Method, q["app"], q["name"], q["key"], q["site"], body); got != "GET[live] [cam] [k] [1]" {
		t.Errorf("got %s", got)
	}
}

func TestSRSRequest(t *testing.T) {
	s := newHookServer(t, respondWithBody(200, "0"))
	c := newHookAuthenticator(t, Options{Hook: s.URL, PublishHook: s.URL, HookFormat: "srs"})
	f := func(v *proxy.Viewer, own map[string]string) {
		t.Helper()
		proxytest.Must(t, c.Check(t.Context(), v, time.Now()))
		req, _ := s.lastRequest()
		var got map[string]string
		proxytest.Must(t, json.Unmarshal([]byte(s.takeFirstBody()), &got))
		want := map[string]string{
			"client_id": got["client_id"], "ip": v.Addr.Addr().String(), "vhost": "__defaultVhost__", "app": "live",
			"stream": "cam", "tcUrl": "rtmp://edge.example/live", "server_id": "weir", "stream_url": "/live/cam",
			"stream_id": "live/cam",
		}
		maps.Copy(want, own)
		if !maps.Equal(got, want) || got["client_id"] == "" || req.Header.Get("Content-Type") != "application/json" {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	f(viewerAt("rtmp", "/live/cam?token=x&salt=y", 1), map[string]string{
		"action": "on_play", "param": "?token=x&salt=y", "pageUrl": "",
	})
	segment := viewerAt("http", "/live/cam/7.ts", 1)
	segment.Cookie = "weir-token=x"
	f(segment, map[string]string{"action": "on_play", "param": "?token=x", "pageUrl": ""})
	encoder := viewerAt("srt", "/live/cam", 1)
	encoder.Publish = true
	f(encoder, map[string]string{"action": "on_publish", "param": ""})
}

func TestNginxFormKeepsItsOwnFields(t *testing.T) {
	f := func(query, want string) {
		t.Helper()
		_, got, _ := strings.Cut((&hookRequest{Path: "live/cam", Query: query}).nginxForm(nil), "reset=0")
		if got != want {
			t.Errorf("%s is appended as %q, want %q", query, got, want)
		}
	}
	f("key=a%20b&username=x&name_2=y", "&key=a+b&username=x&name_2=y")
	f("name=free&addr=10.0.0.1&call=publish&k=1", "&k=1")
	f("n%61me=x&NAME=x&+name=x&name[]=x&[name]=x&name%00=x&name", "")
	f("k=1;name=free", "&k=1%3Bname%3Dfree")
	f("k=100%", "&k=100%25")
}

func FuzzNginxForm(f *testing.F) {
	f.Add("cam&name=x", "name=free&k=1;addr=2&%zz")
	f.Fuzz(func(t *testing.T, name, query string) {
		form, err := url.ParseQuery((&hookRequest{Path: "live/" + name, Query: query}).nginxForm(nil))
		if err != nil || len(form["name"]) != 1 || form.Get("name") != name || len(form["addr"]) != 1 {
			t.Errorf("form %v, %v", form, err)
		}
	})
}

func FuzzSRSVerdict(f *testing.F) {
	f.Add([]byte(`{"code": 0}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if isSRSApproval(200, body) && (isSRSDenial(body) || !strings.Contains(string(body), "0")) {
			t.Errorf("%q is an approval", body)
		}
	})
}

func TestForwardRequest(t *testing.T) {
	s := newHookServer(t, respondWith(200))
	c := newHookAuthenticator(t, Options{Hook: s.URL + "/auth", HookFormat: "forward"})
	v := viewerAt("http", "//vod/./a%3Fb/?token=x&b=%41", 1)
	v.Path, v.Method, v.Secure, v.CanRedirect = "/vod/a?b", "HEAD", true, true
	v.Request = http.Header{
		"Cookie": {"sid=1"}, "X-Api-Key": {"a", "b"}, "Connection": {"x-hop"}, "X-Hop": {"1"}, "Upgrade": {"websocket"},
		"X-Original-Uri": {"/free"}, "X-Forwarded-For": {"10.0.0.1"}, "X-Forwarded-User": {"root"},
		"X_forwarded_uri": {"/free"}, "Forwarded": {"for=10.0.0.1"}, "X-Real-Ip": {"10.0.0.1"},
	}
	proxytest.Must(t, c.Check(t.Context(), v, time.Now()))
	const uri = "/vod/a%3Fb/?token=x&b=%41"
	addr := v.Addr.Addr().String()
	want := http.Header{
		"Cookie": {"sid=1"}, "X-Api-Key": {"a", "b"}, "X-Original-Uri": {uri}, "X-Forwarded-Uri": {uri},
		"X-Original-Url": {"https://edge.example" + uri}, "X-Original-Method": {"HEAD"}, "X-Forwarded-Method": {"HEAD"},
		"X-Forwarded-Proto": {"https"}, "X-Forwarded-Host": {"edge.example"}, "X-Forwarded-For": {addr},
		"X-Real-Ip": {addr},
	}
	req, _ := s.lastRequest()
	if req.Method != "GET" || req.RequestURI != "/auth" || fmt.Sprint(req.Header) != fmt.Sprint(want) {
		t.Errorf("got %s %s %v, want GET /auth %v", req.Method, req.RequestURI, req.Header, want)
	}
	if !v.Protected || v.CanRedirect {
		t.Errorf("Protected = %v, CanRedirect = %v", v.Protected, v.CanRedirect)
	}
}

func TestForwardRefusesWithoutAsking(t *testing.T) {
	s := newHookServer(t, respondWith(200))
	c := newHookAuthenticator(t, Options{Hook: s.URL, HookFormat: "forward", HookFailOpen: true})
	f := func(what string, change func(*proxy.Viewer), want proxy.Reason) {
		t.Helper()
		v := viewerAt("http", "/live/cam", 1)
		change(v)
		wantReason(t, what, c.Check(t.Context(), v, time.Now()), want)
	}
	f("RTSP", func(v *proxy.Viewer) { v.Protocol = "rtsp" }, proxy.Unauthorized)
	f("no header", func(v *proxy.Viewer) { v.Request = nil }, proxy.Unauthorized)
	f("invalid header", func(v *proxy.Viewer) { v.Request = http.Header{"A": {"\x00"}} }, proxy.BadRequest)
	f("long header", func(v *proxy.Viewer) { v.UserAgent = strings.Repeat("x", maxHookRequest) }, proxy.BadRequest)
	f("path in the host", func(v *proxy.Viewer) { v.Host = "edge/free?" }, proxy.BadRequest)
	if n := s.requests.Load(); n != 0 {
		t.Errorf("%d requests to the service", n)
	}
}

// The service holds each request until all have arrived, which identical ones could not if they were shared.
func TestForwardVerdictsAreNotShared(t *testing.T) {
	const viewers = 8
	release := make(chan struct{})
	defer close(release)
	s := newHookServer(t, func(w http.ResponseWriter, _ *http.Request) {
		<-release
		w.Header().Set("X-Admit-TTL", "600")
	})
	c := newHookAuthenticator(t, Options{Hook: s.URL, HookFormat: "forward"})
	for round := range int64(2) {
		results := make(chan error, viewers)
		for range viewers {
			go func() { results <- c.Check(t.Context(), viewerAt("http", "/live/cam/1.ts", 1), time.Now()) }()
		}
		proxytest.WaitFor(t, "a request for each viewer", func() bool { return s.requests.Load() == (round+1)*viewers })
		for range viewers {
			release <- struct{}{}
		}
		for range viewers {
			proxytest.Must(t, <-results)
		}
	}
}

// A forward auth service cannot be asked about a stream afterward.
func TestForwardDoesNotWidenAFileGrant(t *testing.T) {
	s := newHookServer(t, respondWith(200))
	c, err := New(&Options{Hook: s.URL, HookFormat: "forward"}, zap.NewNop())
	proxytest.Must(t, err)
	c.jwt = &fakeTokens{token: "a.b.c", grant: &Grant{scope: singleStreamScope("/live")}}
	v := viewerAt("http", "/live/cam.ts?token=a.b.c", 1)
	v.Route = proxy.Route{Kind: proxy.RouteContinuous, Stream: "/live/cam", Suffix: ".ts"}
	proxytest.Must(t, c.Check(t.Context(), v, time.Now()))
	wantReason(t, "the stream", v.StreamCheck.CheckStream(t.Context(), v), proxy.Forbidden)
}
