//go:build e2e

package cluster

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
)

// partition is 60s for the documented figures.
var partition = flag.Duration("partition", 4*time.Second, "`duration` of the gossip partition")

// A testCluster is one origin and a cluster of edges, each in its own network namespace.
type testCluster struct {
	*harness.LAN
	t         testing.TB
	edges     []*harness.Host
	running   []*proxytest.Process
	origin    *origintest.Origin
	web       *harness.SlowFileOrigin
	wasPaused bool // an edge has bypassed a working peer, or viewers saw a gap longer than failoverGap
}

func newTestCluster(t testing.TB, n int) *testCluster {
	t.Helper()
	names := []string{"origin", "viewers"}
	for i := range n {
		names = append(names, fmt.Sprintf("edge%d", i+1))
	}
	g := &testCluster{t: t, LAN: harness.NewLAN(t, names...)}
	from := g.Hosts["origin"]
	g.origin, g.web = from.StartOrigin(), from.StartFileOrigin()
	for _, name := range names[2:] {
		h := g.Hosts[name]
		g.edges = append(g.edges, h)
		// The origin never fails here, so a slow machine must not trigger its timeouts.
		g.running = append(g.running, h.StartEdge(g.edges[0], "-origin", "rtsp://"+from.Addr, "-origin",
			"http://"+from.Addr,
			"-origin.timeout", "1m", "-splitter.timeout", "1m"))
	}
	g.waitForMembership()
	return g
}

// waitForMembership waits until every edge sees all edges alive.
func (g *testCluster) waitForMembership() {
	g.t.Helper()
	var want []string
	for _, e := range g.edges {
		want = append(want, e.Name+":alive")
	}
	for _, e := range g.edges {
		e.WaitForNodes(strings.Join(want, " "))
	}
}

// Four edges share one pull, one fill and one HLS packager, through a gossip partition and the crash of the stream's
// owner.
func TestSharedPullSurvivesPartitionAndOwnerCrash(t *testing.T) {
	t.Parallel() // mostly idle
	g := newTestCluster(t, 4)
	all := g.checkOnePullAndFill()
	packager, before := g.checkOnePackager(g.edges)
	g.checkPartition(all)
	dead := g.checkOwnerCrash(all)
	// A packager survives if a pause has moved the pull, or made a second one. It may still list the same segment.
	successor, after := g.checkOnePackager(slices.DeleteFunc(slices.Clone(g.edges),
		func(e *harness.Host) bool { return e == dead }))
	if after < before || after == before && successor != packager {
		t.Errorf("the first segment was %d of %s before the crash, and %d of %s after it", before, packager, after,
			successor)
	}
}

var segmentName = regexp.MustCompile(`\nweir_(\w+)_seg(\d+)`)

// checkOnePackager waits until all edges list the HLS segments of one packager. It returns the packager's ID, and the
// sequence number of the first segment.
func (g *testCluster) checkOnePackager(edges []*harness.Host) (id string, number int) {
	g.t.Helper()
	proxytest.WaitFor(g.t, "one packager", func() bool {
		packagers := map[string]bool{}
		for _, e := range edges {
			code, list, err := g.Hosts["viewers"].Get("http://" + e.Addr + ":8080/live/clock/weir_low.m3u8")
			m := segmentName.FindStringSubmatch(string(list))
			if err != nil || code != 200 || m == nil {
				g.t.Fatalf("%s: %d, %v\n%s", e.Name, code, err, list)
			}
			id, packagers[m[1]] = m[1], true
			number, _ = strconv.Atoi(m[2])
		}
		if len(packagers) > 1 && !g.wasPaused && !g.hasBypassedPeer() {
			g.t.Fatalf("%d edges have %d packagers", len(edges), len(packagers))
		}
		return len(packagers) == 1
	})
	return id, number
}

