//go:build e2e

package bench

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// These benchmarks give the figures of docs/design/benchmarks.md#clusters, and fail if one misses its bar.

const (
	fleetSize = 30
	// fleetSettleDelay covers the failover of all edges, and the gossip that follows.
	fleetSettleDelay = 4 * time.Second
)

func reportAtMost(b *testing.B, value, bar float64, unit string) {
	b.Helper()
	b.ReportMetric(value, unit)
	if value > bar {
		b.Errorf("%.1f %s, want at most %.1f", value, unit, bar)
	}
}

// startFleetCamera returns a camera, and the flag that makes it the source of /cam.
func startFleetCamera(b *testing.B) (camera *origintest.Origin, flag string) {
	camera = edgetest.Origin(b, origintest.Options{})
	return camera, "-source=/cam=" + camera.URL() + harness.LivePath
}

// watchAll starts a viewer of /cam at each edge.
func watchAll(b *testing.B, edges []*harness.FleetEdge) (all []*harness.Viewer) {
	for _, e := range edges {
		all = append(all, harness.Loopback(b).Watch(e.RTSP+"/cam", 1)...)
	}
	return all
}

// BenchmarkFleetProbes counts the connections at a camera in ten health intervals.
func BenchmarkFleetProbes(b *testing.B) {
	const interval = "-origin.health-interval=1s"
	reference, source := startFleetCamera(b)
	harness.StartFleet(b, 1, source, interval)
	camera, source := startFleetCamera(b)
	fleet := harness.StartFleet(b, fleetSize, source, interval)
	count := func() (ofOne, ofFleet float64) {
		proxy.Sleep(b.Context(), fleetSettleDelay)
		one, all := reference.Counts().Connections, camera.Counts().Connections
		proxy.Sleep(b.Context(), 10*time.Second)
		return float64(reference.Counts().Connections - one), float64(camera.Counts().Connections - all)
	}
	ofOne, idle := count()
	b.ReportMetric(ofOne, "probes-one-edge")
	reportAtMost(b, idle, ofOne+2, "probes-idle") // the intervals have jitter
	watchAll(b, fleet.Edges)
	_, delivering := count()
	reportAtMost(b, delivering, 0, "probes-delivering")
}

// BenchmarkFleetOwner kills or freezes the edge that owns both a stream and a directory of segments.
func BenchmarkFleetOwner(b *testing.B) {
	b.Run("killed", func(b *testing.B) { benchmarkLostOwner(b, (*proxytest.Process).Kill) })
	b.Run("frozen", func(b *testing.B) { benchmarkLostOwner(b, (*proxytest.Process).Freeze) })
}

func benchmarkLostOwner(b *testing.B, fail func(*proxytest.Process)) {
	camera, source := startFleetCamera(b)
	web := harness.StartCountingOrigin(b, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		http.ServeContent(w, r, r.URL.Path, time.Time{}, harness.NewPattern(r.URL.Path, 100<<10))
	}))
	fleet := harness.StartFleet(b, fleetSize, source, "-origin", web.URL)
	viewers := watchAll(b, fleet.Edges)
	owner := fleet.Pullers()[0]
	i, directory := slices.Index(fleet.Edges, owner), directoryOwnedBy(b, owner)
	others, viewers := slices.Delete(fleet.Edges, i, i+1), slices.Delete(viewers, i, i+1)
	fail(owner.Process)
	requests := 0
	for n := range 10 { // until gossip has found out
		segment := fmt.Sprintf("%s/%d.ts", directory, n)
		var wg sync.WaitGroup
		for _, e := range others {
			wg.Go(func() { fetchSegment(b, e, segment) })
		}
		proxy.Sleep(b.Context(), time.Second)
		wg.Wait()
		requests = max(requests, web.Total(segment))
	}
	harness.WaitForVideo(b, "without the owner", viewers)
	reportAtMost(b, float64(camera.Counts().Pulls), 2, "sessions-in-all")
	reportAtMost(b, float64(requests), 2, "requests/object")
	b.ReportMetric(harness.LongestGap(b, viewers).Seconds(), "s-pause")
}

func fetchSegment(b *testing.B, e *harness.FleetEdge, path string) {
	if code, _, err := harness.Loopback(b).Get(e.HTTP + path); code != http.StatusOK || err != nil {
		b.Errorf("%s at %s: %d, %v", path, e.Host, code, err)
	}
}

