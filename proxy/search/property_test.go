package search_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var seeds = flag.Uint64("seeds", 20, "number of random fleets in TestViewerIsServedIfAnyOriginCan")

// Origins differ in their streams, limits and ways of refusing. Streams start, move and end, origins restart, and
// viewers come and go in every mode.
func TestViewerIsServedIfAnyOriginCan(t *testing.T) {
	served := 0
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { served += newFleet(t, rand.New(rand.NewPCG(seed, 0))).run() })
		})
	}
	t.Logf("%d viewers that an origin could serve", served)
}

// A fleet is a random set of origins behind one edge.
type fleet struct {
	*edge
	rand    *rand.Rand
	all     []*server
	viewers []viewer
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func newFleet(t *testing.T, r *rand.Rand) *fleet {
	f, options := &fleet{rand: r, all: newServers(1 + r.IntN(8))}, map[*server]string{}
	for i, s := range f.all {
		s.refusal, s.missing, s.limit = pick(r, refusals...), pick(r, 404, 400, 410), pick(r, 0, 1, 2, 5, 100, 100)
		if i > 0 {
			options[s] = pick(r, "", "", "#weight=3", "#backup")
		}
		for range r.IntN(4) {
			s.setStream(f.anyStream(), true)
		}
	}
	f.edge = startEdge(t, f.all, options, "-origin.balance="+pick(r, "p2c", "leastconn", "roundrobin", "hash"))
	return f
}

func (f *fleet) anyStream() string { return fmt.Sprint("/live/", f.rand.IntN(5)) }

// run returns the number of viewers that had to be served.
func (f *fleet) run() (served int) {
	for range 60 {
		switch s, stream := pick(f.rand, f.all...), f.anyStream(); f.rand.IntN(12) {
		case 0:
			f.t.Logf("%s restarts with %s", s.name, stream)
			s.setDown(true)
			time.Sleep(pick(f.rand, 0, time.Second, 20*time.Second))
			s.setDown(false)
			s.setStream(stream, true)
		case 1:
			f.t.Logf("%s moves to %s", stream, s.name)
			for _, other := range f.all {
				other.setStream(stream, other == s)
			}
		case 2, 3:
			on := f.rand.IntN(2) == 0
			f.t.Logf("%s has %s: %v", s.name, stream, on)
			s.setStream(stream, on)
		case 4:
			for _, v := range f.viewers {
				v.leave()
			}
		default:
			served += f.addViewer(pick(f.rand, modes...), stream)
		}
		// The modes remember a refusal for a second, and running sessions take places when they fail over.
		time.Sleep(pick(f.rand, 2500*time.Millisecond, 4*time.Second, 15*time.Second))
	}
	f.wantNoEjection()
	return served
}

// addViewer returns 1 if an origin can serve the viewer.
func (f *fleet) addViewer(m mode, stream string) int {
	i := slices.IndexFunc(f.all, func(s *server) bool { return s.canServe(stream) })
	v := f.play(m, stream)
	f.viewers = append(f.viewers, v)
	f.t.Logf("%s viewer of %s: %d after %v", m, stream, v.status, v.wait)
	if i < 0 {
		return 0
	}
	if v.status != 200 {
		f.t.Fatalf("%s can serve that viewer", f.all[i].name)
	}
	return 1
}
