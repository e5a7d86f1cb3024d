package origin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/health"
	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// rtspAt returns a discovered RTSP origin at addr.
func rtspAt(addr string) report.DiscoveredOrigin {
	return report.DiscoveredOrigin{Node: "agent " + addr, URL: "rtsp://" + addr, Weight: 1}
}

func reporting(f report.DiscoveredOrigin, sessions int, load float64) report.DiscoveredOrigin {
	f.Report = &report.Report{Sessions: sessions, Load: load, Well: 1}
	return f
}

// dialCounts dials n times, keeps the links open, and counts them by origin.
func dialCounts(t testing.TB, b *Balancer, n int) map[string]int {
	t.Helper()
	got := map[string]int{}
	for range n {
		got[dial(t, b, proxy.DialRequest{Path: "/cam"}).Origin]++
	}
	return got
}

func TestDiscoveredJoinStatic(t *testing.T) {
	static, _ := proxytest.Listen(t, "127.0.0.1")
	found, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin=rtsp://"+static)
	b.Discover([]report.DiscoveredOrigin{rtspAt(found), rtspAt(static)})
	if all := status(b); len(all) != 2 || all[0].Agent != "agent "+static || all[0].Discovered || !all[1].Discovered ||
		all[1].Word != "ready" {
		t.Fatalf("origins = %+v", all)
	}
	if got := dialCounts(t, b, 40); got[static] < 10 || got[found] < 10 {
		t.Errorf("chosen: %v", got)
	}
	b.Discover(nil)
	if all := status(b); len(all) != 1 || all[0].Agent != "" {
		t.Errorf("origins = %+v", all)
	}
	if got := dialCounts(t, b, 5); got[static] != 5 {
		t.Errorf("chosen: %v", got)
	}
}

// A lone origin needs no sticky key. Once a second one is discovered or configured, each stream stays at one of them.
func TestStreamsStickAfterSecondOriginIsAdded(t *testing.T) {
	start := func(name string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Server", name)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	first, second := start("first"), start("second")
	for way, add := range map[string]func(*Balancer){
		"discovery": func(b *Balancer) {
			b.Discover([]report.DiscoveredOrigin{{Node: "agent", URL: second, Weight: 1}})
		},
		"reload": func(b *Balancer) {
			proxytest.Must(t, b.Configure(parse(t, "-origin="+first, "-origin="+second, roundRobinFlag)))
		},
	} {
		b := balancer(t, "-origin="+first, roundRobinFlag)
		serverOf := func(stream, segment int) string {
			req, _ := http.NewRequestWithContext(t.Context(), "GET", fmt.Sprintf("/%d/seg%d.ts", stream, segment), nil)
			res, err := b.RoundTrip(req)
			proxytest.Must(t, err)
			res.Body.Close()
			return res.Header.Get("Server")
		}
		serverOf(0, 0)
		add(b)
		used := map[string]bool{}
		for stream := range 40 {
			server := serverOf(stream, 1)
			used[server] = true
			if next := serverOf(stream, 2); next != server {
				t.Errorf("%s: stream %d moves from %s to %s", way, stream, server, next)
			}
		}
		if len(used) != 2 {
			t.Errorf("%s: all streams are at %v", way, used)
		}
	}
}

// Without any -origin, discovered origins serve the paths that they announce.
func TestDiscoveredAlone(t *testing.T) {
	live, _ := proxytest.Listen(t, "127.0.0.1")
	vod, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t)
	if err := b.Usable(); err == nil {
		t.Error("usable without any origin")
	}
	onlyVOD := rtspAt(vod)
	onlyVOD.Paths = []string{"/vod/"}
	b.Discover([]report.DiscoveredOrigin{
		rtspAt(live), onlyVOD, {Node: "mad", URL: "rtsp://name:554"}, {Node: "mad", URL: "ftp://10.0.0.1"},
		{Node: "mad", URL: "::"},
	})
	if err := b.Usable(); err != nil {
		t.Error(err)
	}
	f := func(path, want string) {
		t.Helper()
		if got := dial(t, b, proxy.DialRequest{Path: path}).Origin; got != want {
			t.Errorf("%s went to %s, want %s", path, got, want)
		}
	}
	f("/cam", live)
	f("/vod/a", vod)
	b.Discover([]report.DiscoveredOrigin{rtspAt(live)})
	f("/vod/a", live)
	b.Discover(nil)
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
	wantRefusal(t, err, proxy.NoOrigin, 0)
}

