package main

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// TestOriginsComeAndGo: origins that agents tell of appear, drain, die and return, and
// edges that know of none but these follow.
func TestOriginsComeAndGo(t *testing.T) {
	t.Parallel() // it mostly waits
	l := newLAN(t, "origin1", "origin2", "edge1", "edge2", "viewers")
	o1, o2, viewers := l.hosts["origin1"], l.hosts["origin2"], l.hosts["viewers"]
	edges := []*host{l.hosts["edge1"], l.hosts["edge2"]}
	for _, e := range edges {
		e.edge(edges[0], "-origin.handover", "1s")
	}
	for _, e := range edges {
		e.sees("edge1:alive edge2:alive")
	}
	// know waits until all edges see that. With -strict it fails if it takes longer than it may.
	know := func(what, want string, within time.Duration, since time.Time) {
		t.Helper()
		for _, e := range edges {
			proxytest.WaitFor(t, e.name+" knows that "+what, func() bool { return e.origins() == want })
		}
		took := time.Since(since)
		t.Logf("%s: known after %v", what, took.Round(10*time.Millisecond))
		if *strict && took > within {
			t.Errorf("%s: known after %v, want %v", what, took, within)
		}
	}
	up := func(h *host) string { return h.addr + ":554 up ready" }
	both := up(o1) + ", " + up(o2)
	server := func(h *host) *proxytest.Process {
		p := h.start("origin", "-addr", h.addr+":554")
		viewers.awaits(h.addr + ":554")
		return p
	}
	server(o1)
	second := server(o2)
	a1 := o1.agent(edges[0])
	began := time.Now()
	know("the first is there", up(o1), 2*time.Second, began)
	o2.agent(edges[0])
	began = time.Now()
	know("the second is there", both, 2*time.Second, began)

	var all []*watcher
	for _, e := range edges {
		all = append(all, viewers.watch("rtsp://"+e.addr+":8554/live/clock", 5)...)
	}

	order := func(flag string) {
		t.Helper()
		if out, err := exec.Command("ip", "netns", "exec", o1.space, weir(t), "agent", flag).CombinedOutput(); err != nil {
			t.Fatalf("agent %s: %s", flag, out)
		}
	}
	began = time.Now()
	order("-drain")
	know("the first drains", o1.addr+":554 up draining, "+up(o2), 2*time.Second, began)
	proxytest.WaitFor(t, "the pull has moved to the second", func() bool {
		return pulledFrom(edges) == o2.addr+":554"
	})
	began = time.Now()
	order("-ready")
	know("the first is back in rotation", both, 2*time.Second, began)

	// The one that has the pull is killed, and the data path says so before anybody.
	for _, w := range all {
		w.forget()
	}
	second.Kill()
	proxytest.WaitFor(t, "the pull has moved", func() bool { return pulledFrom(edges) == o1.addr+":554" })
	goOn(t, "from the first", all)
	gap := content(t, all)
	t.Logf("killed: longest gap of %d viewers %v", len(all), gap)
	if *strict && gap > 500*time.Millisecond+time.Second {
		t.Errorf("a gap of %v", gap)
	}
	proxytest.WaitFor(t, "its death is known", func() bool {
		return !strings.Contains(edges[0].origins(), up(o2)) && !strings.Contains(edges[1].origins(), up(o2))
	})
	server(o2)
	began = time.Now()
	know("it is back", both, 5*time.Second, began)

	a1.Signal(syscall.SIGTERM)
	proxytest.Must(t, a1.Wait())
	began = time.Now()
	know("the first has gone with its agent", o1.addr+":554 up draining, "+up(o2), 2*time.Second, began)
	goOn(t, "in the end", all)
	content(t, all)
}

// pulledFrom is where the edges' only pull comes from.
func pulledFrom(edges []*host) string {
	var from []string
	for _, e := range edges {
		for _, f := range e.view().Splitter.Feeds {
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
