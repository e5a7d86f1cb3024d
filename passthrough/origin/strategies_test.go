package origin

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// spread opens n sessions for distinct paths and returns the count per origin, in configuration order.
func spread(t testing.TB, b *Balancer, n int) (counts []int) {
	t.Helper()
	for i := range n {
		all, err := b.table.candidates(selectionCriteria{path: fmt.Sprintf("/live/%d", i)})
		if err != nil {
			t.Fatal(err)
		}
		all[0].acquire()
	}
	for _, s := range status(b) {
		counts = append(counts, s.Sessions)
	}
	return counts
}

func near(got int, want float64) bool { return math.Abs(float64(got)-want) <= want/10 }

// With weights 2 and 1, 300 sessions split into 200 and 100, within 10%.
func TestWeightsAreHeld(t *testing.T) {
	for _, strategy := range []string{"p2c", "leastconn", "roundrobin", "hash"} {
		b := balancer(t, "-origin.balance", strategy, "-origin", "rtsp://10.0.0.1#weight=2", "-origin",
			"rtsp://10.0.0.2")
		if got := spread(t, b, 300); !near(got[0], 200) || !near(got[1], 100) {
			t.Errorf("%s: %d and %d sessions, want 200 and 100 within 10 %%", strategy, got[0], got[1])
		}
	}
}

// Hashing may deviate from the weights for one pair of origins, but matches them on average over many pairs.
func TestHashHoldsWeightsOnAverage(t *testing.T) {
	heavy := 0
	for i := range 100 {
		b := balancer(t, "-origin.balance", "hash", "-origin", fmt.Sprintf("rtsp://10.0.%d.1#weight=2", i), "-origin",
			fmt.Sprintf("rtsp://10.0.%d.2", i))
		heavy += spread(t, b, 300)[0]
	}
	if !near(heavy, 100*200) {
		t.Errorf("%d of 30000 sessions at the heavy ones, want 20000", heavy)
	}
}

// Concurrent dials are spread evenly, because each sees the load of the others.
func TestManyAtOnce(t *testing.T) {
	for _, strategy := range []string{"p2c", "leastconn", "roundrobin"} {
		first, _ := proxytest.Listen(t, "127.0.0.1")
		second, _ := proxytest.Listen(t, "127.0.0.1")
		synctest.Test(t, func(t *testing.T) { // the fake clock prevents fallback dials
			b := balancer(t, "-origin.balance", strategy, "-origin", "rtsp://"+first+"#weight=2", "-origin",
				"rtsp://"+second)
			b.Dial = func(_ context.Context, network, addr string) (net.Conn, error) { return net.Dial(network, addr) }
			var wg sync.WaitGroup
			for range 300 {
				wg.Go(func() {
					l, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/live"})
					if err != nil {
						t.Error(err)
						return
					}
					t.Cleanup(func() { l.Close() })
				})
			}
			wg.Wait()
			if s := status(b); !near(s[0].Sessions, 200) || !near(s[1].Sessions, 100) {
				t.Errorf("%s: %d and %d sessions, want 200 and 100", strategy, s[0].Sessions, s[1].Sessions)
			}
		})
	}
}

// Reservations spread the load even if all selections happen before the first session starts.
func TestReservationsCount(t *testing.T) {
	for _, strategy := range []string{"p2c", "leastconn"} {
		b := balancer(t, "-origin.balance", strategy, "-origin", "rtsp://a#weight=2", "-origin", "rtsp://b")
		var chosen []*origin
		for range 300 {
			all, err := b.table.candidates(selectionCriteria{path: "/"})
			if err != nil {
				t.Fatal(err)
			}
			chosen = append(chosen, all[0])
		}
		for _, o := range chosen {
			o.acquire()
		}
		if s := status(b); !near(s[0].Sessions, 200) || !near(s[1].Sessions, 100) || b.table.all()[0].reserved != 0 {
			t.Errorf("%s: %d and %d sessions, %d still promised, want 200, 100 and 0", strategy, s[0].Sessions,
				s[1].Sessions, b.table.all()[0].reserved)
		}
	}
}

// Sequential requests are spread over the origins although all of them are idle.
func TestOneByOne(t *testing.T) {
	for _, strategy := range []string{"p2c", "leastconn", "roundrobin"} {
		b := balancer(t, "-origin.balance", strategy, "-origin", "http://a#weight=2", "-origin", "http://b")
		picks := map[string]int{}
		for range 3000 {
			all, err := b.table.candidates(selectionCriteria{protocol: httpProtocol, path: "/"})
			if err != nil {
				t.Fatal(err)
			}
			all[0].acquire()()
			picks[all[0].name]++
		}
		if !near(picks["a:80"], 2000) || !near(picks["b:80"], 1000) {
			t.Errorf("%s: %v, want 2000 and 1000", strategy, picks)
		}
	}
}

func TestRoundRobinIsSmooth(t *testing.T) {
	b := balancer(t, roundRobinFlag, "-origin", "http://a#weight=2", "-origin", "http://b")
	got := ""
	for range 6 {
		all, err := b.table.candidates(selectionCriteria{protocol: httpProtocol, path: "/"})
		if err != nil {
			t.Fatal(err)
		}
		got += all[0].name[:1]
	}
	if got != "abaaba" {
		t.Errorf("turns = %s, want abaaba", got)
	}
}

func choices(loads ...int) []originCandidate {
	var cs []originCandidate
	for i, load := range loads {
		o := &origin{name: fmt.Sprintf("10.0.0.%d:554", i+1)}
		cs = append(cs, originCandidate{origin: o, weight: 1, load: load})
	}
	return cs
}