// The only HTTP origin keeps serving while it drains, because requests of existing viewers look like new ones.
func TestDrainOfOnlyHTTPOrigin(t *testing.T) {
	f := func(others []report.DiscoveredOrigin, want string) {
		t.Helper()
		b := balancer(t)
		b.Discover(append(others, report.DiscoveredOrigin{
			Node: "a", URL: "http://192.0.2.1:80", Weight: 1, Draining: true,
		}))
		all, err := b.table.candidates(selectionCriteria{protocol: httpProtocol, path: "/live/index.m3u8"})
		if err != nil || all[0].name != want {
			t.Errorf("%v, %v, want %s first", all, err, want)
		}
	}
	f(nil, "192.0.2.1:80")
	f([]report.DiscoveredOrigin{{Node: "b", URL: "http://192.0.2.2:80", Weight: 1}}, "192.0.2.2:80")
}

func TestDrainIsHonored(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	for _, b := range []*Balancer{balancer(t), balancer(t, "-origin=rtsp://"+a, "-origin=rtsp://"+z)} {
		draining := rtspAt(a)
		draining.Draining = true
		b.Discover([]report.DiscoveredOrigin{draining, rtspAt(z)})
		if got := dialCounts(t, b, 20); got[z] != 20 {
			t.Errorf("chosen: %v", got)
		}
		b.Discover([]report.DiscoveredOrigin{draining})
		if len(status(b)) == 1 { // the other origin is neither configured nor reported by an agent
			_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
			wantRefusal(t, err, proxy.OriginDown, retryAfter)
			if err := b.Usable(); err == nil || !strings.Contains(err.Error(), "draining") {
				t.Errorf("Usable = %v", err)
			}
		}
		b.Discover([]report.DiscoveredOrigin{rtspAt(a), rtspAt(z)})
		if h := b.table.all()[0].health; h.Recovered.IsZero() {
			t.Error("an origin that is back in rotation gets all of its share at once")
		}
	}
}

func TestUnhealthyIsLastResort(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t)
	unwell := rtspAt(a)
	unwell.Unwell = true
	b.Discover([]report.DiscoveredOrigin{unwell, rtspAt(z)})
	if got := dialCounts(t, b, 10); got[z] != 10 {
		t.Errorf("chosen: %v", got)
	}
	b.Discover([]report.DiscoveredOrigin{unwell})
	if got := dialCounts(t, b, 1); got[a] != 1 {
		t.Errorf("chosen: %v", got)
	}
}

// Origins with an unreachable agent or a fully loaded host stay usable, but are chosen last.
func TestSilentAndBusyComeLast(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	silent := rtspAt(a)
	silent.Silent = true
	for _, last := range []report.DiscoveredOrigin{silent, reporting(rtspAt(a), 0, 0.97)} {
		b := balancer(t)
		b.Discover([]report.DiscoveredOrigin{last, reporting(rtspAt(z), 300, 0.5)})
		if got := dialCounts(t, b, 10); got[z] != 10 {
			t.Errorf("chosen: %v", got)
		}
		b.Discover([]report.DiscoveredOrigin{last})
		if got := dialCounts(t, b, 2); got[a] != 2 {
			t.Errorf("alone it is chosen: %v", got)
		}
	}
}

// An origin's load is the agent's count plus the sessions that this edge has opened since.
func TestReportedLoad(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin.balance=leastconn")
	b.Discover([]report.DiscoveredOrigin{reporting(rtspAt(a), 100, 0), reporting(rtspAt(z), 110, 0)})
	if got := dialCounts(t, b, 20); got[a] < 14 || got[a] > 16 {
		t.Errorf("100 and 110 sessions, and 20 more went to %v, want 15 to the first", got)
	}
	b.Discover([]report.DiscoveredOrigin{reporting(rtspAt(a), 300, 0), reporting(rtspAt(z), 110, 0)})
	if got := dialCounts(t, b, 10); got[z] != 10 {
		t.Errorf("chosen: %v", got)
	}
}

