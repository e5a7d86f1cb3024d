package searchtest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/policy/search"
)

// newPool returns n servers, of which those with the given indexes have the stream /s.
func newPool(n int, holders ...int) []*server {
	all := newServers(n)
	for _, i := range holders {
		all[i].setStream("/s", true)
	}
	return all
}

func takeRequests(servers []*server) (counts []int, sum int) {
	for _, s := range servers {
		n := s.takeRequests()
		counts, sum = append(counts, n), sum+n
	}
	return counts, sum
}

func (e *edge) wantStatus(want int, m mode, stream string, header ...string) viewer {
	e.t.Helper()
	v := e.play(m, stream, header...)
	if v.status != want {
		e.t.Fatalf("%s viewer of %s: status %d, want %d", m, stream, v.status, want)
	}
	return v
}

// With 16 origins of which one has the stream, only one viewer waits longer, and each other origin is asked only once.
// The round trips include the TCP handshakes.
func TestOneOfSixteen(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		direct := startEdge(t, newPool(1, 0), nil).wantStatus(200, m, "/s").wait
		servers := newPool(16, 11)
		e := startEdge(t, servers, nil)
		var worst time.Duration
		for range 20 {
			v := e.wantStatus(200, m, "/s")
			v.leave()
			worst = max(worst, v.wait-direct)
			time.Sleep(2 * time.Second)
		}
		if counts, _ := takeRequests(slices.Delete(slices.Clone(servers), 11, 12)); slices.Max(counts) > 1 {
			t.Errorf("the other origins got the requests %v, want at most one each", counts)
		}
		t.Logf("extra wait: %.1f round trips", float64(worst)/float64(roundTrip))
		if worst > 3*roundTrip {
			t.Errorf("the first viewer waited %v longer, want at most three round trips of %v", worst, roundTrip)
		}
	})
}

func TestCrowdCausesOneSearch(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		const crowd = 100
		servers := newPool(16, 15)
		e := startEdge(t, servers, nil)
		var wg sync.WaitGroup
		for range crowd {
			wg.Go(func() {
				if v := e.play(m, "/s"); v.status != 200 {
					t.Errorf("status %d", v.status)
				}
			})
		}
		wg.Wait()
		if _, sum := takeRequests(servers[:15]); sum > crowd+15 {
			t.Errorf("%d requests at the other origins, want at most one per viewer and one per origin", sum)
		}
	})
}

// Fifty players a second retry a channel that is off the air. They cost one search a second, which also finds the
// channel once it starts.
func TestRetriesOfAnOfflineChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, seconds = 50, 30
		servers := newPool(16)
		e := startEdge(t, servers, nil)
		var wg sync.WaitGroup
		for range perSecond * seconds {
			wg.Go(func() { e.play(proxied, "/s") })
			time.Sleep(time.Second / perSecond)
		}
		wg.Wait()
		_, sum := takeRequests(servers)
		t.Logf("%d origin requests for %d retries", sum, perSecond*seconds)
		if limit := perSecond*seconds + 15*(search.Burst+seconds); sum > limit {
			t.Errorf("%d origin requests, want at most %d", sum, limit)
		}
		servers[7].setStream("/s", true)
		time.Sleep(time.Second)
		e.wantStatus(200, proxied, "/s")
	})
}

// More streams than the budget has tokens start at once.
func TestManyStreamsAreFoundAtOnce(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		servers := newServers(4)
		e := startEdge(t, servers, nil)
		var wg sync.WaitGroup
		for i := range 10 * search.Burst {
			stream := fmt.Sprint("/s", i)
			servers[i%4].setStream(stream, true)
			wg.Go(func() {
				if v := e.play(m, stream); v.status != 200 {
					t.Errorf("%s: status %d", stream, v.status)
				}
			})
		}
		wg.Wait()
	})
}

// 1,000 requests a second for invented names cost one request each, and a bounded number of searches. Meanwhile a
// known stream plays, and is followed to another origin.
func TestFloodOfInventedNames(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		const perSecond, seconds = 1000, 2
		servers := newPool(16, 3)
		e := startEdge(t, servers, nil)
		e.wantStatus(200, m, "/s").leave()
		takeRequests(servers)
		var wg sync.WaitGroup
		for i := range perSecond * seconds {
			wg.Go(func() { e.play(m, fmt.Sprint("/invented/", i)) })
			time.Sleep(time.Second / perSecond)
			if i == perSecond/2 {
				servers[3].setStream("/s", false)
				servers[9].setStream("/s", true)
			}
		}
		e.wantStatus(200, m, "/s")
		wg.Wait()
		counts, sum := takeRequests(servers)
		t.Logf("%d requests a second at each origin, %d at most", sum/16/seconds, slices.Max(counts)/seconds)
		if limit := perSecond*seconds + 16*(search.Burst+search.Rate*seconds+3); sum > limit {
			t.Errorf("%d origin requests, want at most %d: %v", sum, limit, counts)
		}
		e.wantNoEjection()
	})
}