// hasBypassedPeer reports whether an edge has taken another for failed. Before a crash, only a pause causes that.
func (g *testCluster) hasBypassedPeer() bool {
	return slices.ContainsFunc(g.edges, func(e *harness.Host) bool {
		s := e.Status().Cluster.Sharing
		return s.Fallbacks+s.Exclusions > 0
	})
}

// checkOnePullAndFill checks that many viewers on all edges cause one pull and one fill. It returns the RTSP viewers.
func (g *testCluster) checkOnePullAndFill() (all []*harness.Viewer) {
	t, viewers := g.t, g.Hosts["viewers"]
	t.Helper()
	var mu sync.Mutex
	var opening, requesting sync.WaitGroup
	for _, e := range g.edges {
		opening.Go(func() {
			some := viewers.Watch("rtsp://"+e.Addr+":8554/live/clock", 10)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, some...)
		})
	}
	opening.Wait()
	if n := g.origin.Counts().Pulls; len(all) != 40 || n != 1 && !g.hasBypassedPeer() {
		t.Errorf("%d viewers of one path are %d pulls", len(all), n)
	}
	for i := range 40 {
		e := g.edges[i%len(g.edges)]
		requesting.Go(func() {
			for range 10 {
				code, body, err := viewers.Get("http://" + e.Addr + ":8080/movie.ts")
				if err != nil || code != 200 || string(body) != g.web.Body {
					t.Errorf("%d, %d bytes, %v", code, len(body), err)
				}
			}
		})
	}
	requesting.Wait()
	if n := g.web.Requests.Load(); n != 1 && !g.hasBypassedPeer() {
		t.Errorf("400 requests are %d fills", n)
	}
	harness.LongestGap(t, all)
	return all
}

// checkPartition splits gossip into two halves for a while. The media network stays connected.
func (g *testCluster) checkPartition(all []*harness.Viewer) {
	t := g.t
	t.Helper()
	for _, w := range all {
		w.ResetGaps()
	}
	for _, e := range g.edges[2:] {
		e.MoveGossipTo("apart")
	}
	start := time.Now()
	if *partition >= 30*time.Second {
		g.edges[0].WaitForNodes("edge1:alive edge2:alive edge3:left edge4:left")
		g.edges[3].WaitForNodes("edge1:left edge2:left edge3:alive edge4:alive")
		t.Logf("apart after %v", time.Since(start).Round(time.Second))
	}
	<-time.After(time.Until(start.Add(*partition)))
	harness.WaitForVideo(t, "while gossip is parted", all)
	for _, e := range g.edges[2:] {
		e.MoveGossipTo("gossip")
	}
	start = time.Now()
	g.waitForMembership()
	g.waitForSpares()
	took := time.Since(start)
	t.Logf("together again after %v", took.Round(100*time.Millisecond))
	if *harness.Strict && took > 30*time.Second {
		t.Errorf("the partition healed only after %v", took)
	}
	gap := harness.LongestGap(t, all)
	if *harness.Strict && gap > harness.MaxFrameGap {
		t.Errorf("viewers saw a gap of %v", gap)
	}
	g.wasPaused = gap > failoverGap || g.hasBypassedPeer()
}

// waitForSpares waits until all edges name the same two spares, which decide where the pull goes after a crash. They
// begin during the partition, so each side has its own at first. The requests keep them from ending.
func (g *testCluster) waitForSpares() {
	g.t.Helper()
	proxytest.WaitFor(g.t, "all edges name the same two spares", func() bool {
		var lists [][]string
		for _, e := range g.edges {
			_, _, err := g.Hosts["viewers"].Get("http://" + e.Addr + ":8080/live/clock/weir_low.m3u8")
			proxytest.Must(g.t, err)
			lists = append(lists, e.Status().Splitter.Feeds[0].Spares)
		}
		lists = slices.CompactFunc(lists, slices.Equal)
		return len(lists) == 1 && len(lists[0]) == 2
	})
}