// An origin whose report has expired is not treated as idle.
func TestStaleReportIsUnknown(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin.balance=leastconn")
	heavy := rtspAt(z)
	heavy.Weight = 2
	b.Discover([]report.DiscoveredOrigin{rtspAt(a), reporting(heavy, 200, 0)})
	got := dialCounts(t, b, 30)
	if got[a] == 0 || got[a] > 20 {
		t.Errorf("of two, one unheard and one with 200 sessions and twice the weight, 30 more went to %v", got)
	}
}

func TestCapacity(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t)
	full := reporting(rtspAt(a), 8, 0)
	full.Capacity = 10
	b.Discover([]report.DiscoveredOrigin{full})
	if got := dialCounts(t, b, 2); got[a] != 2 {
		t.Errorf("chosen: %v", got)
	}
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
	wantRefusal(t, err, proxy.Full, retryAfter)
}

// An unchanged report does not reset the count of recently opened sessions until it is certain to be a new report.
func TestOpenedSinceTheReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w reportedOriginState
		f := reporting(rtspAt("10.0.0.1:554"), 5, 0)
		load := func(want int) {
			t.Helper()
			if n, ok := w.load(); !ok || n != want {
				t.Errorf("load %d, %v, want %d", n, ok, want)
			}
		}
		w.update(f, time.Now())
		w.opened = 3
		load(8)
		time.Sleep(time.Second)
		w.update(f, time.Now())
		load(8)
		time.Sleep(maxReportInterval)
		w.update(f, time.Now())
		load(5)
		f.Report = nil
		w.update(f, time.Now())
		if _, ok := w.load(); ok {
			t.Error("a load is set without a report")
		}
	})
}

// When a discovered origin disappears, its probes stop but its sessions continue.
func TestDiscoveredGoesAway(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin.health-interval=10ms", "-origin.timeout=50ms", "-origin.fall=1000")
	// ignore the dial timeout
	b.Dial = func(_ context.Context, network, addr string) (net.Conn, error) { return net.Dial(network, addr) }
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- b.Run(ctx) }()
	b.Discover([]report.DiscoveredOrigin{rtspAt(a)})
	proxytest.WaitFor(t, "probes", func() bool { all := status(b); return len(all) == 1 && all[0].Probes > 2 })
	l := dial(t, b, proxy.DialRequest{Path: "/cam"})
	b.Discover(nil)
	if len(status(b)) != 0 {
		t.Error("it is still there")
	}
	if _, err := l.Write([]byte("x")); err != nil {
		t.Errorf("the session was cut: %v", err)
	}
	l.Close()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Every discovered origin is probed, even if several appear in quick succession.
func TestDiscoveredAreProbed(t *testing.T) {
	b := balancer(t, "-origin.timeout=1s")
	b.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("nobody is there") }
	proxytest.Background(t, b.Run)
	var found []report.DiscoveredOrigin
	for port := range 300 {
		found = append(found, rtspAt(fmt.Sprint("127.0.0.1:", 1+port)))
		b.Discover(found)
	}
	proxytest.WaitFor(t, "a probe of each", func() bool {
		return !slices.ContainsFunc(status(b), func(o OriginStatus) bool { return o.Probes == 0 })
	})
}

// A discovered origin keeps its state when its weight or paths change.
func TestDiscoveredChanges(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t)
	b.Discover([]report.DiscoveredOrigin{rtspAt(a)})
	dialCounts(t, b, 3)
	other := rtspAt(a)
	other.Weight, other.Paths = 7, []string{"/vod"}
	b.Discover([]report.DiscoveredOrigin{other})
	if all := status(b); len(all) != 1 || all[0].Weight != 7 || all[0].Sessions != 3 || all[0].Pools[0] != "/vod" {
		t.Errorf("origins = %+v", all)
	}
}

