package searchtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// A fleet is a random set of origins behind one edge. They differ in their streams, limits and ways of refusing.
// Streams start, move and end, origins restart, and viewers come and go in every mode.
type fleet struct {
	*edge
	rand    *rand.Rand
	all     []*server
	viewers []viewer
	history strings.Builder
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

func (f *fleet) run() {
	for range 60 {
		switch s, stream := pick(f.rand, f.all...), f.anyStream(); f.rand.IntN(12) {
		case 0:
			f.logf("%s restarts with %s", s.name, stream)
			s.setDown(true)
			time.Sleep(pick(f.rand, 0, time.Second, 20*time.Second))
			s.setDown(false)
			s.setStream(stream, true)
		case 1:
			f.logf("%s moves to %s", stream, s.name)
			for _, other := range f.all {
				other.setStream(stream, other == s)
			}
		case 2, 3:
			on := f.rand.IntN(2) == 0
			f.logf("%s has %s: %v", s.name, stream, on)
			s.setStream(stream, on)
		case 4:
			for _, v := range f.viewers {
				v.leave()
			}
		default:
			f.addViewer(pick(f.rand, modes...), stream)
		}
		// The modes remember a refusal for a second, and running sessions take places when they fail over.
		time.Sleep(pick(f.rand, 2500*time.Millisecond, 4*time.Second, 15*time.Second))
	}
	f.wantNoEjection()
}

// addViewer asserts that a new viewer is served if an origin can.
func (f *fleet) addViewer(m mode, stream string) {
	i := slices.IndexFunc(f.all, func(s *server) bool { return s.canServe(stream) })
	v := f.play(m, stream)
	f.viewers = append(f.viewers, v)
	f.logf("%s viewer of %s: %d after %v", m, stream, v.status, v.wait)
	if i >= 0 && v.status != 200 {
		f.t.Fatalf("%s can serve that viewer, after:\n%s", f.all[i].name, &f.history)
	}
}

func (f *fleet) logf(format string, args ...any) { fmt.Fprintf(&f.history, format+"\n", args...) }
