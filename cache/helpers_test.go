package cache

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/uplink"
)

// A testCache is a running Cache between a test origin and an HTTP client. They use sockets, or pipes in a synctest
// bubble.
type testCache struct {
	*Cache
	t      testing.TB
	wrap   func(proxy.Upstream) proxy.Upstream
	origin *testOrigin
	edge   *httptest.Server
	client *http.Client // connects to edge
	viewer string       // the address of a request without clientHeader
}

// A bubble is a test that runs in a synctest bubble, with a fake clock.
type bubble struct {
	*testing.T
	player *player // shapes the requests of testCache.get; may be nil
}

func inBubble(t *testing.T, f func(t bubble)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(bubble{T: t}) })
}

// startServer starts an HTTP server, and returns it with a transport that connects to it.
func startServer(t testing.TB, serve http.HandlerFunc) (*httptest.Server, *http.Transport) {
	to := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 100}
	if _, ok := t.(bubble); !ok {
		return httptest.NewServer(serve), to
	}
	l := proxytest.NewPipeListener()
	to.DialContext = l.DialContext
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: serve}}
	s.Start()
	return s, to
}

// A testOrigin is an origin server that records its requests.
type testOrigin struct {
	*httptest.Server
	transport *http.Transport
	mu        sync.Mutex
	seen      []*http.Request // without checks
	checked   []*http.Request
}

// checkHeader tells a testOrigin that a request is a check, so that it counts it apart from the fills.
const checkHeader = "Test-Check"

// isCheck reports whether an upstream request comes from an originCheck.
func isCheck(req *http.Request, o proxy.FetchOptions) bool {
	d, span := o.Demand, req.Header.Get("Range")
	isFill := httptrace.ContextClientTrace(req.Context()) != nil
	return d.IsBackground() && !d.IsPrefetch && !isFill && (span == "" || span == "bytes=0-0")
}

// checks returns the checks received.
func (o *testOrigin) checks() []*http.Request {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.checked)
}

// requests returns the requests other than checks that were received for path, or all of them if path is "".
func (o *testOrigin) requests(path string) (reqs []*http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.seen {
		if path == "" || r.URL.Path == path {
			reqs = append(reqs, r)
		}
	}
	return reqs
}

// startCache starts a cache in front of an origin that runs serve. Each change function modifies the default options.
func startCache(t testing.TB, serve http.HandlerFunc, change ...func(*Options)) *testCache {
	t.Helper()
	return startCacheWith(t, func(u proxy.Upstream) proxy.Upstream { return u }, serve, change...)
}

// startCacheWith is like startCache, but passes the upstream through wrap.
func startCacheWith(
	t testing.TB, wrap func(proxy.Upstream) proxy.Upstream, serve http.HandlerFunc, change ...func(*Options),
) *testCache {
	t.Helper()
	o, p := &testOrigin{}, playerOf(t)
	if p != nil {
		serve = withRanges(serve)
	}
	o.Server, o.transport = startServer(t, func(w http.ResponseWriter, r *http.Request) {
		o.mu.Lock()
		if r.Header[checkHeader] != nil {
			delete(r.Header, checkHeader)
			o.checked = append(o.checked, r.Clone(context.Background()))
		} else if !p.isProbe(r) {
			o.seen = append(o.seen, r.Clone(context.Background()))
		}
		o.mu.Unlock()
		serve(w, r)
	})
	t.Cleanup(o.Close)
	r := &testCache{t: t, origin: o, wrap: wrap, viewer: "203.0.113.1"}
	r.start(change...)
	return r
}

// clientHeader gives a request to a testCache the IPv4 address of a viewer.
const clientHeader = "Test-Client"

// tlsHeader makes a request to a testCache one that has come over TLS.
const tlsHeader = "Test-Tls"

// withoutViewer makes requests the edge's own, whose first fill is shared whatever its name.
func (r *testCache) withoutViewer() *testCache {
	r.viewer = ""
	return r
}

// public lets viewers have what the origin gives to the edge, so that its only requests are anonymous fills.
func (r *testCache) public() *testCache {
	o := *r.options()
	r.setRules("/#public")
	o.rules = r.options().rules
	r.reloaded.Store(&o)
	return r
}

func testOptions() Options {
	return Options{Memory: 64 << 20, Slice: 1 << 20, Policy: "popularity", Media: mediaAware, Prefetch: 1,
		StalledPlaylist: "serve", Ignore: strings.Join(keys.DefaultIgnore, ","),
		Timeout: 10 * proxytest.Timeout, WriteTimeout: 10 * proxytest.Timeout}
}