// Discover is safe to call concurrently with dials and status requests. Run with -race.
func TestDiscoverWhileAsking(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	isHTTP := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer isHTTP.Close()
	b := balancer(t, "-origin.health-interval=20ms")
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	all.Go(func() { b.Run(ctx) }) //nolint:errcheck // always returns nil
	for range 4 {
		all.Go(func() {
			for ctx.Err() == nil {
				if l, err := b.DialRTSP(ctx, proxy.DialRequest{Path: "/cam"}); err == nil {
					l.Close()
				}
				req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "/x", nil)
				if res, err := b.RoundTrip(req); err == nil {
					res.Body.Close()
				}
				b.Status()
				b.Ready()  //nolint:errcheck // called only for the race detector
				b.Usable() //nolint:errcheck // called only for the race detector
				b.Others("/cam", "x")
			}
		})
	}
	for i := range 200 {
		found := []report.DiscoveredOrigin{reporting(rtspAt(a), i, float64(i%10)/10)}
		found[0].Weight = 1 + i%2
		found[0].Draining = i%5 == 0
		if i%3 == 0 {
			found = append(found, report.DiscoveredOrigin{Node: "web", URL: isHTTP.URL, Weight: 1})
		}
		b.Discover(found)
	}
	cancel()
	all.Wait()
}

