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

// TestOriginsComeAndGo: origins that agents tell of appear, drain, die and return, and
// edges that know of none but these follow.
func TestOriginsComeAndGo(t *testing.T) {
	t.Parallel() // it mostly waits
	l := harness.NewLAN(t, "origin1", "origin2", "edge1", "edge2", "viewers")
	o1, o2, viewers := l.Hosts["origin1"], l.Hosts["origin2"], l.Hosts["viewers"]
	edges := []*harness.Host{l.Hosts["edge1"], l.Hosts["edge2"]}
	for _, e := range edges {
		e.Edge(edges[0], "-origin.handover", "1s")
	}
	for _, e := range edges {
		e.Sees("edge1:alive edge2:alive")
	}
	// know waits until all edges see that. With -strict it fails if it takes longer than it may.
	know := func(what, want string, within time.Duration, since time.Time) {
		t.Helper()
		for _, e := range edges {
			proxytest.WaitFor(t, e.Name+" knows that "+what, func() bool { return e.Origins() == want })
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
		viewers.Awaits(h.Addr + ":554")
		return p
	}
	server(o1)
	second := server(o2)
	a1 := o1.Agent(edges[0])
	began := time.Now()
	know("the first is there", up(o1), 2*time.Second, began)
	o2.Agent(edges[0])
	began = time.Now()
	know("the second is there", both, 2*time.Second, began)

	var all []*harness.Watcher
	for _, e := range edges {
		all = append(all, viewers.Watch("rtsp://"+e.Addr+":8554/live/clock", 5)...)
	}

	order := func(flag string) {
		t.Helper()
		if out, err := exec.Command("ip", "netns", "exec", o1.Space, harness.Weir(t), "agent", flag).CombinedOutput(); err != nil {
			t.Fatalf("agent %s: %s", flag, out)
		}
	}
	began = time.Now()
	order("-drain")
	know("the first drains", o1.Addr+":554 up draining, "+up(o2), 2*time.Second, began)
	proxytest.WaitFor(t, "the pull has moved to the second", func() bool {
		return pulledFrom(edges) == o2.Addr+":554"
	})
	began = time.Now()
	order("-ready")
	know("the first is back in rotation", both, 2*time.Second, began)

	// The one that has the pull is killed, and the data path says so before anybody.
	for _, w := range all {
		w.Forget()
	}
	second.Kill()
	proxytest.WaitFor(t, "the pull has moved", func() bool { return pulledFrom(edges) == o1.Addr+":554" })
	harness.GoOn(t, "from the first", all)
	gap := harness.Content(t, all)
	t.Logf("killed: longest gap of %d viewers %v", len(all), gap)
	if *harness.Strict && gap > 500*time.Millisecond+time.Second {
		t.Errorf("a gap of %v", gap)
	}
	proxytest.WaitFor(t, "its death is known", func() bool {
		return !strings.Contains(edges[0].Origins(), up(o2)) && !strings.Contains(edges[1].Origins(), up(o2))
	})
	server(o2)
	began = time.Now()
	know("it is back", both, 5*time.Second, began)

	a1.Signal(syscall.SIGTERM)
	proxytest.Must(t, a1.Wait())
	began = time.Now()
	know("the first has gone with its agent", o1.Addr+":554 up draining, "+up(o2), 2*time.Second, began)
	harness.GoOn(t, "in the end", all)
	harness.Content(t, all)
}

// pulledFrom is where the edges' only pull comes from.
func pulledFrom(edges []*harness.Host) string {
	var from []string
	for _, e := range edges {
		for _, f := range e.View().Splitter.Feeds {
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