func (r *testCache) start(change ...func(*Options)) {
	t := r.t
	t.Helper()
	opt := testOptions()
	for _, f := range change {
		f(&opt)
	}
	env := proxytest.Env(t)
	env.Upstream = r.wrap(&proxytest.Upstream{FetchFunc: func(
		req *http.Request, o proxy.FetchOptions,
	) (*http.Response, error) {
		out := req.Clone(req.Context())
		out.URL.Scheme, out.URL.Host = "http", r.origin.Listener.Addr().String()
		out.RequestURI = ""
		if isCheck(req, o) {
			out.Header.Set(checkHeader, "1")
		}
		res, err := r.origin.transport.RoundTrip(out)
		if err == nil {
			cachecontrol.RestoreForTier(res.Header) // as the balancer does
		}
		return res, err
	}})
	c, err := New(opt, builtinEnv(env))
	if err != nil {
		t.Fatal(err)
	}
	c.store.budget = store.NewMemoryBudget(0, c.store.tiers.RAM) // the test machine's memory must not shrink the tier
	r.Cache = c
	stop := proxytest.Background(t, c.Run)
	edge, to := startServer(t, func(w http.ResponseWriter, req *http.Request) {
		v := &proxy.Viewer{Protocol: "http", Path: req.URL.Path}
		v.Addr, _ = netip.ParseAddrPort(cmp.Or(req.Header.Get(clientHeader), r.viewer) + ":1")
		v.Peer = req.Header["Weir-Peer"] != nil
		v.Secure = req.Header[tlsHeader] != nil
		req.Header.Del(clientHeader)
		req.Header.Del(tlsHeader)
		c.ServeHTTP(w, req.WithContext(proxy.WithViewer(req.Context(), v)))
	})
	to.DisableKeepAlives = true
	r.edge = edge
	r.client = &http.Client{Transport: to, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}}
	t.Cleanup(func() {
		r.edge.CloseClientConnections()
		r.edge.Close()
		stop()
		r.origin.transport.CloseIdleConnections()
		if used := c.store.tiers.RAM.Used(); used != 0 {
			t.Errorf("%d bytes of RAM are left in use", used)
		}
	})
}

// emptyRAM evicts everything from the RAM tier, waiting for pinned chunks.
func (r *testCache) emptyRAM() {
	r.t.Helper()
	ram := r.store.tiers.RAM
	proxytest.WaitFor(r.t, "the RAM tier is empty", func() bool {
		ram.Yield(ram.Limit())
		ram.Yield(0)
		return ram.Used() == 0
	})
}

// A testResponse is a response whose body has been read.
type testResponse struct {
	*http.Response
	body string
	err  error // of the body
}

// do sends a request to the cache. headers alternates names and values, and may include Host.
func (r *testCache) do(method, target string, headers ...string) testResponse {
	r.t.Helper()
	got := r.try(method, target, headers...)
	if got.err != nil && got.StatusCode == 0 {
		r.t.Errorf("%s %s: %v", method, target, got.err)
	}
	return got
}

// try is like do, but does not fail the test if there is no response.
func (r *testCache) try(method, target string, headers ...string) testResponse {
	r.t.Helper()
	req, err := http.NewRequest(method, r.edge.URL+target, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Add(headers[i], headers[i+1])
	}
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host
	}
	res, err := r.client.Do(req)
	if err != nil {
		return testResponse{Response: &http.Response{Header: http.Header{}}, err: err}
	}
	defer res.Body.Close()
	var body strings.Builder
	body.Grow(int(max(0, res.ContentLength))) // growing the buffer is very slow under the race detector
	_, err = io.Copy(&body, res.Body)
	return testResponse{res, body.String(), err}
}

func (r *testCache) get(target string, headers ...string) testResponse {
	r.t.Helper()
	if p := playerOf(r.t); p != nil {
		return p.get(r, target, headers)
	}
	return r.do("GET", target, headers...)
}

// expect checks a response's status code, its body ("*" matches any) and a substring of its Cache-Status.
func (r *testCache) expect(got testResponse, code int, body, status string) {
	r.t.Helper()
	if playerOf(r.t).revalidates() {
		status = ""
	}
	cs := strings.Join(got.Header["Cache-Status"], " | ")
	if got.StatusCode != code || body != "*" && got.body != body || !strings.Contains(cs, status) || got.err != nil {
		r.t.Errorf("got %d %.60q (%d bytes, %v), Cache-Status %q; want %d %.60q, %q", got.StatusCode, got.body,
			len(got.body), got.err, cs, code, body, status)
	}
}

// expectOriginRequests checks the number of origin requests for path, or for all paths if it is "".
func (r *testCache) expectOriginRequests(path string, want int) {
	r.t.Helper()
	got := len(r.origin.requests(path))
	if got < want || got > want && !playerOf(r.t).revalidates() {
		r.t.Errorf("%d origin requests for %q, want %d", got, path, want)
	}
}

// builtinEnv completes env. Like the balancer, a fake upstream may be the origins too.
func builtinEnv(env proxy.Env) builtin.Env {
	origins, _ := env.Upstream.(proxy.Origins)
	return builtin.Env{Env: env, Origins: cmp.Or[proxy.Origins](origins, proxy.NoOrigins{}), Uplink: uplink.New()}
}