// directoryOwnedBy tries directories until an edge fills a segment without another edge.
func directoryOwnedBy(b *testing.B, e *harness.FleetEdge) string {
	for i := 0; ; i++ {
		directory := fmt.Sprint("/tv", i)
		fetchSegment(b, e, directory+"/first.ts")
		fills, err := harness.Metric(e.Host+harness.AdminPort, "weir_cluster_fills_total")
		proxytest.Must(b, err)
		if int(fills) <= i {
			return directory
		}
	}
}

// BenchmarkFleetWrite measures the CPU time of all edges for one new source, less what they use at rest.
func BenchmarkFleetWrite(b *testing.B) {
	few, many := fleetWriteCost(b, 50), fleetWriteCost(b, 5000)
	b.ReportMetric(few, "ms-beside-50")
	reportAtMost(b, many, 3*few, "ms-beside-5000")
}

func fleetWriteCost(b *testing.B, sources int) (millis float64) {
	const writes = 50
	url := "rtsp://" + proxytest.ClosedAddr(b)
	lines := []string{"source:"}
	for i := range sources {
		lines = append(lines, fmt.Sprintf("  /cam/%d: %s/%[1]d#probe=off", i, url))
	}
	config := proxytest.File(b, "weir.yaml", []byte(strings.Join(lines, "\n")))
	edges := harness.StartFleet(b, fleetSize, "-config", config).Edges
	used := func() (sum time.Duration) {
		for _, e := range edges {
			sum += cpuTime(b, e.Cmd.Process.Pid)
		}
		return sum
	}
	proxy.Sleep(b.Context(), fleetSettleDelay)
	before := used()
	proxy.Sleep(b.Context(), fleetSettleDelay)
	atRest := (used() - before).Seconds() / fleetSettleDelay.Seconds()
	before, began := used(), time.Now()
	for i := range writes {
		edges[0].Do(http.MethodPut, fmt.Sprint("/sources/new/", i), `{"url": "`+url+`", "probe": "off"}`)
	}
	seconds := (used() - before).Seconds() - atRest*time.Since(began).Seconds()
	for _, e := range edges {
		e.Kill()
	}
	return 1000 * seconds / writes
}

// BenchmarkFleetTiers has an upper cluster of three edges, and three sites of nine. It kills the edge at the camera.
func BenchmarkFleetTiers(b *testing.B) {
	camera, source := startFleetCamera(b)
	upper := harness.StartFleet(b, 3, source)
	var origins []string
	for _, e := range upper.Edges {
		origins = append(origins, "-origin", e.RTSP)
	}
	var sites []*harness.Fleet
	var viewers []*harness.Viewer
	for range 3 {
		site := harness.StartFleet(b, fleetSize/3-1, origins...)
		sites, viewers = append(sites, site), append(viewers, watchAll(b, site.Edges)...)
	}
	proxy.Sleep(b.Context(), fleetSettleDelay)
	upper.Pullers()[0].Kill()
	proxy.Sleep(b.Context(), fleetSettleDelay)
	harness.WaitForVideo(b, "without an upper edge", viewers)
	perSite := 0
	for _, site := range sites {
		perSite = max(perSite, len(site.Pullers()))
	}
	reportAtMost(b, float64(camera.Counts().Playing), 1, "sessions")
	reportAtMost(b, float64(perSite), 1, "sessions/site")
	b.ReportMetric(harness.LongestGap(b, viewers).Seconds(), "s-pause")
}

// BenchmarkFleetDistant has three edges that are 300 ms of round trip apart.
func BenchmarkFleetDistant(b *testing.B) {
	camera, source := startFleetCamera(b)
	fleet := harness.StartFleet(b, 0)
	for range 3 {
		host := proxytest.Host()
		link := delayedLink{from: host + ":17947", to: host + harness.GossipPort, delay: 150 * time.Millisecond}
		link.start(b)
		fleet.Add(host, source, "-cluster.advertise", link.from)
	}
	fleet.WaitForMembers()
	viewers := watchAll(b, fleet.Edges)
	camera.Stall(true) // silence makes the edges probe each other
	proxy.Sleep(b.Context(), 2*time.Second)
	camera.Stall(false)
	proxy.Sleep(b.Context(), fleetSettleDelay)
	harness.WaitForVideo(b, "at a distance", viewers)
	exclusions := 0
	for _, e := range fleet.Edges {
		exclusions += e.Status().Cluster.Sharing.Exclusions
	}
	reportAtMost(b, float64(camera.Counts().Pulls), 1, "sessions-in-all")
	reportAtMost(b, float64(exclusions), 0, "exclusions")
}
