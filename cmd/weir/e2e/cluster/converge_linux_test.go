//go:build e2e

package cluster

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// The edge with the pull stalls until another one pulls too, and later shuts down. Each time the cluster returns to one
// pull and one packager. Package splitter tests the time limits and the playlists under synctest.
func TestClusterConvergesAfterStallAndShutdown(t *testing.T) {
	t.Parallel() // mostly idle
	g := newTestCluster(t, 3)
	var all []*harness.Viewer
	for _, e := range g.edges {
		all = append(all, g.Hosts["viewers"].Watch("rtsp://"+e.Addr+":8554/live/clock", 1)...)
	}
	g.waitForOnePull("at the start", g.edges)
	holder, _ := findOwner(t, g.edges, true)
	process := g.running[slices.Index(g.edges, holder)]
	before := g.origin.Counts().Pulls
	process.Freeze()
	proxytest.WaitFor(t, "a second pull", func() bool { return g.origin.Counts().Pulls > before })
	process.Signal(syscall.SIGCONT)
	g.waitForOnePull("after the stall", g.edges)

	holder, others := findOwner(t, g.edges, true)
	g.running[slices.Index(g.edges, holder)].Signal(syscall.SIGTERM)
	g.waitForOnePull("during the drain", others)
	harness.WaitForVideo(t, "at all edges, also the one that drains", all)
}

// waitForOnePull waits until the origin has one session, which belongs to one of the given edges, and they list the
// segments of one packager.
func (g *testCluster) waitForOnePull(when string, edges []*harness.Host) {
	g.t.Helper()
	proxytest.WaitFor(g.t, "one pull and one packager "+when, func() bool {
		pulls, packagers := 0, map[string]bool{}
		for _, e := range edges {
			_, list, _ := g.Hosts["viewers"].Get("http://" + e.Addr + ":8080/live/clock/weir_plain.m3u8")
			_, name, _ := strings.Cut(string(list), "\nweir_")
			id, _, _ := strings.Cut(name, "_")
			packagers[id] = true
			for _, f := range e.Status().Splitter.Feeds {
				if f.State == "up" && !strings.HasPrefix(f.Origin, "edge ") {
					pulls++
				}
			}
		}
		return pulls == 1 && len(packagers) == 1 && !packagers[""] && g.origin.Counts().Playing == 1
	})
}
