//go:build e2e

package cluster

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Edges that know origins only through agents follow them as they join, drain, crash and return.
func TestAgentsAnnounceOrigins(t *testing.T) {
	t.Parallel() // mostly idle
	l := harness.NewLAN(t, "origin1", "origin2", "edge1", "edge2", "viewers")
	o1, o2, viewers := l.Hosts["origin1"], l.Hosts["origin2"], l.Hosts["viewers"]
	edges := []*harness.Host{l.Hosts["edge1"], l.Hosts["edge2"]}
	for _, e := range edges {
		e.StartEdge(edges[0], "-origin.handover", "1s")
	}
	for _, e := range edges {
		e.WaitForNodes("edge1:alive edge2:alive")
	}
	// waitForState waits until every edge reports these origins. With -strict, exceeding within fails the test.
	waitForState := func(what, want string, within time.Duration, since time.Time) {
		t.Helper()
		for _, e := range edges {
			proxytest.WaitFor(t, e.Name+" knows that "+what, func() bool { return e.OriginStates() == want })
		}
		took := time.Since(since)
		t.Logf("%s: known after %v", what, took.Round(10*time.Millisecond))
		if *harness.Strict && took > within {
			t.Errorf("%s: known after %v, want %v", what, took, within)
		}
	}
	up := func(h *harness.Host) string { return h.Addr + ":554 up ready" }
	both := up(o1) + ", " + up(o2)
	server := func(h *harness.Host) *proxytest.Process {
		p := h.Start("origin", "-addr", h.Addr+":554")
		viewers.WaitForListeners(h.Addr + ":554")
		return p
	}
	server(o1)
	second := server(o2)
	a1 := o1.StartAgent(edges[0])
	start := time.Now()
	waitForState("the first origin is up", up(o1), 2*time.Second, start)
	o2.StartAgent(edges[0])
	start = time.Now()
	waitForState("the second origin is up", both, 2*time.Second, start)

	var all []*harness.Viewer
	for _, e := range edges {
		all = append(all, viewers.Watch("rtsp://"+e.Addr+":8554/live/clock", 5)...)
	}

	runAgent := func(flag string) {
		t.Helper()
		if out, err := exec.Command("ip", "netns", "exec", o1.Namespace, harness.Binary(t), "agent",
			flag).CombinedOutput(); err != nil {
			t.Fatalf("agent %s: %s", flag, out)
		}
	}
	start = time.Now()
	runAgent("-drain")
	waitForState("the first drains", o1.Addr+":554 up draining, "+up(o2), 2*time.Second, start)
	proxytest.WaitFor(t, "the pull to move to the second origin", func() bool {
		return pullOrigin(edges) == o2.Addr+":554"
	})
	start = time.Now()
	runAgent("-ready")
	waitForState("the first is back in rotation", both, 2*time.Second, start)

	// Kill the origin that serves the pull. The broken connection reveals that before gossip does.
	for _, w := range all {
		w.ResetGaps()
	}
	second.Kill()
	proxytest.WaitFor(t, "the pull to move", func() bool { return pullOrigin(edges) == o1.Addr+":554" })
	harness.WaitForVideo(t, "from the first", all)
	gap := harness.LongestGap(t, all)
	t.Logf("killed: longest gap of %d viewers %v", len(all), gap)
	if *harness.Strict && gap > 500*time.Millisecond+time.Second {
		t.Errorf("a gap of %v", gap)
	}
	proxytest.WaitFor(t, "its death is known", func() bool {
		return !strings.Contains(edges[0].OriginStates(), up(o2)) && !strings.Contains(edges[1].OriginStates(), up(o2))
	})
	server(o2)
	start = time.Now()
	waitForState("the second origin is back", both, 5*time.Second, start)

	a1.Signal(syscall.SIGTERM)
	proxytest.Must(t, a1.Wait())
	start = time.Now()
	waitForState("the first origin's agent has left", o1.Addr+":554 up draining, "+up(o2), 2*time.Second, start)
	harness.WaitForVideo(t, "at the end", all)
	harness.LongestGap(t, all)
}

// pullOrigin returns the origin of the cluster's only pull.
func pullOrigin(edges []*harness.Host) string {
	var from []string
	for _, e := range edges {
		for _, f := range e.Status().Splitter.Feeds {
			if f.State == "up" && !strings.HasPrefix(f.Origin, "edge ") {
				from = append(from, f.Origin)
			}
		}
	}
	if len(from) != 1 {
		return fmt.Sprint(from)
	}
	return from[0]
}
