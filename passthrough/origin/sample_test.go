package origin

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// largeBalancer returns a balancer with a hundred origins, of which the last has a weight of 100.
func largeBalancer(t *testing.T, flags ...string) *Balancer {
	t.Helper()
	for i := range 100 {
		url := fmt.Sprintf("-origin=http://10.0.0.%d", i+1)
		if i == 99 {
			url += "#weight=100"
		}
		flags = append(flags, url)
	}
	return balancer(t, flags...)
}

func candidatesOf(t *testing.T, b *Balancer, q selectionCriteria) []*origin {
	t.Helper()
	q.protocol, q.dryRun = httpProtocol, true
	all, err := b.table.candidates(q)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Sampling a large pool preserves the distribution by weight.
func TestManyOriginsShareByWeight(t *testing.T) {
	b := largeBalancer(t)
	got := map[string]int{}
	for range 4000 {
		got[candidatesOf(t, b, selectionCriteria{path: "/"})[0].name]++
	}
	if n := got["10.0.0.100:80"]; n < 1700 || n > 2400 || len(got) != 100 {
		t.Errorf("%d of 4000 requests went to the one that has half of the weight, and all to %d origins", n, len(got))
	}
}

// Sampling gives a stream the same origins in the same order as a full scan, so that all edges agree.
func TestStreamsAmongManyOrigins(t *testing.T) {
	b := largeBalancer(t)
	for i := range 50 {
		key := fmt.Sprintf("/live/%d", i)
		var all []originCandidate
		for _, o := range b.table.all() {
			all = append(all, originCandidate{origin: o, weight: float64(o.Weight)})
		}
		rendezvous(all, key)
		for range 2 { // the second round uses the cache
			for j, o := range candidatesOf(t, b, selectionCriteria{path: key, stickyKey: key})[:minUsableSample] {
				if o != all[j].origin {
					t.Errorf("%s: choice %d is %s, want %s", key, j, o.name, all[j].name)
				}
			}
		}
	}
}

// The few healthy origins in a large, mostly dead pool are found.
func TestFewOfManyOriginsLive(t *testing.T) {
	b := largeBalancer(t)
	for _, o := range b.table.all()[2:] {
		o.health.Down = true
	}
	for _, key := range []string{"", "/live/a"} {
		all := candidatesOf(t, b, selectionCriteria{path: "/", stickyKey: key})
		if len(all) != 2 || all[0].health.Down || all[1].health.Down {
			t.Errorf("stick %q: %d candidates", key, len(all))
		}
	}
}

// The preferred origin goes first even if it is not in the sample.
func TestPreferredOfMany(t *testing.T) {
	b := largeBalancer(t)
	for _, o := range b.table.all() {
		if all := candidatesOf(t, b, selectionCriteria{path: "/", prefer: o.name}); all[0] != o {
			t.Errorf("%s is not the first", o.name)
		}
	}
}

// Slow start also applies when a large pool is sampled.
func TestSlowStartAmongMany(t *testing.T) {
	b := largeBalancer(t)
	heavy := b.table.all()[99]
	heavy.health.Recovered = time.Now()
	n := 0
	for range 1000 {
		if all := candidatesOf(t, b, selectionCriteria{path: "/"}); slices.Index(all, heavy) == 0 {
			n++
		}
	}
	if n > 250 { // out of 500
		t.Errorf("%d of 1000 requests go to the recovered origin", n)
	}
}

// The partial sort yields the same leading candidates as a full sort.
func TestBestFirst(t *testing.T) {
	for range 100 {
		cs := make([]originCandidate, 200)
		for i := range cs {
			cs[i].score = float64(rand.N(1000))
		}
		want := slices.SortedFunc(slices.Values(cs), byScore)
		bestFirst(cs)
		same := func(a, b originCandidate) bool { return a.score == b.score }
		if !slices.EqualFunc(cs[:sampleSize], want[:sampleSize], same) ||
			!slices.EqualFunc(slices.SortedFunc(slices.Values(cs), byScore), want, same) {
			t.Fatalf("%v, want %v first", cs, want[:sampleSize])
		}
	}
}
