package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"weir/proxy"
)

// protectedPaths need authorization.
var protectedPaths = []string{
	"/", "/status.json", "/metrics", "/log/level", "/debug/pprof/", "/debug/pprof/heap", "/cache/x",
}

var healthPaths = []string{"/livez", "/healthz", "/readyz", "/readyz?verbose"}

func guardedConfig() Config {
	pages := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "part") })
	c := config(NamedPart{"cache", fakePart{ready: proxy.DegradedError("10.9.8.7 is away")}})
	c.Routes = map[string]http.HandlerFunc{"/cache/": pages}
	return c
}

// expectStatus requests each path and checks the status code. It returns the last response.
func expectStatus(t *testing.T, addr string, paths []string, want int, header ...string) (last response) {
	t.Helper()
	for _, p := range paths {
		last = request(t, "GET", addr, p, "", header...)
		if last.code != want {
			t.Errorf("GET %s with %q = %d %.60q, want %d", p, header, last.code, last.body, want)
		}
	}
	return last
}

func TestOffLoopbackWithoutToken(t *testing.T) {
	c := guardedConfig()
	addr := startNonLoopback(t, Options{Addr: ":9090"}, c)
	expectStatus(t, addr, healthPaths, 200)
	if got := expectStatus(t, addr, protectedPaths, 403).body; !strings.Contains(got, "-admin.token") {
		t.Errorf("403 with body %q, want it to name -admin.token", got)
	}
	expectStatus(t, addr, protectedPaths, 403, "Authorization", "Bearer ")
	if got := request(t, "PUT", addr, "/log/level", `{"level":"debug"}`); got.code != 403 ||
		c.Level.String() != "info" {
		t.Errorf("PUT /log/level = %d, level %s", got.code, c.Level)
	}
	if got := request(t, "GET", addr, "/readyz?verbose", "").body; got != "[~] cache degraded\n" {
		t.Errorf("verbose = %q, want names and states only", got)
	}
}

func TestMetricsTokenAllowsOnlyMetrics(t *testing.T) {
	metrics := []string{"/metrics"}
	others := slices.DeleteFunc(slices.Clone(protectedPaths), func(p string) bool { return p == "/metrics" })
	for token, refusal := range map[string]int{"": 403, "s3cret": 401} {
		addr := startNonLoopback(t, Options{Addr: ":9090", Token: token, MetricsToken: "scrape"}, guardedConfig())
		expectStatus(t, addr, metrics, 200, "Authorization", "Bearer scrape")
		expectStatus(t, addr, metrics, refusal, "Authorization", "Bearer scrap")
		expectStatus(t, addr, metrics, refusal)
		expectStatus(t, addr, others, refusal, "Authorization", "Bearer scrape")
		if token != "" {
			expectStatus(t, addr, metrics, 200, "Authorization", "Bearer "+token)
		}
	}
}

func TestToken(t *testing.T) {
	f := func(addr string) {
		t.Helper()
		expectStatus(t, addr, healthPaths, 200)
		for _, bad := range []string{
			"", "Bearer", "Bearer ", "Bearer s3cre", "Bearer s3cret2", "s3cret", "Basic czNjcmV0", "Basic !",
		} {
			refused := expectStatus(t, addr, protectedPaths, 401, "Authorization", bad)
			want := []string{"Bearer", `Basic realm="weir"`}
			if got := refused.header.Values("WWW-Authenticate"); !slices.Equal(got, want) {
				t.Errorf("WWW-Authenticate = %q, want %q", got, want)
			}
		}
		expectStatus(t, addr, protectedPaths, 200, "Authorization", "Bearer s3cret")
		expectStatus(t, addr, protectedPaths, 200, "Authorization", "bearer s3cret")
		// the user is arbitrary; the password is s3cret
		expectStatus(t, addr, protectedPaths, 200, "Authorization", "Basic YW55Ym9keTpzM2NyZXQ=")
		expectStatus(t, addr, protectedPaths, 200, "Authorization", "Bearer s3cret", "Host", "weir:9090")
		if got := request(t, "GET", addr, "/readyz?verbose", "").body; got != "[~] cache degraded\n" {
			t.Errorf("verbose without token = %q", got)
		}
		got := request(t, "GET", addr, "/readyz?verbose", "", "Authorization", "Bearer s3cret").body
		if got != "[~] cache degraded: 10.9.8.7 is away\n" {
			t.Errorf("verbose with token = %q", got)
		}
		// Browsers add Basic credentials to cross-site requests, too.
		put := request(t, "PUT", addr, "/log/level", `{"level":"debug"}`, "Authorization", "Basic YW55Ym9keTpzM2NyZXQ=",
			"Origin", "http://evil.example")
		if put.code != 403 {
			t.Errorf("PUT from a foreign page = %d, want 403", put.code)
		}
	}
	f(startNonLoopback(t, Options{Token: "s3cret"}, guardedConfig()))
	f(start(t, Options{Token: "s3cret"}, guardedConfig()).Addr().String())
}

func TestRebinding(t *testing.T) {
	a := start(t, Options{}, guardedConfig())
	addr := a.Addr().String()
	f := func(host string, want int) {
		t.Helper()
		expectStatus(t, addr, protectedPaths, want, "Host", host)
		expectStatus(t, addr, healthPaths, 200, "Host", host)
	}
	f("127.0.0.1", 200)
	f("localhost:9090", 200)
	f("LOCALHOST", 200)
	f("[::1]:9090", 200)
	f("[::1]", 200)
	f("10.1.2.3:80", 200)
	f("evil.example", 403)
	f("127.0.0.1.evil.example:9090", 403)
	f("localhost.evil.example", 403)
	verbose := request(t, "GET", addr, "/readyz?verbose", "", "Host", "evil.example").body
	if verbose != "[~] cache degraded\n" {
		t.Errorf("verbose under a foreign name = %q", verbose)
	}
}

func TestConfiguredHost(t *testing.T) {
	f := func(addr, host string, want bool) {
		t.Helper()
		if got := newAuthorizer(Options{Addr: addr}, nil).isLocalHost(host); got != want {
			t.Errorf("-admin %q: Host %q ours = %v, want %v", addr, host, got, want)
		}
	}
	f("edge1.example:9090", "edge1.example:9090", true)
	f("edge1.example:9090", "Edge1.Example", true)
	f("edge1.example:9090", "edge2.example:9090", false)
	f(":9090", "edge1.example", false)
	f(":9090", ":9090", true)
}

// Cross-origin requests do not reach a part's routes, even where no token is needed.
func TestCrossOriginRequestsAreRejected(t *testing.T) {
	acted := 0
	pages := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { acted++ })
	c := config()
	c.Routes = map[string]http.HandlerFunc{"/admission/": pages}
	a := start(t, Options{}, c)
	for _, method := range []string{"POST", "PUT", "DELETE"} {
		for _, from := range [][]string{
			{"Origin", "http://evil.example"},
			{"Origin", "null"},
			{"Sec-Fetch-Site", "cross-site"},
			{"Sec-Fetch-Site", "same-site", "Content-Type", "text/plain"},
			{"Host", "evil.example"}, // DNS rebinding
		} {
			if got := request(t, method, a.Addr().String(), "/admission/viewers/1", "", from...); got.code != 403 {
				t.Errorf("%s with %q = %d, want 403", method, from, got.code)
			}
		}
	}
	if acted != 0 {
		t.Errorf("%d requests reached the part", acted)
	}
	if got := request(t, "DELETE", a.Addr().String(), "/admission/viewers/1", ""); got.code != 200 || acted != 1 {
		t.Errorf("the operator's own = %d, want 200", got.code)
	}
}
