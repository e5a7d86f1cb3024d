package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// A fakePart returns a fixed status and readiness.
type fakePart struct {
	status any
	ready  error
}

func (fakePart) Run(context.Context) error { return nil }
func (p fakePart) Status() any             { return p.status }
func (p fakePart) Ready() error            { return p.ready }

func config(parts ...NamedPart) Config {
	return Config{
		Parts: slices.Clone(parts), Level: zap.NewAtomicLevel(), Metrics: prometheus.NewRegistry(),
		Version: "1.2.3", Log: zap.NewNop(), ServesLogLevel: true,
	}
}

// start runs the admin API on loopback until the test ends.
func start(t *testing.T, o Options, c Config) *Admin {
	t.Helper()
	o.Addr = "127.0.0.1:0"
	a, err := New(o, c)
	if err != nil {
		t.Fatal(err)
	}
	run(t, a)
	return a
}

// A nonLoopbackListener listens on loopback, but reports another address.
type nonLoopbackListener struct{ net.Listener }

func (nonLoopbackListener) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 9090}
}

// startNonLoopback runs the admin API with a nonLoopbackListener, and returns its real address.
func startNonLoopback(t *testing.T, o Options, c Config) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	run(t, newAdmin(o, c, nonLoopbackListener{ln}))
	return ln.Addr().String()
}

func run(t *testing.T, a *Admin) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- a.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run = %v", err)
		}
	})
}

type response struct {
	code   int
	header http.Header
	body   string
}

// request sends one request on a new connection. header holds names and values, and may include Host.
func request(t *testing.T, method, addr, target, body string, header ...string) response {
	t.Helper()
	req, err := http.NewRequest(method, "http://"+addr+target, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
		if header[i] == "Host" {
			req.Host = header[i+1]
		}
	}
	tr := &http.Transport{DisableKeepAlives: true}
	res, err := tr.RoundTrip(req)
	if err != nil {
		t.Fatalf("%s %s: %v", method, target, err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", method, target, err)
	}
	return response{res.StatusCode, res.Header, string(b)}
}

func get200(t *testing.T, a *Admin, target string) response {
	t.Helper()
	res := request(t, "GET", a.Addr().String(), target, "")
	if res.code != 200 {
		t.Errorf("GET %s = %d %q, want 200", target, res.code, res.body)
	}
	return res
}

func TestBusyPort(t *testing.T) {
	a := start(t, Options{}, config())
	addr := a.Addr().String()
	_, err := New(Options{Addr: addr}, config())
	want := "admin: listen " + addr + ": address already in use (choose another with -admin)"
	if err == nil || err.Error() != want || !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("New on a busy port: %v, want %s", err, want)
	}
}

func TestNewRejectsBadConfig(t *testing.T) {
	f := func(addr string, names ...string) {
		t.Helper()
		var parts []NamedPart
		for _, n := range names {
			parts = append(parts, NamedPart{n, fakePart{}})
		}
		if a, err := New(Options{Addr: addr}, config(parts...)); err == nil {
			t.Errorf("New(%q, parts %q) = nil error, want one", addr, names)
			a.ln.Close()
		}
	}
	f("")
	f("127.0.0.1")
	f("127.0.0.1:0", "a", "a")
	f("127.0.0.1:0", "a b")
	f("127.0.0.1:0", "{a}")
	f("127.0.0.1:0", "")
}

// Additional routes get any method, and do not shadow the built-in ones.
func TestAdditionalRoutes(t *testing.T) {
	echo := func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Method, " ", r.URL.Path) }
	c := config()
	c.Routes = map[string]http.HandlerFunc{"/livez/": echo, "/metrics/": echo, "/debug/": echo, "/log/": echo}
	a := start(t, Options{}, c)
	if got := get200(t, a, "/log/level").body; !strings.Contains(got, "info") {
		t.Errorf("/log/level = %q", got)
	}
	get200(t, a, "/debug/pprof/goroutine?debug=1")
	got := request(t, "POST", a.Addr().String(), "/debug/other", "")
	if got.code != 200 || got.body != "POST /debug/other" {
		t.Errorf("POST /debug/other = %d %q", got.code, got.body)
	}
}

