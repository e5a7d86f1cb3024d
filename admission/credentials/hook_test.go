package credentials

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A hookServer is a test auth hook that counts requests and records the last one.
type hookServer struct {
	*httptest.Server
	requests atomic.Int64
	mu       sync.Mutex
	last     *http.Request
	body     string
	first    string // the body of the first request since takeFirstBody
	respond  http.HandlerFunc
}

func newHookServer(t testing.TB, answer http.HandlerFunc) *hookServer {
	s := &hookServer{respond: answer}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *hookServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	s.mu.Lock()
	s.last, s.body = r, string(body)
	s.first = cmp.Or(s.first, s.body)
	s.mu.Unlock()
	s.respond(w, r)
}

// takeFirstBody returns the body of the first request since its last call. The others are for the veto.
func (s *hookServer) takeFirstBody() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.first = "" }()
	return s.first
}

// respondWith returns a handler that sends a status code and the given header name-value pairs.
func respondWith(code int, header ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for i := 0; i < len(header); i += 2 {
			w.Header().Set(header[i], header[i+1])
		}
		w.WriteHeader(code)
	}
}

// startHook returns an authHook for url that runs until the test ends.
func startHook(t testing.TB, url string, o Options, log *zap.Logger) *authHook {
	t.Helper()
	o.Hook = url
	if o.HookTimeout == 0 {
		o.HookTimeout = proxytest.Timeout
	}
	h, err := newAuthHook(&o, log)
	if err != nil {
		t.Fatal(err)
	}
	proxytest.Go(t, h.run)
	return h
}

func TestHookNotConfigured(t *testing.T) {
	h, err := newAuthHook(&Options{}, zap.NewNop())
	if h != nil || err != nil {
		t.Fatalf("newHook without a URL = %v, %v, want neither", h, err)
	}
	h.run(t.Context())
	if err := h.ready(); err != nil {
		t.Errorf("ready() = %v", err)
	}
}

func TestHookURL(t *testing.T) {
	f := func(url string, want bool) {
		t.Helper()
		_, err := newAuthHook(&Options{Hook: url, HookTimeout: time.Second}, zap.NewNop())
		if (err == nil) != want {
			t.Errorf("newHook(%s) = %v, want good: %v", url, err, want)
		}
		if strings.Contains(errorText(err), "hush") {
			t.Errorf("newHook(%s): %q shows credentials", url, err)
		}
	}
	f("http://127.0.0.1:9/auth", true)
	f("https://me:hush@id.example/auth?key=hush", true)
	f("id.example/auth", false)
	f("ftp://me:hush@id.example/auth", false)
	f("http://me:hush@:80/auth", false)
	f("http://me:hush@id.example:port/auth", false)
}