// BenchmarkCandidates measures one selection among 20 configured or discovered origins.
func BenchmarkCandidates(b *testing.B) {
	f := func(name string, bal *Balancer) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for range b.N {
				if _, err := bal.table.candidates(selectionCriteria{path: "/cam", dryRun: true}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	var args []string
	var found []report.DiscoveredOrigin
	for i := range 20 {
		addr := "10.0.0." + string(rune('0'+i/10)) + ":55" + string(rune('0'+i%10)) + "0"
		args = append(args, "-origin=rtsp://"+addr)
		found = append(found, reporting(rtspAt(addr), i, 0.2))
	}
	f("configured", balancer(b, args...))
	bal := balancer(b)
	bal.Discover(found)
	f("discovered", bal)
}

// When its agent shuts down, a discovered origin leaves the rotation, but a configured one stays.
func TestAgentLeaves(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	gone := rtspAt(a)
	gone.Gone = true
	b := balancer(t)
	b.Discover([]report.DiscoveredOrigin{gone})
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
	wantRefusal(t, err, proxy.OriginDown, retryAfter)
	b = balancer(t, "-origin=rtsp://"+a)
	b.Discover([]report.DiscoveredOrigin{gone})
	dialCounts(t, b, 1)
}

// If two agents report the same origin, the live one takes precedence.
func TestLiveAgentWins(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t)
	gone, here := rtspAt(a), rtspAt(a)
	gone.Node, gone.Gone = "a", true
	here.Node = "b"
	b.Discover([]report.DiscoveredOrigin{gone, here})
	dialCounts(t, b, 1)
	if all := status(b); len(all) != 1 || all[0].Agent != "b" {
		t.Errorf("origins = %+v", all)
	}
}

// Others is false for a stream that comes from the only origin, directly or through an edge.
func TestOthers(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	one, two := balancer(t, "-origin=rtsp://"+a), balancer(t, "-origin=rtsp://"+a, "-origin=rtsp://"+z)
	f := func(b *Balancer, excluded string, want bool) {
		t.Helper()
		if got := b.Others("/cam", excluded); got != want {
			t.Errorf("of %d origins there is another than %s: %v", len(status(b)), excluded, got)
		}
	}
	f(one, a, false)
	f(one, "edge b", false)
	f(two, a, true)
	f(two, "edge b", true)
	for range health.MaxFailures {
		two.recorder.recordFailure(two.table.all()[1], errors.New("reset"))
	}
	if s := status(two)[1].State; s != health.Ejected {
		t.Errorf("the other one is %s", s)
	}
	f(two, a, true) // an ejected origin is better than a stalled one
	two.table.setProbing(true)
	two.recorder.recordDial(two.table.all()[1], errors.New("no route"), true)
	f(two, a, false)
	f(balancer(t, "-origin.failover=vod", "-origin=rtsp://"+a, "-origin=rtsp://"+z), a, false)
}

// Gone depends on dials, probes and agents, not on failed sessions.
func TestGone(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin=rtsp://"+a)
	f := func(what string, gone bool) {
		t.Helper()
		if b.Gone(a) != gone || b.Gone("nobody") {
			t.Errorf("%s: gone %v, a stranger %v", what, b.Gone(a), b.Gone("nobody"))
		}
	}
	f("well", false)
	b.table.setProbing(true)
	b.recorder.recordDial(b.table.all()[0], errors.New("no route"), true)
	f("down", true)
	b.recorder.recordDial(b.table.all()[0], nil, true)
	f("back", false)
	silent := rtspAt(a)
	silent.Silent = true
	b.Discover([]report.DiscoveredOrigin{silent})
	f("its agent is not heard of", true)
}

// The sessions of a draining origin are signaled to move one by one, once another origin is available.
func TestHandover(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin.handover=10s")
	b.Discover([]report.DiscoveredOrigin{rtspAt(a)})
	var links []*proxy.Link
	for range 40 {
		links = append(links, dial(t, b, proxy.DialRequest{Path: "/cam"}))
	}
	links[0].Close()
	told := func() (n int) {
		for _, l := range links {
			select {
			case <-l.Leave:
				n++
			default:
			}
		}
		return n
	}
	draining := rtspAt(a)
	draining.Draining = true
	b.Discover([]report.DiscoveredOrigin{draining})
	now := time.Now()
	b.table.handOver(now.Add(time.Minute))
	if n := told(); n != 0 {
		t.Errorf("%d were signaled to leave, and there is nowhere to go", n)
	}
	b.Discover([]report.DiscoveredOrigin{rtspAt(a), rtspAt(z)})
	b.table.handOver(now.Add(time.Minute))
	b.Discover([]report.DiscoveredOrigin{draining, rtspAt(z)})
	b.table.handOver(now)
	b.table.handOver(now.Add(5 * time.Second))
	if n := told(); n < 5 || n > 35 {
		t.Errorf("%d of 39 were signaled to leave in half of the time", n)
	}
	b.table.handOver(now.Add(11 * time.Second))
	if n := told(); n != 39 {
		t.Errorf("%d were signaled to leave, want 39", n)
	}
}

// An edge that has just started returns a retryable error rather than a 404, because agents may be about to announce
// the origin.
func TestUnknownOriginsAreExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t)
		refuses := func(path string, want proxy.Reason, retry time.Duration) {
			t.Helper()
			_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: path})
			wantRefusal(t, err, want, retry)
		}
		refuses("/cam", proxy.NoOrigin, 0)
		b.ExpectDiscovery()
		<-time.After(time.Hour) // the error stays retryable while no origin is known
		refuses("/cam", proxy.OriginDown, time.Second)
		if !b.IsAwaitingDiscovery() {
			t.Error("the edge reports ready")
		}
		if b.Ready() == nil || b.Usable() == nil {
			t.Error("no error although there is no origin")
		}
		b.opts.Optional = true
		if err := errors.Join(b.Ready(), b.Usable()); err != nil {
			t.Errorf("a node that has movies is not ready: %v", err)
		}
		if b.IsAwaitingDiscovery() {
			t.Error("viewers of movies are sent away")
		}
		b.ExpectDiscovery()
		found := rtspAt("127.0.0.1:1")
		found.Paths = []string{"/vod/"}
		b.Discover([]report.DiscoveredOrigin{found})
		refuses("/cam", proxy.OriginDown, time.Second)
		if b.IsAwaitingDiscovery() {
			t.Error("the edge reports not ready")
		}
		<-time.After(discoveryGrace)
		refuses("/cam", proxy.NoOrigin, 0)
	})
}

// A cluster that only has publishers lacks no origin, unlike one whose agents have all left.
func TestClusterWithoutOriginsHasNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t)
		b.opts.Optional = true
		b.ExpectDiscovery()
		<-time.After(discoveryGrace)
		_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/live/show"})
		wantRefusal(t, err, proxy.NoOrigin, 0)

		b.Discover([]report.DiscoveredOrigin{rtspAt("127.0.0.1:1")})
		b.Discover(nil)
		_, err = b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/live/show"})
		wantRefusal(t, err, proxy.OriginDown, time.Second)
	})
}