// Invented names in the directory of a known stream would all be routed to its origin. Each origin gets a bounded rate
// of them, however few origins there are.
func TestFloodIsBoundedAtEachOrigin(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		const perSecond, seconds = 1000, 2
		servers := newPool(3, 1)
		e := startEdge(t, servers, nil, "-origin.balance=hash")
		e.wantStatus(200, m, "/s").leave()
		takeRequests(servers)
		var wg sync.WaitGroup
		for i := range perSecond * seconds {
			wg.Go(func() {
				if m == pulled || m == relayed {
					e.play(m, fmt.Sprint("/s/", i))
				} else {
					e.request(m, "GET", fmt.Sprintf("/s/%d.m3u8", i), "")
				}
			})
			time.Sleep(time.Second / perSecond)
		}
		if m == filled || m == proxied {
			wg.Go(func() {
				if w := e.request(m, "GET", "/s/index.m3u8?t=1", ""); w.Code != 200 {
					t.Errorf("the known playlist with a new query: %d", w.Code)
				}
			})
		}
		e.wantStatus(200, m, "/s")
		wg.Wait()
		// A miss is counted when its response arrives.
		const inFlight = perSecond * 3 * roundTrip / time.Second
		limit := search.MissRate*(seconds+1) + search.Burst + search.Rate*seconds + int(inFlight)
		if counts, _ := takeRequests(servers); slices.Max(counts) > limit {
			t.Errorf("requests %v, want at most %d at each origin", counts, limit)
		}
	})
}

// Origins that all have the streams get one viewer's requests each, and evenly.
func TestEqualOriginsAreNotSearched(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		const streams = 160
		servers := newServers(4)
		e := startEdge(t, servers, nil, "-origin.balance=leastconn")
		for i := range streams {
			stream := fmt.Sprint("/s", i)
			if m == relayed {
				stream = "/s"
			}
			for _, s := range servers {
				s.setStream(stream, true)
			}
			e.wantStatus(200, m, stream)
		}
		each := map[mode]int{pulled: 3, relayed: 3, filled: 1, proxied: 1}[m]
		counts, sum := takeRequests(servers)
		if sum != each*streams || slices.Min(counts) < sum/4*2/3 {
			t.Errorf("requests %v, want about %d at each origin", counts, each*streams/4)
		}
	})
}

// An origin that has lacked a stream, as after a restart, gets viewers again once it has it.
func TestRestartedOriginGetsViewersAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newPool(3, 0, 1)
		e := startEdge(t, servers, nil, "-origin.balance=leastconn")
		for range 20 {
			e.wantStatus(200, relayed, "/s")
		}
		if counts, _ := takeRequests(servers); counts[2] != 1 || min(counts[0], counts[1]) < 27 {
			t.Errorf("requests %v, want one at the last origin, and the rest spread evenly", counts)
		}
		servers[2].setStream("/s", true)
		time.Sleep(time.Minute)
		for range 5 {
			e.wantStatus(200, relayed, "/s")
		}
		if counts, _ := takeRequests(servers); counts[2] == 0 {
			t.Errorf("requests %v, want some at the last origin", counts)
		}
	})
}

func TestFullOriginIsAvoided(t *testing.T) {
	for _, how := range refusals {
		t.Run(fmt.Sprint(how), func(t *testing.T) {
			inEachMode(t, func(t *testing.T, m mode) {
				servers := newServers(2)
				servers[0].limit, servers[0].refusal = 0, how
				e := startEdge(t, servers, nil)
				for i := range 12 {
					stream := fmt.Sprint("/s", i)
					servers[0].setStream(stream, true)
					servers[1].setStream(stream, true)
					e.wantStatus(200, m, stream)
					synctest.Wait() // a pull serves its viewer before it records the search
				}
				if n := servers[0].takeRequests(); n > 3 {
					t.Errorf("the full origin got %d requests, want those of one viewer", n)
				}
				var full []string
				for _, s := range e.Servers() {
					if s.Full {
						full = append(full, s.Name)
					}
				}
				if len(full) != 1 || full[0][:len("192.0.2.1")] != "192.0.2.1" {
					t.Errorf("full origins: %v", full)
				}
				time.Sleep(10 * time.Second)
				for _, s := range e.Servers() {
					if s.Full {
						t.Errorf("%s is still full", s.Name)
					}
				}
				e.wantNoEjection()
			})
		})
	}
}

