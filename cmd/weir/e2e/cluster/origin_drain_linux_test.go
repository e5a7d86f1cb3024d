//go:build e2e

package cluster

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// awaitOrigins runs weir origins until its output matches a pattern.
func awaitOrigins(t *testing.T, host, pattern string, flags ...string) {
	t.Helper()
	args := append([]string{"origins", "-admin", host + harness.AdminPort}, flags...)
	proxytest.WaitFor(t, "weir origins prints "+pattern, func() bool {
		out, _ := exec.Command(harness.Binary(t), args...).CombinedOutput()
		return regexp.MustCompile(pattern).Match(out)
	})
}

func TestOriginDrainHoldsEverywhere(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Write(make([]byte, 64<<10))
		<-r.Context().Done()
	}))
	t.Cleanup(origin.Close)
	name := strings.TrimPrefix(origin.URL, "http://")
	flags := []string{"-mode=passthrough", "-origin", origin.URL + "#probe=tcp"}
	f := harness.StartFleet(t, 2, flags...)
	a, b := f.Edges[0], f.Edges[1]
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, b.HTTP+"/radio", nil)
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()

	awaitOrigins(t, a.Host, "is draining at this edge only", "-drain", name)
	awaitOrigins(t, a.Host, "is draining at every edge\n", "-drain", name, "-everywhere")
	b.Upgrade()
	for _, e := range f.Edges {
		awaitOrigins(t, e.Host, `draining +0 +0 +0 +1 `) // the session is in the old process
	}
	leave()
	f.Add(proxytest.Host(), flags...)
	awaitOrigins(t, f.Edges[2].Host, `draining +0 +0 +0 +0 `)
	f.Edges[2].Kill()
	awaitOrigins(t, a.Host, `(?s) 0\+\? .*edge `+f.Edges[2].Host+" does not respond")
	awaitOrigins(t, b.Host, "back in rotation", "-resume", name, "-everywhere")
	awaitOrigins(t, a.Host, `/ +up `)
}

func TestOriginDrainSurvivesRestart(t *testing.T) {
	t.Parallel()
	origin := proxytest.ClosedAddr(t)
	newEdge := func() *storingEdge {
		return newStoringEdge(t, "-origin", "rtsp://"+origin, "-source-file", filepath.Join(t.TempDir(), "state"))
	}
	for _, e := range []*storingEdge{newEdge(), newEdge().withCluster("a")} {
		e.start(harness.Binary(t))
		awaitOrigins(t, e.Host, "is draining", "-drain", origin, "-everywhere")
		e.start(harness.Binary(t))
		awaitOrigins(t, e.Host, "/ +draining ")
		awaitOrigins(t, e.Host, "back in rotation", "-resume", origin, "-everywhere")
		e.start(harness.Binary(t))
		awaitOrigins(t, e.Host, "/ +idle ")
	}
}

func TestHTTPOriginIsInUseBetweenRequests(t *testing.T) {
	t.Parallel()
	edges := startRedirecting(t, 2)
	requestAs(t, 1, edges[0].HTTP+"/tv/index.m3u8")
	awaitOrigins(t, edges[1].Host, `up +0 +\d+ +0 +[12] `)
}

func TestLostEdgeIsNamedAfterUpgrade(t *testing.T) {
	t.Parallel()
	edges := startRedirecting(t, 2)
	edges[1].Kill()
	edges[0].Upgrade()
	edges[0].Upgrade() // the first process no longer responds
	awaitOrigins(t, edges[0].Host, "edge "+edges[1].Host+" does not respond")
}