func TestHandlerPanicIsReported(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeHTTP)
	c := config()
	c.Log = panics.Log
	c.Routes = map[string]http.HandlerFunc{"GET /bug": func(http.ResponseWriter, *http.Request) { panic("BUG") }}
	a := start(t, Options{}, c)
	if _, err := http.Get("http://" + a.Addr().String() + "/bug"); err == nil {
		t.Error("the request was not aborted")
	}
	panics.Expect("TestHandlerPanicIsReported")
	get200(t, a, "/livez")
}

func TestMethods(t *testing.T) {
	a := start(t, Options{}, config())
	f := func(method, target string, code int, allow string) {
		t.Helper()
		got := request(t, method, a.Addr().String(), target, "")
		if got.code != code || got.header.Get("Allow") != allow {
			t.Errorf("%s %s = %d, Allow %q, want %d, %q", method, target, got.code,
				got.header.Get("Allow"), code, allow)
		}
	}
	f("HEAD", "/livez", 200, "")
	f("HEAD", "/", 200, "")
	f("POST", "/livez", 405, "GET, HEAD")
	f("DELETE", "/", 405, "GET, HEAD")
	f("PUT", "/metrics", 405, "GET, HEAD")
	f("POST", "/log/level", 405, "GET, HEAD, PUT")
	f("OPTIONS", "/status.json", 405, "GET, HEAD")
	f("GET", "/nothing", 404, "")
	f("GET", "/debug/vars", 404, "")
	f("GET", "/debug/pprof/cmdline", 404, "") // flags may contain credentials
}

func TestSecurityHeaders(t *testing.T) {
	a := start(t, Options{}, config())
	for _, target := range []string{"/", "/livez", "/status.json", "/metrics", "/debug/pprof/", "/nothing"} {
		h := request(t, "GET", a.Addr().String(), target, "", "Origin", "http://evil.example").header
		if csp := h.Get("Content-Security-Policy"); !strings.HasPrefix(csp, "default-src 'none'") {
			t.Errorf("%s: Content-Security-Policy %q", target, csp)
		}
		if h.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: no nosniff", target)
		}
		if h.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: opened to other origins", target)
		}
	}
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	n := prometheus.NewCounter(prometheus.CounterOpts{Name: "weir_test_things_total"})
	reg.MustRegister(n)
	n.Add(7)
	c := config()
	c.Metrics = reg
	if got := get200(t, start(t, Options{}, c), "/metrics").body; !strings.Contains(got, "weir_test_things_total 7") {
		t.Errorf("/metrics = %q", got)
	}
}

func TestStatusJSON(t *testing.T) {
	a := start(t, Options{}, config(
		NamedPart{"splitter", fakePart{status: map[string]int{"feeds": 3}}},
		NamedPart{"odd", fakePart{status: func() {}}})) // cannot be marshaled
	a.Drain()
	var got struct {
		Version  string
		Uptime   *int64 `json:"uptime_s"`
		Ready    *bool
		Draining bool
		Parts    map[string]map[string]any
	}
	res := get200(t, a, "/status.json")
	if err := json.Unmarshal([]byte(res.body), &got); err != nil {
		t.Fatal(err)
	}
	if got.Version != "1.2.3" || got.Uptime == nil || got.Ready == nil || *got.Ready || !got.Draining {
		t.Errorf("status.json = %s", res.body)
	}
	if got.Parts["splitter"]["feeds"] != 3.0 || got.Parts["odd"]["error"] == nil {
		t.Errorf("status.json parts = %v", got.Parts)
	}
}

