//go:build e2e

package cluster

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// recommendedCheck returns the health check that the README, weir -h and the production guide have in common.
func recommendedCheck(t *testing.T) string {
	pattern := regexp.MustCompile(`/\.well-known/weir/readyz[\w?=&]*`)
	help, err := exec.Command(harness.Binary(t), "-h").Output()
	proxytest.Must(t, err)
	check := string(pattern.Find(help))
	for _, page := range []string{"README.md", "docs/guides/production.md"} {
		text, err := os.ReadFile(harness.RepoPath(page))
		proxytest.Must(t, err)
		if got := string(pattern.Find(text)); got != check || got == "" {
			t.Fatalf("%s has %q, and weir -h has %q", page, got, check)
		}
	}
	return check
}

func TestRecommendedCheckKeepsAnEdgeWithoutOrigins(t *testing.T) {
	t.Parallel()
	check := recommendedCheck(t)
	for _, mode := range []string{"cache", "splitter,cache,passthrough"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			origin := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Cache-Control", "max-age=3600")
				w.Write([]byte("media"))
			}))
			f, agentHost := harness.StartFleet(t, 0), proxytest.Host()
			origin.Listener.Close()
			ln, err := net.Listen("tcp", agentHost+":0") // an agent announces its own address
			proxytest.Must(t, err)
			origin.Listener = ln
			origin.Start()
			t.Cleanup(origin.Close)
			f.Add(proxytest.Host(), "-mode", mode)
			e := f.Edges[0]
			agent := proxytest.Start(t, exec.Command(harness.Binary(t), "agent", "-admin", agentHost+harness.AdminPort,
				"-http", strings.TrimPrefix(origin.URL, "http://"), "-cluster.listen", agentHost+harness.GossipPort,
				"-cluster.join", e.Host+harness.GossipPort, "-cluster.key-file", f.KeyFile(), "-drain.delay", "0s"))
			await := func(path, status string) {
				t.Helper()
				proxytest.WaitFor(t, path+" responds with "+status, func() bool {
					ok, _ := harness.ResponseContains(e.HTTP+path, status, "")
					return ok
				})
			}
			await("/a.ts", "200")
			origin.Close()
			awaitOrigins(t, e.Host, "1 origin, 0 up")
			await(check, "200")
			agent.Signal(syscall.SIGTERM)
			proxytest.Must(t, agent.Wait())
			await(check, "200")
			await("/a.ts", "200")
			proxytest.Must(t, exec.Command(harness.Binary(t), "drain", "-admin", e.Host+harness.AdminPort).Run())
			await(check, "503")
		})
	}
}