// MediaMTX closes the connection after its refusal, so the SETUP of the second track gets no response.
func TestFullOriginThatDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newPool(2, 0)
		servers[0].limit, servers[0].refusal = 0, refusal{method: "SETUP", rtsp: 400}
		servers[0].moreTracks = "m=audio 0 RTP/AVP 8\r\na=control:trackID=1\r\n"
		e := startEdge(t, servers, nil)
		for range 5 {
			e.wantStatus(453, pulled, "/s")
			time.Sleep(2 * time.Second)
		}
		e.wantNoEjection()
	})
}

func TestBackupsAreAskedLast(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		for holder := range 3 {
			servers := newPool(3, holder, 2)
			startEdge(t, servers, map[*server]string{servers[2]: "#backup"}).wantStatus(200, m, "/s")
			if n := servers[2].takeRequests(); (n > 0) != (holder == 2) {
				t.Errorf("origin %d has the stream, and the backup got %d requests", holder, n)
			}
		}
	})
}

func TestSilentOriginDelaysNoOther(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		servers := newPool(3, 2)
		servers[1].isSlow = true
		e := startEdge(t, servers, map[*server]string{servers[0]: "#weight=1000"},
			"-origin.health-interval=0", "-origin.balance=hash")
		if v := e.wantStatus(200, m, "/s"); v.wait > 8*roundTrip {
			t.Errorf("the viewer waited %v", v.wait)
		}
	})
}

func TestMostTellingRefusal(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		full := map[mode]int{pulled: 453, relayed: 453, filled: 503, proxied: 503}[m]
		for i := range 4 {
			servers := newPool(4, i)
			e := startEdge(t, servers, nil, "-origin.balance=roundrobin")
			e.wantStatus(404, m, "/other")
			servers[i].limit = 0
			e.wantStatus(full, m, "/s")
			time.Sleep(2 * time.Second)
			servers[i].login = "Basic right"
			if v := e.wantStatus(401, m, "/s"); v.challenge != `Basic realm="`+servers[i].name+`"` {
				t.Errorf("challenge %q", v.challenge)
			}
			e.wantNoEjection()
		}
	})
}

// A stream whose only origin is down is unavailable, not gone.
func TestSoleOriginIsDown(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		servers := newPool(3, 2)
		e := startEdge(t, servers, map[*server]string{servers[2]: "#backup"})
		e.wantStatus(200, m, "/s").leave()
		time.Sleep(2 * time.Minute) // the location has expired
		servers[2].setDown(true)
		time.Sleep(time.Minute)
		e.wantStatus(503, m, "/s")
	})
}

func TestRefusalOfOneViewerAffectsNoOther(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		servers := newPool(2, 0, 1)
		servers[0].login, servers[1].login = "Basic right", "Basic right"
		e := startEdge(t, servers, nil)
		for range 5 {
			if v := e.wantStatus(401, m, "/s", "Authorization", "Basic wrong"); v.challenge == "" {
				t.Error("no challenge")
			}
			e.wantStatus(200, m, "/s", "Authorization", "Basic right")
		}
		e.wantNoEjection()
	})
}

// One player without a key must not lock out those that have one.
func TestRefusalOfOneQueryAffectsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newPool(1, 0)
		servers[0].query = "sig=good"
		e := startEdge(t, servers, nil, "-cache.ignore-query=")
		e.wantStatus(403, pulled, "/s")
		e.wantStatus(403, pulled, "/s?sig=bad")
		e.wantStatus(200, pulled, "/s?sig=good")
	})
}

func TestEndedStreamsEjectNoOrigin(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		servers := newServers(2)
		e := startEdge(t, servers, map[*server]string{servers[1]: "#backup"})
		for i := range 6 {
			servers[0].setStream(fmt.Sprint("/s", i), true)
			e.wantStatus(200, m, fmt.Sprint("/s", i))
		}
		time.Sleep(5 * time.Second)
		for i := range 6 {
			servers[0].setStream(fmt.Sprint("/s", i), false)
			time.Sleep(500 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		e.wantNoEjection()
	})
}

// listedStreams returns each stream in the status, after the name of its origin.
func (e *edge) listedStreams() string {
	var all []string
	for _, s := range e.Servers() {
		for _, stream := range s.Streams {
			all = append(all, s.Name+stream)
		}
	}
	return strings.Join(all, " ")
}

func TestStatusNamesTheOriginOfEachStream(t *testing.T) {
	inEachMode(t, func(t *testing.T, m mode) {
		e := startEdge(t, newPool(3, 1), nil)
		e.wantStatus(200, m, "/s")
		time.Sleep(2 * time.Second)
		want := "192.0.2.2:554/s"
		if m == filled || m == proxied {
			want = "192.0.2.2:80/s/index.m3u8"
		}
		if got := e.listedStreams(); got != want {
			t.Errorf("streams %v, want %s", got, want)
		}
	})
}
