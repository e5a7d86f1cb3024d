package admission

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/admission/internal/shed"
	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestOverloadRefusesNewViewers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.shed-memory=50")
		g.shedder.Measure = func(time.Time) shed.Utilization { return shed.Utilization{Memory: 60} }
		go g.shedder.Run(t.Context())
		synctest.Wait()
		r := wantReason(t, "a new viewer", g.checkNewViewer(&viewerIdentity{client: addr4(7)}), proxy.Overloaded)
		if !strings.Contains(r.Error(), "memory at 60 %") {
			t.Errorf("refused with %q", r)
		}
		if r.RetryAfter < 5*time.Second || r.RetryAfter > 10*time.Second {
			t.Errorf("retry after %v", r.RetryAfter)
		}
	})
}

// runWithCPU runs the gate's shedder, in a process that uses the given fraction of its one CPU.
func runWithCPU(t *testing.T, g *Gate, usage float64) {
	began := time.Now()
	g.shedder.MeasureCPU = func(now time.Time) shed.CPUSample {
		return shed.CPUSample{Used: time.Duration(usage * float64(now.Sub(began))), Allowed: 1}
	}
	go g.shedder.Run(t.Context())
	advance(7 * time.Second)
}

func TestNewcomersWaitForCPU(t *testing.T) {
	f := func(fails, wantsWait bool) {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(t)
			runWithCPU(t, g, 0.5)
			began := time.Now()
			for n := range 200 {
				ticket, err := g.admit(proxytest.NewViewer("http", livePlaylist, n))
				proxytest.Must(t, err)
				if fails { // the stream has not started
					ticket.Failed()
				}
				ticket.Close()
			}
			if waited := time.Since(began); (waited > 0) != wantsWait {
				t.Errorf("requests fail: %v; waited %v", fails, waited)
			}
		})
	}
	f(false, true)
	f(true, false)
}

// Each FLV response of one address is paced, and its HLS requests are not.
func TestContinuousResponsesOfOneAddressArePaced(t *testing.T) {
	for kind, want := range map[proxy.RouteKind]int{proxy.RouteContinuous: 50, proxy.RouteSegmented: 1} {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(t)
			runWithCPU(t, g, 0.9)
			began := time.Now()
			var tickets []proxy.Ticket
			for range 50 {
				v := proxytest.NewViewer("http", "/live/a.flv", 1)
				v.Route = proxy.Route{Kind: kind, Stream: "/live/a", Exists: true}
				ticket, err := g.Admit(t.Context(), v)
				proxytest.Must(t, err)
				tickets = append(tickets, ticket)
			}
			waited := time.Since(began)
			if a := g.slots.audience(); a.Viewers != want || (waited > 0) != (want > 1) {
				t.Errorf("route %d: %+v after %v", kind, a, waited)
			}
			tickets[0].Close()
			g.slots.kick(formatID(g.slots.lastID), time.Now())
			for _, ticket := range tickets[1:] {
				ticket.Close()
			}
			if a := g.slots.audience(); a != (shed.Audience{}) {
				t.Errorf("route %d: %+v are left", kind, a)
			}
		})
	}
}

// The status reports a refusal at the connection limit, but not a client that has given up.
func TestRefusalsForLoadAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.connections=1")
		runWithCPU(t, g, 0.5)
		for g.shedder.Viewers.TryTake() {
		}
		left, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := g.Admit(left, proxytest.NewViewer("http", livePlaylist, 1))
		if err == nil || g.shedder.Status().Shedding {
			t.Errorf("a client that has left: %v, %+v", err, g.shedder.Status())
		}
		g.Accept(addr4(1))
		g.Accept(addr4(2))
		if s := g.shedder.Status(); !s.Shedding || !strings.Contains(s.Why, "connection limit") {
			t.Errorf("after a refusal: %+v", s)
		}
	})
}

func TestPrebufferIsCounted(t *testing.T) {
	for pause, want := range map[time.Duration]time.Duration{0: 10 * time.Second, 4 * time.Second: 0} {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(t)
			g.streams.Add("/live/v.m3u8", []byte("#EXTM3U\n#EXT-X-TARGETDURATION:4\n"+
				"#EXTINF:4,\n1.ts\n#EXTINF:4,\n2.ts\n#EXTINF:4,\n3.ts\n#EXTINF:4,\n4.ts\n"))
			g.streams.Add("/live/en.m3u8", []byte("#EXTM3U\n#EXT-X-TARGETDURATION:600\n#EXTINF:600,\nen.vtt\n"))
			for _, name := range []string{"v.m3u8", "en.vtt", "1.ts", "2.ts", "3.ts", "4.ts"} {
				ticket, err := g.admit(proxytest.NewViewer("http", "/live/"+name, 1))
				proxytest.Must(t, err)
				ticket.Close()
				advance(pause)
			}
			if got := g.slots.audience().Prebuffered; got != want {
				t.Errorf("requests %v apart are %v ahead, want %v", pause, got, want)
			}
		})
	}
}

func publisherOf(path string, n int) *proxy.Viewer {
	v := proxytest.NewViewer("rtmp", path, n)
	v.Publish = true
	return v
}

func TestPlayingViewersComeFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t)
		viewer, encoder := proxytest.NewViewer("http", livePlaylist, 1), publisherOf("/show", 2)
		for _, v := range []*proxy.Viewer{viewer, encoder} {
			ticket, err := g.admit(v)
			proxytest.Must(t, err)
			ticket.Close()
		}
		checker, stranger := netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("203.0.113.2")
		g.NoteHealthCheck(checker)
		runWithCPU(t, g, 1)
		for range 2000 {
			go g.AwaitHandshake(t.Context(), stranger) //nolint:errcheck // the last one is checked
		}
		synctest.Wait()
		began := time.Now()
		for _, a := range []netip.Addr{viewer.Addr.Addr(), encoder.Addr.Addr(), checker} {
			proxytest.Must(t, g.AwaitHandshake(t.Context(), a))
		}
		if _, err := g.admit(viewer); err != nil || time.Since(began) > 0 {
			t.Errorf("a playing viewer: %v after %v", err, time.Since(began))
		}
		wantReason(t, "a stranger's handshake", g.AwaitHandshake(t.Context(), stranger), proxy.Overloaded)
		_, err := g.admit(proxytest.NewViewer("http", livePlaylist, 3))
		wantReason(t, "a new viewer", err, proxy.Overloaded)
	})
}

func TestEncoderOfWatchedStreamIsAdmitted(t *testing.T) {
	for flag, reason := range map[string]proxy.Reason{
		"max-viewers=1": proxy.Full, "rate=0.01": proxy.TooFast, "shed-cpu=10": proxy.Overloaded,
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(t, "-admission."+flag)
			_, err := g.admit(proxytest.NewViewer("rtsp", "/show", 1))
			proxytest.Must(t, err)
			runWithCPU(t, g, 0.5)
			_, err = g.admit(publisherOf("/other", 2))
			wantReason(t, flag+": the encoder of another stream", err, reason)
			_, err = g.admit(publisherOf("/show", 3))
			proxytest.Must(t, err)

			reconfigure(t, g, "-admission."+flag, "-admission.keys="+proxytest.File(t, "keys", keysText))
			_, err = g.admit(publisherOf("/show", 4))
			wantReason(t, flag+": an encoder without credentials", err, proxy.Unauthorized)
		})
	}
}

func TestDefaultConnectionLimit(t *testing.T) {
	hasFreeMemory := false
	f := func(o Options, files int, memory, each int64, want [3]int) {
		t.Helper()
		c := newConnLimiter(o.connLimits(files, memory), nil)
		c.hasFreeMemory = func() bool { return hasFreeMemory }
		var got [3]int
		for i, hasPriority := range []bool{false, true} {
			for err := error(nil); err == nil; _, err = c.acquire(addr4(1), each, hasPriority) {
				got[1+i], _ = c.len()
				if c.shortage() == "" && !hasPriority {
					got[0] = got[1]
				}
			}
		}
		if got != want {
			t.Errorf("%d files and %d MiB: viewers, connections and those with priority are %v, want %v",
				files, memory>>20, got, want)
		}
	}
	f(Options{}, 1<<20, 128<<20, tlsConnMemory, [3]int{1183, 1480, 1628})
	f(Options{}, 1<<20, 128<<20, plainConnMemory, [3]int{3549, 4438, 4882})
	f(Options{}, 1000, 0, tlsConnMemory, [3]int{800, 800, 880})
	f(Options{Connections: 2000}, 1000, 128<<20, tlsConnMemory, [3]int{2000, 2000, 2000})
	hasFreeMemory = true
	f(Options{}, 1<<20, 128<<20, tlsConnMemory, [3]int{1479, 1849, 2034})
}

func TestRefusalsForCapacityAreCountedFromZero(t *testing.T) {
	series := make(chan prometheus.Metric, 10)
	newTestGate(t).refusals.metric.Collect(series)
	if len(series) != 3 {
		t.Errorf("%d series before the first refusal, want those of the alert NoPlacesLeft", len(series))
	}
}

func TestViewersKeepTheirPlacesInAnUpgrade(t *testing.T) {
	for usage, isFull := range map[float64]bool{1: true, 0.5: false} {
		synctest.Test(t, func(t *testing.T) {
			old, next := newTestGate(t), newTestGate(t)
			admitAll := func(g *Gate) {
				began := time.Now()
				for n := range 1000 {
					if _, err := g.admit(proxytest.NewViewer("http", livePlaylist, n)); err != nil || time.Since(began) > 0 {
						t.Fatalf("viewer %d: %v after %v", n, err, time.Since(began))
					}
				}
			}
			admitAll(old)
			checker := netip.MustParseAddr("203.0.113.1")
			old.NoteHealthCheck(checker)
			runWithCPU(t, old, usage)
			next.inherit(new(old.Handover()))
			runWithCPU(t, next, 0)
			stranger := proxytest.NewViewer("http", livePlaylist, 1001)
			if _, err := next.admit(stranger); (err != nil) != isFull {
				t.Errorf("a newcomer after a usage of %v: %v", usage, err)
			}
			admitAll(next)
			advance(handoverTTL)
			if !next.hasPriority(checker) {
				t.Error("the health check has lost its priority")
			}
			_, err := next.admit(stranger)
			proxytest.Must(t, err)
		})
	}
}