// The hook request has exactly the fields that MediaMTX sends.
func TestHookFields(t *testing.T) {
	s := newHookServer(t, respondWith(http.StatusOK))
	h := startHook(t, strings.Replace(s.URL, "://", "://me:hush@", 1)+"/auth?x=1", Options{}, proxytest.Logger(t))
	q := hookRequest{
		IP: "192.0.2.1", User: "ann", Password: `p"w`, Token: "tok", Action: "read", Path: "live/a",
		Protocol: "rtsp", Query: "a=1&b=2", UserAgent: "player/1",
	}
	g, err := h.query(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	if g.Subject != "" || g.class != "" || g.Max != 0 || !g.Until.IsZero() || g.Token != "tok" || g.Path != "/live/a" {
		t.Errorf("grant = %+v", *g)
	}
	if !g.scope.Allows("/live/a") || !g.scope.Allows("/live/a/seg1.ts") || g.scope.Allows("/live/b") {
		t.Error("grant does not cover exactly the requested path")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var got map[string]any
	if err := json.Unmarshal([]byte(s.body), &got); err != nil {
		t.Fatalf("%s: %v", s.body, err)
	}
	want := map[string]any{
		"ip": "192.0.2.1", "user": "ann", "password": `p"w`, "token": "tok", "action": "read", "path": "live/a",
		"protocol": "rtsp", "id": h.sessionID(&q), "query": "a=1&b=2", "userAgent": "player/1",
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("hook received %v, want %v", got, want)
	}
	user, password, _ := s.last.BasicAuth()
	if s.last.Method != "POST" || s.last.URL.String() != "/auth?x=1" || user != "me" || password != "hush" {
		t.Errorf("hook received %s %s with login %q %q", s.last.Method, s.last.URL, user, password)
	}
	if got := s.last.Header.Get("Content-Type"); got != "application/json" {
		t.Errorf("Content-Type = %q", got)
	}
	if _, ok := s.last.Header["Idempotency-Key"]; ok {
		t.Error("Idempotency-Key was sent")
	}
}

func TestHookStatusCodes(t *testing.T) {
	f := func(code int, q hookRequest, want proxy.Reason) {
		t.Helper()
		s := newHookServer(t, respondWith(code, "Location", "/elsewhere"))
		_, err := startHook(t, s.URL, Options{}, zap.NewNop()).query(t.Context(), q)
		wantReason(t, fmt.Sprintf("%d to %+v", code, q), err, want)
		if n := s.requests.Load(); n != 1 {
			t.Errorf("%d: %d requests, want 1", code, n)
		}
	}
	nobody, somebody := hookRequest{Path: "a"}, hookRequest{Path: "a", User: "ann", Password: "pw"}
	f(200, nobody, "")
	f(204, somebody, "")
	f(401, nobody, proxy.Unauthorized)
	f(403, nobody, proxy.Unauthorized)
	f(401, somebody, proxy.Unauthorized)
	f(403, somebody, proxy.Forbidden)
	f(404, hookRequest{Token: "t"}, proxy.Forbidden)
	f(302, somebody, proxy.Forbidden)
	f(302, nobody, proxy.Unauthorized)
	f(500, somebody, proxy.AuthUnavailable)
	f(503, nobody, proxy.AuthUnavailable)
}

func TestHookHeaders(t *testing.T) {
	f := func(want string, header ...string) {
		t.Helper()
		s := newHookServer(t, respondWith(http.StatusOK, header...))
		h := startHook(t, s.URL, Options{}, zap.NewNop())
		g, err := h.query(t.Context(), hookRequest{Path: "a"})
		got := string(proxy.Refused(err).Reason)
		if err == nil {
			got = fmt.Sprint(g.Subject, " ", g.class, " ", g.Max)
		}
		if got != want {
			t.Errorf("%q grants %q, want %q", header, got, want)
		}
	}
	f("  0")
	f("ann gold 3", "X-Admit-Subject", "ann", "X-Admit-Class", "gold", "X-Admit-Max-Sessions", "3", "X-Admit-TTL", "5")
	f("  0", "X-Admit-TTL", "999999999")
	f("no-verdict", "X-Admit-Max-Sessions", "three")
	f("no-verdict", "X-Admit-Max-Sessions", "-1")
	f("no-verdict", "X-Admit-TTL", "1s")
	f("no-verdict", "X-Admit-Subject", strings.Repeat("x", maxHookHeader+1))
}

func TestHookCacheKey(t *testing.T) {
	f := func(a, b hookRequest, want bool) {
		t.Helper()
		if got := a.cacheKey() == b.cacheKey(); got != want {
			t.Errorf("%+v and %+v are the same: %v, want %v", a, b, got, want)
		}
	}
	f(hookRequest{port: 1, User: "a"}, hookRequest{port: 2, User: "a"}, true)
	f(hookRequest{Path: "a", grantPath: "/get"}, hookRequest{Path: "a", grantPath: "/list"}, false)
	f(hookRequest{User: "ab"}, hookRequest{User: "a", Password: "b"}, false)
	f(hookRequest{User: "a"}, hookRequest{Password: "a"}, false)
	f(hookRequest{UserAgent: "a"}, hookRequest{UserAgent: "b"}, false)
	f(hookRequest{IP: "192.0.2.1"}, hookRequest{IP: "192.0.2.2"}, false)
	f(hookRequest{Query: "t=1&_HLS_msn=4&_HLS_part=2"}, hookRequest{Query: "t=1"}, true)
	f(hookRequest{Query: "t=1&_HLS_msn=4"}, hookRequest{Query: "t=2&_HLS_msn=4"}, false)
	f(hookRequest{Query: "x_HLS_msn=4"}, hookRequest{Query: "x_HLS_msn=5"}, false)
	f(hookRequest{Query: "t=1&CMCD=bl%3D1000"}, hookRequest{Query: "CMCD=bl%3D3000&t=1"}, true)
	f(hookRequest{Query: "t=1&CMCD=bl%3D1000"}, hookRequest{Query: "t=2&CMCD=bl%3D1000"}, false)
}

// A hook result is cached, and reused only for an equivalent request.
func TestHookResultsAreCached(t *testing.T) {
	s := newHookServer(t, respondWith(http.StatusOK))
	h := startHook(t, s.URL, Options{}, zap.NewNop())
	f := func(q hookRequest, want int64) {
		t.Helper()
		if _, err := h.query(t.Context(), q); err != nil {
			t.Error(err)
		}
		if n := s.requests.Load(); n != want {
			t.Errorf("%+v: hook got %d requests, want %d", q, n, want)
		}
	}
	f(hookRequest{Path: "a", port: 1}, 1)
	f(hookRequest{Path: "a", port: 2}, 1)
	f(hookRequest{Path: "b", ID: "2"}, 2)
	f(hookRequest{Path: "a", User: "x"}, 3)
	f(hookRequest{Path: "a"}, 3)
	_, err := h.query(t.Context(), hookRequest{Query: strings.Repeat("x", maxHookRequest+1)})
	wantReason(t, "a long request", err, proxy.BadRequest)
}

// 1000 identical concurrent checks cause one hook request, even if the viewer that started it disconnects.
func TestHookCoalescesRequests(t *testing.T) {
	release, here := make(chan struct{}), make(chan struct{}, 1)
	s := newHookServer(t, func(http.ResponseWriter, *http.Request) {
		here <- struct{}{}
		<-release
	})
	h := startHook(t, s.URL, Options{}, zap.NewNop())
	first, leave := context.WithCancel(t.Context())
	left := make(chan error, 1)
	go func() {
		_, err := h.query(first, hookRequest{Path: "a"})
		left <- err
	}()
	<-here
	errs := make(chan error, 1000)
	for range cap(errs) {
		go func() {
			_, err := h.query(t.Context(), hookRequest{Path: "a"})
			errs <- err
		}()
	}
	leave()
	wantReason(t, "the viewer who left", <-left, proxy.AuthUnavailable)
	close(release)
	for range cap(errs) {
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
	}
	if n := s.requests.Load(); n != 1 {
		t.Errorf("hook got %d requests, want 1", n)
	}
}

// With a hanging hook, 100 checks end after the timeout, and at most maxHookConcurrency requests are in flight.
func TestHookConcurrencyIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now, limit atomic.Int64
		const timeout = 300 * time.Millisecond
		h := startHook(t, "http://id.example/auth", Options{HookTimeout: timeout}, zap.NewNop())
		h.client = &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodGet { // a probe
				return hangingTransport{}.RoundTrip(r)
			}
			n := now.Add(1)
			for m := limit.Load(); n > m && !limit.CompareAndSwap(m, n); m = limit.Load() {
			}
			defer now.Add(-1)
			return hangingTransport{}.RoundTrip(r)
		})}
		began := time.Now()
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				_, err := h.query(t.Context(), hookRequest{Path: fmt.Sprint(i)})
				wantReason(t, "a hook that hangs", err, proxy.AuthUnavailable)
			})
		}
		wg.Wait()
		// A queued check may start its request at the last moment, and then gets a full timeout.
		if d := time.Since(began); d < timeout || d > 2*timeout {
			t.Errorf("that took %v, with a timeout of %v", d, timeout)
		}
		if n := limit.Load(); n != maxHookConcurrency {
			t.Errorf("%d requests at once, want %d", n, maxHookConcurrency)
		}
		time.Sleep(hookUnreadyDelay + timeout + hookSelfProbeInterval)
		if !isUnready(h.ready()) {
			t.Error("ready while the hook hangs")
		}
	})
}

