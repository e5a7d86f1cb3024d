//go:build e2e

package cluster

import (
	"bytes"
	"slices"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// The edge that pulls a stream loses its route to the origin. Its viewers play on through the other edge, and the pull
// stays there after the repair.
func TestEdgeWithoutOriginsGivesUpItsPull(t *testing.T) {
	t.Parallel() // mostly idle
	l := harness.NewLAN(t, "origin", "edge1", "edge2", "viewers")
	origin, viewers := l.Hosts["origin"], l.Hosts["viewers"]
	edges := []*harness.Host{l.Hosts["edge1"], l.Hosts["edge2"]}
	origin.Start("origin", "-addr", origin.Addr+":554")
	viewers.WaitForListeners(origin.Addr + ":554")
	for _, e := range edges {
		e.StartEdge(edges[0], "-origin", "rtsp://"+origin.Addr)
	}
	var all []*harness.Viewer
	for _, e := range edges {
		e.WaitForNodes("edge1:alive edge2:alive")
	}
	for _, e := range edges {
		all = append(all, viewers.Watch("rtsp://"+e.Addr+":8554/live/clock", 1)...)
	}
	pulls := func(e *harness.Host) bool { return pullOrigin([]*harness.Host{e}) == origin.Addr+":554" }
	proxytest.WaitFor(t, "one pull", func() bool { return pullOrigin(edges) == origin.Addr+":554" })
	i := slices.IndexFunc(edges, pulls)
	lost, healthy := edges[i], edges[1-i]
	isCutOff := func(e *harness.Host) bool {
		_, alerts, err := e.Get("http://127.0.0.1:9090/api/v1/alerts")
		proxytest.Must(t, err)
		return bytes.Contains(alerts, []byte("edge_cut_off"))
	}
	isRelayed := func() bool {
		feeds := lost.Status().Splitter.Feeds
		return pulls(healthy) && len(feeds) == 1 && feeds[0].State == "up" && feeds[0].Origin == "edge "+healthy.Name
	}

	l.Batch(origin.Namespace, "route add blackhole "+lost.Addr+"\n")
	proxytest.WaitFor(t, "the alert", func() bool { return isCutOff(lost) })
	proxytest.WaitFor(t, "the pull to move", isRelayed)
	harness.WaitForVideo(t, "through the healthy edge", all)

	l.Batch(origin.Namespace, "route del blackhole "+lost.Addr+"\n")
	proxytest.WaitFor(t, "the end of the alert", func() bool { return !isCutOff(lost) })
	harness.WaitForVideo(t, "after the repair", all)
	if !isRelayed() || isCutOff(healthy) {
		t.Errorf("the pull is at %s, or the healthy edge counts as cut off", pullOrigin(edges))
	}
	t.Logf("longest gap: %v", harness.LongestGap(t, all))
}