// failoverGap is the gap after which edges legitimately look for another source, so that one shared pull may become
// several.
const failoverGap = 900 * time.Millisecond

// findOwner returns the edge that pulls from the origin, and the other edges. More than one such edge fails the test
// unless several is set.
func findOwner(t testing.TB, edges []*harness.Host, several bool) (has *harness.Host, others []*harness.Host) {
	t.Helper()
	proxytest.WaitFor(t, "an edge to pull from the origin", func() bool {
		for _, e := range edges {
			for _, f := range e.Status().Splitter.Feeds {
				if f.State == "up" && !strings.HasPrefix(f.Origin, "edge ") {
					if has != nil && !several {
						t.Errorf("both %s and %s pull from the origin", has.Name, e.Name)
					}
					has = e
				}
			}
		}
		return has != nil
	})
	return has, slices.DeleteFunc(slices.Clone(edges), func(e *harness.Host) bool { return e == has })
}

// checkOwnerCrash kills the edge that pulls from the origin. Viewers on the other edges must continue, and one of those
// edges must take over the pull.
func (g *testCluster) checkOwnerCrash(all []*harness.Viewer) (dying *harness.Host) {
	t := g.t
	t.Helper()
	before := g.origin.Counts().Pulls
	dying, others := findOwner(t, g.edges, g.wasPaused)
	left := slices.DeleteFunc(all, func(w *harness.Viewer) bool { return strings.Contains(w.URL, dying.Addr+":") })
	for _, w := range left {
		w.ResetGaps()
	}
	g.running[slices.Index(g.edges, dying)].Kill()
	harness.WaitForVideo(t, "without "+dying.Name, left)
	proxytest.WaitFor(t, "all others are up again", func() bool {
		return !slices.ContainsFunc(others, func(e *harness.Host) bool {
			feeds := e.Status().Splitter.Feeds
			return len(feeds) != 1 || feeds[0].State != "up" || feeds[0].Origin == "edge "+dying.Name
		})
	})
	const bar = 500*time.Millisecond + time.Second // failover plus one GOP of 1 s
	gap := harness.LongestGap(t, left)
	several := g.wasPaused || gap > bar+failoverGap || slices.ContainsFunc(others, func(e *harness.Host) bool {
		return e.Status().Cluster.Sharing.Exclusions > 1 // more than the dead edge
	})
	findOwner(t, others, several)
	if n := g.origin.Counts().Pulls - before; n != 1 && !several {
		t.Errorf("the origin was pulled from %d times after that, want once", n)
	}
	t.Logf("longest gap of %d viewers: %v", len(left), gap)
	if *harness.Strict && gap > bar {
		t.Errorf("a gap of %v, want at most %v", gap, bar)
	}
	g.wasPaused = several
	return dying
}

// The edge that pulls for the cluster freezes, like a machine out of memory. Viewers on the other edges continue, with
// -strict within one second plus one GOP.
func TestSharedPullSurvivesFrozenOwner(t *testing.T) {
	t.Parallel() // mostly idle
	g := newTestCluster(t, 3)
	var all []*harness.Viewer
	for _, e := range g.edges {
		all = append(all, g.Hosts["viewers"].Watch("rtsp://"+e.Addr+":8554/live/clock", 3)...)
	}
	hung, _ := findOwner(t, g.edges, g.hasBypassedPeer())
	left := slices.DeleteFunc(all, func(w *harness.Viewer) bool { return strings.Contains(w.URL, hung.Addr+":") })
	for _, w := range left {
		w.ResetGaps()
	}
	g.running[slices.Index(g.edges, hung)].Freeze()
	harness.WaitForVideo(t, "while "+hung.Name+" hangs", left)
	gap := harness.LongestGap(t, left)
	t.Logf("longest gap of %d viewers: %v", len(left), gap)
	if *harness.Strict && gap > time.Second+harness.GOPDuration {
		t.Errorf("a gap of %v", gap)
	}
}