// Sequential hook requests reuse one connection.
func TestHookOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := proxytest.NewPipeListener()
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "no", http.StatusForbidden)
		})}
		go server.Serve(l) //nolint:errcheck // it returns after Close
		defer server.Close()
		var conns atomic.Int64
		h := startHook(t, "http://id.example/auth", Options{}, zap.NewNop())
		h.client.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			conns.Add(1)
			return l.Dial()
		}
		for i := range 20 {
			_, err := h.query(t.Context(), hookRequest{Path: fmt.Sprint(i), User: "x"})
			wantReason(t, "no", err, proxy.Forbidden)
		}
		if n := conns.Load(); n != 1 {
			t.Errorf("%d connections, want 1", n)
		}
	})
}

// An unreachable hook refuses viewers by default, and allows them with HookFailOpen.
func TestHookUnreachable(t *testing.T) {
	url := "http://" + proxytest.ClosedAddr(t)
	closed := startHook(t, url, Options{}, zap.NewNop())
	open := startHook(t, url, Options{HookFailOpen: true}, zap.NewNop())
	for i := range 2 * hookFailures {
		q := hookRequest{Path: fmt.Sprint(i)}
		_, err := closed.query(t.Context(), q)
		wantReason(t, "closed", err, proxy.AuthUnavailable)
		g, err := open.query(t.Context(), q)
		wantReason(t, "open", err, "")
		if g != nil && (!g.scope.Allows("/"+q.Path) || g.scope.Allows("/other")) {
			t.Error("open: grant does not cover exactly the requested path")
		}
	}
	if err := closed.ready(); err == nil || !strings.Contains(err.Error(), "failing since") {
		t.Errorf("closed: ready() = %v, want since when the hook fails", err)
	}
	proxytest.WantDegraded(t, "open", open.ready(), url, "failing since")
}