func TestLogLevel(t *testing.T) {
	c := config()
	a := start(t, Options{}, c)
	if got := get200(t, a, "/log/level").body; strings.TrimSpace(got) != `{"level":"info"}` {
		t.Errorf("GET /log/level = %q", got)
	}
	f := func(body string, code int, want string, header ...string) {
		t.Helper()
		got := request(t, "PUT", a.Addr().String(), "/log/level", body, header...)
		if got.code != code || c.Level.String() != want {
			t.Errorf("PUT %.40q = %d, level %s, want %d, %s", body, got.code, c.Level, code, want)
		}
	}
	f(`{"level":"debug"}`, 200, "debug")
	f(`{"level":"loud"}`, 400, "debug")
	f(strings.Repeat(" ", maxLevelBody)+`{"level":"warn"}`, 400, "debug")
	f(`{"level":"warn"}`, 403, "debug", "Origin", "http://evil.example")
	f(`{"level":"warn"}`, 403, "debug", "Origin", "null")
	f(`{"level":"warn"}`, 403, "debug", "Sec-Fetch-Site", "cross-site")
	f(`{"level":"warn"}`, 200, "warn", "Origin", "http://"+a.Addr().String())
}

func TestProfiles(t *testing.T) {
	a := start(t, Options{}, config())
	get200(t, a, "/debug/pprof/")
	if got := get200(t, a, "/debug/pprof/goroutine?debug=1").body; !strings.Contains(got, "goroutine profile:") {
		t.Errorf("goroutine profile = %.80q", got)
	}
	if got := get200(t, a, "/debug/pprof/trace?seconds=0.01").body; !strings.HasPrefix(got, "go 1.") {
		t.Errorf("trace = %.20q", got)
	}
}

// A running profile does not delay shutdown, and is still delivered.
func TestShutdownDeliversProfile(t *testing.T) {
	a, err := New(Options{Addr: proxytest.Host() + ":0"}, config())
	if err != nil {
		t.Fatal(err)
	}
	a.shutdownTimeout = proxytest.Timeout // a trace is slow to stop on a busy machine
	stop := proxytest.Background(t, a.Run)
	c, err := net.Dial("tcp", a.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, "GET /debug/pprof/trace?seconds=3000 HTTP/1.1\r\nHost: localhost\r\n\r\n")
	profile := bufio.NewReader(c)
	profile.Peek(1) // wait for the trace to start
	stop()
	if _, err := net.Dial("tcp", a.Addr().String()); err == nil {
		t.Error("the port is still open")
	}
	res, err := http.ReadResponse(profile, nil)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(res.Body); err != nil || len(b) == 0 {
		t.Errorf("the profile was torn after %d bytes: %v", len(b), err)
	}
}

// Run returns within a second, even with a stuck handler and an incomplete request.
func TestShutdownDoesNotWaitForStuckPart(t *testing.T) {
	f := func(hangs bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			release := make(chan struct{})
			pages := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				<-r.Context().Done()
				if hangs {
					<-release
				}
			})
			pipes := proxytest.NewPipeListener()
			conf := config()
			conf.Routes = map[string]http.HandlerFunc{"/stuck/": pages}
			a := newAdmin(Options{}, conf, pipes)
			stop := proxytest.Background(t, a.Run)
			for _, request := range []string{"GET /livez HT", "GET /stuck/ HTTP/1.1\r\nHost: localhost\r\n\r\n"} {
				c, err := pipes.Dial()
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				io.WriteString(c, request)
			}
			synctest.Wait()
			begun := time.Now()
			stop()
			if took := time.Since(begun); took > time.Second {
				t.Errorf("a part hangs: %v: Run returned after %v, want at most 1s", hangs, took)
			}
			close(release)
		})
	}
	f(false)
	f(true)
}

func TestFlags(t *testing.T) {
	fs := flag.NewFlagSet("weir", flag.ContinueOnError)
	o := Flags(fs)
	if *o != (Options{Addr: "127.0.0.1:9090"}) {
		t.Errorf("defaults = %+v", *o)
	}
	err := fs.Parse([]string{"-admin", ":1", "-admin.token", "x", "-admin.metrics-token", "y"})
	if err != nil || *o != (Options{":1", "x", "y"}) {
		t.Errorf("parsed = %+v, %v", *o, err)
	}
}
