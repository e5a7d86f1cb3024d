//go:build e2e

package browser

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// dash.js and Shaka play an RTSP camera with default settings, across an origin failover and a switch to another edge.
// The page is cross-origin, and authenticates only by the token in the URL.
func TestLiveDASHPlays(t *testing.T) {
	needBrowser(t, "shaka-player.compiled.js")
	t.Parallel()
	const keys = "k1 0123456789abcdef0123456789abcdef"
	file := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(file, []byte(keys), 0o600))
	token, err := admission.Sign([]byte(keys), "", admission.Claim{Path: "/live", Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	origins := []*origintest.Origin{
		edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{}),
	}
	startEdge := func() *edge.Node {
		return harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origins[0].URL(),
			"-origin", origins[1].URL(),
			"-admission.keys", file, "-admission.token-transport", "query")
	}
	n := startEdge()
	var active, next atomic.Pointer[edge.Node]
	active.Store(n)
	balancer := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		// The switch comes at the worst time: between a manifest and a segment that it lists.
		if to := next.Load(); to != nil && strings.HasSuffix(r.In.URL.Path, ".m4s") {
			active.Store(to)
		}
		r.SetURL(&url.URL{Scheme: "http", Host: active.Load().Front.HTTPAddr().String()})
	}})
	t.Cleanup(balancer.Close)
	manifest := balancer.URL + harness.LivePath + "/manifest.mpd?token=" + token
	page := openLivePlayers(t, "dash "+manifest, "shaka "+manifest)
	var now []liveReport
	// DASH media times are wall-clock times, so this waits for video captured after the given time.
	shows := func(what string, after time.Time) error {
		t.Helper()
		err := page.awaitPlayers(what, &now, func() bool {
			for _, r := range now {
				if r.First == 0 || r.Time < float64(after.UnixMilli())/1000 {
					return false
				}
			}
			return len(now) == 2
		})
		for _, r := range now {
			if err == nil && r.Width != 640 {
				t.Errorf("%s: width %d, want 640", what, r.Width)
			}
		}
		return err
	}
	proxytest.Must(t, shows("both play", time.Now()))
	page.screenshot("dash")
	if f := harness.OnlyFeed(n); f.Watching != 1 {
		t.Errorf("%d viewers, want the browser", f.Watching)
	}
	failOver(t, n, origins)
	proxytest.Must(t, shows("another source", time.Now().Add(time.Second)))
	next.Store(startEdge())
	proxytest.WaitFor(t, "the switch", func() bool { return active.Load() != n })
	proxytest.Must(t, shows("another edge", time.Now().Add(6*time.Second)))
}

// failOver kills the origin of the edge's only feed, and waits until that plays from another.
func failOver(t *testing.T, n *edge.Node, origins []*origintest.Origin) {
	t.Helper()
	pulled := harness.OnlyFeed(n).Origin // read once, because the feed may fail over within the loop
	for _, o := range origins {
		if strings.HasSuffix(o.URL(), "//"+pulled) {
			o.Die()
		}
	}
	proxytest.WaitFor(t, "another pull", func() bool {
		f := harness.OnlyFeed(n)
		return f.Pulls == 2 && f.State == "up"
	})
}
