package origin

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// crowd is a balancer of a hundred origins; the last one has the weight of a hundred others.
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

func candidatesOf(t *testing.T, b *Balancer, q originQuery) []*origin {
	t.Helper()
	q.http, q.dryRun = true, true
	all, err := b.candidates(q)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Requests go to many origins by weight, as they go to few.
func TestManyOriginsShareByWeight(t *testing.T) {
	b := largeBalancer(t)
	got := map[string]int{}
	for range 4000 {
		got[candidatesOf(t, b, originQuery{path: "/"})[0].name]++
	}
	if n := got["10.0.0.100:80"]; n < 1700 || n > 2400 || len(got) != 100 {
		t.Errorf("%d of 4000 requests went to the one that has half of the weight, and all to %d origins", n, len(got))
	}
}

// A stream has the same origins, in the same order, whether there are many or all are looked at:
// other edges have to agree.
func TestStreamsAmongManyOrigins(t *testing.T) {
	b := largeBalancer(t)
	for i := range 50 {
		key := fmt.Sprintf("/live/%d", i)
		var all []candidate
		for _, o := range b.all() {
			all = append(all, candidate{origin: o, weight: float64(o.weight)})
		}
		rendezvous(all, key)
		for range 2 { // the second time it is remembered
			for j, o := range candidatesOf(t, b, originQuery{path: key, stickyKey: key})[:minUsableSample] {
				if o != all[j].origin {
					t.Errorf("%s: choice %d is %s, want %s", key, j, o.name, all[j].name)
				}
			}
		}
	}
}

// Where nearly all of many are dead, the others are found.
func TestFewOfManyOriginsLive(t *testing.T) {
	b := largeBalancer(t)
	for _, o := range b.all()[2:] {
		o.health.Down = true
	}
	for _, key := range []string{"", "/live/a"} {
		all := candidatesOf(t, b, originQuery{path: "/", stickyKey: key})
		if len(all) != 2 || all[0].health.Down || all[1].health.Down {
			t.Errorf("stick %q: %d candidates", key, len(all))
		}
	}
}

// Whoever reads a file from one of many goes on there.
func TestPreferredOfMany(t *testing.T) {
	b := largeBalancer(t)
	for _, o := range b.all() {
		if all := candidatesOf(t, b, originQuery{path: "/", prefer: o.name}); all[0] != o {
			t.Errorf("%s is not the first", o.name)
		}
	}
}

// One of many that has come back gets little at first.
func TestSlowStartAmongMany(t *testing.T) {
	b := largeBalancer(t)
	heavy := b.all()[99]
	heavy.health.Recovered = time.Now()
	n := 0
	for range 1000 {
		if all := candidatesOf(t, b, originQuery{path: "/"}); slices.Index(all, heavy) == 0 {
			n++
		}
	}
	if n > 250 { // of 500
		t.Errorf("%d of 1000 requests go to the one that has just come back", n)
	}
}

// The first few of many are those that a sort of all would put first.
func TestBestFirst(t *testing.T) {
	for range 100 {
		cs := make([]candidate, 200)
		for i := range cs {
			cs[i].score = float64(rand.N(1000))
		}
		want := slices.SortedFunc(slices.Values(cs), byScore)
		bestFirst(cs)
		same := func(a, b candidate) bool { return a.score == b.score }
		if !slices.EqualFunc(cs[:sampleSize], want[:sampleSize], same) || !slices.EqualFunc(slices.SortedFunc(slices.Values(cs), byScore), want, same) {
			t.Fatalf("%v, want %v first", cs, want[:sampleSize])
		}
	}
}
