package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestOwnerHangs: the edge that pulls for all stops without a word, as a machine does that is out of
// memory. The viewers of the others go on, with -strict after a second and a group of pictures.
func TestOwnerHangs(t *testing.T) {
	t.Parallel() // it mostly waits
	g := newEdges(t, 3)
	var all []*watcher
	for _, e := range g.edges {
		all = append(all, g.hosts["viewers"].watch("rtsp://"+e.addr+":8554/live/clock", 3)...)
	}
	hung, _ := owner(t, g.edges, false)
	left := slices.DeleteFunc(all, func(w *watcher) bool { return strings.Contains(w.url, hung.addr+":") })
	for _, w := range left {
		w.forget()
	}
	g.running[slices.Index(g.edges, hung)].Freeze()
	goOn(t, "while "+hung.name+" hangs", left)
	gap := content(t, left)
	t.Logf("longest gap of %d viewers: %v", len(left), gap)
	if *strict && gap > time.Second+gopTime {
		t.Errorf("a gap of %v", gap)
	}
}