func names(cs []originCandidate) (all []string) {
	for _, c := range cs {
		all = append(all, c.name)
	}
	return all
}

func TestLeastBusyOfAll(t *testing.T) {
	cs := choices(5, 3, 9, 4)
	leastBusy(cs)
	if got := names(cs); !slices.Equal(got, []string{"10.0.0.2:554", "10.0.0.4:554", "10.0.0.1:554", "10.0.0.3:554"}) {
		t.Errorf("order = %v", got)
	}
}

// Of three origins, p2c never picks the busiest, and picks the least busy most often but not always. That keeps edges
// from all converging on one origin.
func TestPowerOfTwo(t *testing.T) {
	picks := map[string]int{}
	for range 9000 {
		cs := choices(5, 3, 9)
		powerOfTwo(cs)
		picks[cs[0].name]++
	}
	if picks["10.0.0.3:554"] != 0 || !near(picks["10.0.0.2:554"], 6000) || !near(picks["10.0.0.1:554"], 3000) {
		t.Errorf("picks = %v, want 3000, 6000 and none", picks)
	}
}

func TestHashIsStable(t *testing.T) {
	pick := func(cs []originCandidate, key string) string {
		rendezvous(cs, key)
		return cs[0].name
	}
	moved, lost := 0, 0
	for i := range 3000 {
		key := fmt.Sprintf("/live/%d", i)
		before := pick(choices(0, 0, 0), key)
		if getBody := pick(choices(0, 0, 0), key); getBody != before {
			t.Fatalf("%s goes to %s and to %s", key, before, getBody)
		}
		without := pick(choices(0, 0, 0)[:2], key)
		if before == "10.0.0.3:554" {
			lost++
		} else if without != before {
			moved++
		}
	}
	if moved != 0 || !near(lost, 1000) {
		t.Errorf("without the third of three, %d keys of the others moved and %d of its own, want 0 and 1000", moved,
			lost)
	}
	if got := hash("10.0.0.1:554", "/live/1"); math.Abs(got-0.4412) > 0.0001 {
		t.Errorf("hash = %.4f: edges of different versions would not agree", got)
	}
}

// A popular stream fills its origin up to the load bound, and then spills over to the next.
func TestHashBound(t *testing.T) {
	b := balancer(t, "-origin", "http://a", "-origin", "http://b", "-origin", "http://c")
	q := selectionCriteria{protocol: httpProtocol, path: "/", stickyKey: "/famous"}
	all, err := b.table.candidates(q)
	if err != nil {
		t.Fatal(err)
	}
	home := all[0]
	home.acquire()
	for range 7 {
		if all, err = b.table.candidates(q); err != nil || all[0] != home {
			t.Fatalf("%s before there is any load, want %s", all[0].name, home.name)
		}
		all[0].acquire()
	}
	for range 292 {
		if all, err = b.table.candidates(q); err != nil {
			t.Fatal(err)
		}
		all[0].acquire()
	}
	if got := home.sessions; got < 100 || got > 126 {
		t.Errorf("%d of 300 sessions at the stream's own origin, want at most 1.25 times its share of 100", got)
	}
}

// A sticky key is hashed under every strategy. Without one, the hash strategy uses the path.
func TestStickyKey(t *testing.T) {
	first := func(b *Balancer, q selectionCriteria) string {
		all, err := b.table.candidates(q)
		if err != nil {
			t.Fatal(err)
		}
		return all[0].name
	}
	b := balancer(t, "-origin", "rtsp://a", "-origin", "rtsp://b")
	h := balancer(t, "-origin.balance", "hash", "-origin", "rtsp://a", "-origin", "rtsp://b")
	seen := map[string]bool{}
	for i := range 20 {
		key := fmt.Sprintf("/%d", i)
		want := first(h, selectionCriteria{path: key})
		seen[want] = true
		if got := first(b, selectionCriteria{path: "/", stickyKey: key}); got != want {
			t.Errorf("stick %s = %s, want %s", key, got, want)
		}
	}
	if len(seen) != 2 {
		t.Errorf("all keys go to %v", seen)
	}
}

func TestReservationsExpire(t *testing.T) {
	b := balancer(t, "-origin", "rtsp://a#max=1")
	if _, err := b.table.candidates(selectionCriteria{path: "/"}); err != nil {
		t.Fatal(err)
	}
	_, err := b.table.candidates(selectionCriteria{path: "/"})
	wantRefusal(t, err, proxy.Full, 5*time.Second)
	b.table.all()[0].reservedAt = time.Now().Add(-2 * reservationTTL)
	if _, err := b.table.candidates(selectionCriteria{path: "/"}); err != nil {
		t.Errorf("an unused reservation did not expire: %v", err)
	}
}

// BenchmarkPick measures one selection, which runs under the balancer's lock for every request.
func BenchmarkPick(b *testing.B) {
	for _, strategy := range strategies {
		for _, n := range []int{2, 20, 1000} {
			b.Run(fmt.Sprintf("%s/origins=%d", strategy, n), func(b *testing.B) {
				args := []string{"-origin.balance", strategy}
				for i := range n {
					args = append(args, "-origin",
						"http://"+netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}).String())
				}
				bal := balancer(b, args...)
				b.ReportAllocs()
				for b.Loop() {
					q := selectionCriteria{protocol: httpProtocol, path: "/live/stream/segment1.ts"}
					all, err := bal.table.candidates(q)
					if err != nil {
						b.Fatal(err)
					}
					all[0].acquire()()
				}
			})
		}
	}
}