// A hook that aborts the connection for one client's requests is not considered down, so HookFailOpen does not apply.
func TestHookAbortDoesNotFailOpen(t *testing.T) {
	s := newHookServer(t, func(_ http.ResponseWriter, r *http.Request) { panic(http.ErrAbortHandler) })
	h := startHook(t, s.URL, Options{HookFailOpen: true}, zap.NewNop())
	for i := range 2 * hookFailures {
		_, err := h.query(t.Context(), hookRequest{Path: fmt.Sprint(i)})
		wantReason(t, "a request that breaks the hook", err, proxy.AuthUnavailable)
	}
	if n := s.requests.Load(); n != 2*hookFailures {
		t.Errorf("hook got %d requests, want %d", n, 2*hookFailures)
	}
}

// A hook that has shut down counts as unreachable immediately, despite idle connections to it.
func TestStoppedHookFailsOpen(t *testing.T) {
	s := newHookServer(t, respondWith(http.StatusForbidden))
	h := startHook(t, s.URL, Options{HookFailOpen: true}, zap.NewNop())
	_, err := h.query(t.Context(), hookRequest{Path: "a", User: "x"})
	wantReason(t, "a hook that is there", err, proxy.Forbidden)
	s.Close()
	_, err = h.query(t.Context(), hookRequest{Path: "b", User: "x"})
	wantReason(t, "one that has gone", err, "")
}

// With HookFailOpen, a viewer whose hook request times out is allowed.
func TestHookSlow(t *testing.T) {
	s := newHookServer(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	h := startHook(t, s.URL, Options{HookFailOpen: true, HookTimeout: 50 * time.Millisecond}, zap.NewNop())
	_, err := h.query(t.Context(), hookRequest{Path: "a"})
	wantReason(t, "a hook that hangs", err, "")
}

// A cached hook result should take at most 2 µs.
func BenchmarkHookCached(b *testing.B) {
	s := newHookServer(b, respondWith(http.StatusOK))
	h := startHook(b, s.URL, Options{}, zap.NewNop())
	q := hookRequest{
		IP: "2001:db8::1234", User: "ann", Password: "a password", Token: strings.Repeat("t", 100), Action: "read",
		Path: "live/channel-1", Protocol: "hls", ID: "1", Query: "a=1&b=2",
		UserAgent: "Mozilla/5.0 (X11; Linux x86_64)",
	}
	if _, err := h.query(b.Context(), q); err != nil {
		b.Fatal(err)
	}
	ctx := b.Context()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := h.query(ctx, q); err != nil {
			b.Fatal(err)
		}
	}
	if s.requests.Load() != 1 {
		b.Errorf("hook got %d requests", s.requests.Load())
	}
}
