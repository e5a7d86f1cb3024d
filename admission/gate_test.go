package admission

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// Of 1000 concurrent RTSP and HTTP viewers, exactly 100 get a slot, and every slot is freed afterward.
func TestViewerLimitIsExact(t *testing.T) {
	g := newTestGate(t, "-admission.max-viewers=100", "-admission.session-timeout=1s")
	for round := range 5 {
		synctest.Test(t, func(t *testing.T) {
			var in, out atomic.Int64
			var wg sync.WaitGroup
			tickets := make(chan proxy.Ticket, 1000)
			for n := range 1000 {
				protocol, path := "rtsp", fmt.Sprintf("/cam%d", n%7)
				if n%3 == 0 {
					protocol, path = "http", path+"/index.m3u8"
				}
				wg.Go(func() {
					ticket, err := g.admit(proxytest.NewViewer(protocol, path, n))
					switch {
					case err == nil:
						in.Add(1)
						tickets <- ticket
					case proxytest.ReasonOf(err) == proxy.Full:
						out.Add(1)
					default:
						t.Error(err)
					}
				})
			}
			wg.Wait()
			if in.Load() != 100 || out.Load() != 900 {
				t.Fatalf("round %d: %d in and %d refused, want 100 and 900", round, in.Load(), out.Load())
			}
			close(tickets)
			for ticket := range tickets { // close concurrently, and twice each
				wg.Go(ticket.Close)
				wg.Go(ticket.Close)
			}
			wg.Wait()
			time.Sleep(time.Second) // HTTP slots expire after the window
			g.slots.sample(time.Now())
			if s := g.slots.status(); s.Viewers != 0 || s.Clients != 0 || s.Streams != 0 || s.Needed != 0 {
				t.Fatalf("round %d: left behind: %+v", round, s)
			}
		})
	}
}

// An HLS player that fetches 1000 segments holds one slot.
func TestManyRequestsAreOneViewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.max-viewers=2", "-admission.session-timeout=30s")
		f := func(path string, n int, want proxy.Reason) {
			t.Helper()
			ticket, err := g.admit(proxytest.NewViewer("http", path, n))
			if proxytest.ReasonOf(err) != want {
				t.Fatalf("%s for %d: %v, want %q", path, n, err, want)
			}
			if err == nil {
				ticket.Close()
			}
		}
		for i := range 1000 {
			f(fmt.Sprintf("/cam/%d.ts", i), 1, "")
			time.Sleep(10 * time.Second)
		}
		f("/cam/index.m3u8", 2, "")
		f("/cam/index.m3u8", 3, proxy.Full)
		f("/other/index.m3u8", 2, proxy.Full)
		f("/cam/movie.mp4", 1, "") // counts as part of the stream in the same folder
		time.Sleep(30 * time.Second)
		f("/other/index.m3u8", 2, "")
		f("/cam/index.m3u8", 3, "")
		f("/cam/index.m3u8", 1, proxy.Full)
	})
}

// A slot does not expire while a request is open, such as a blocking playlist reload or a paused download.
func TestOpenRequestKeepsItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t, "-admission.max-viewers=1")
		ticket, err := g.admit(proxytest.NewViewer("http", "/cam/index.m3u8", 1))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		if _, err := g.admit(proxytest.NewViewer("http", "/cam/index.m3u8", 2)); proxytest.ReasonOf(err) != proxy.Full {
			t.Errorf("another one: %v, want full", err)
		}
		ticket.Close()
		time.Sleep(30 * time.Second)
		if _, err := g.admit(proxytest.NewViewer("http", "/cam/index.m3u8", 2)); err != nil {
			t.Errorf("another one, later: %v", err)
		}
	})
}

func TestLimits(t *testing.T) {
	type ask struct {
		protocol, path string
		client         int
		subject, class string
		want           proxy.Reason
	}
	f := func(flags []string, asks ...ask) {
		t.Helper()
		g := newTestGate(t, flags...)
		for i, a := range asks {
			v := proxytest.NewViewer(a.protocol, a.path, a.client)
			v.Subject, v.Class = a.subject, a.class
			if _, err := g.Admit(t.Context(), v); proxytest.ReasonOf(err) != a.want {
				t.Errorf("%v, %d: %+v: %v", flags, i, a, err)
			}
		}
	}
	f([]string{"-admission.per-client=2"},
		ask{"rtsp", "/a", 1, "", "", ""}, ask{"http", "/a/x.m3u8", 1, "", "", ""},
		ask{"http", "/a/y.ts", 1, "", "", ""},
		ask{"rtsp", "/a", 1, "", "", proxy.TooMany}, ask{"http", "/b/x.m3u8", 1, "", "", proxy.TooMany},
		ask{"rtsp", "/a", 2, "", "", ""})
	f([]string{"-admission.per-stream=2"}, // RTSP and HTTP viewers count toward the same stream
		ask{"rtsp", "/a", 1, "", "", ""}, ask{"http", "/a/x.m3u8", 2, "", "", ""},
		ask{"rtsp", "/a", 3, "", "", proxy.Full},
		ask{"rtsp", "/b", 3, "", "", ""})
	f([]string{"-admission.per-user=2"},
		ask{"rtsp", "/a", 1, "ann", "", ""}, ask{"http", "/b/x.m3u8", 2, "ann", "", ""},
		ask{"http", "/b/x.m3u8", 2, "ann", "", ""},
		ask{"http", "/b/x.m3u8", 3, "ann", "", proxy.TooMany}, ask{"rtsp", "/a", 4, "ann", "", proxy.TooMany},
		ask{"rtsp", "/a", 4, "bob", "", ""}, ask{"rtsp", "/a", 4, "", "", ""})
	f([]string{"-admission.max-viewers=10", "-admission.class=gold=100,bronze=20"},
		ask{"rtsp", "/a", 1, "", "bronze", ""}, ask{"rtsp", "/a", 2, "", "", ""},
		ask{"rtsp", "/a", 3, "", "", proxy.Full},
		ask{"rtsp", "/a", 3, "", "bronze", proxy.Full}, ask{"rtsp", "/a", 3, "", "nobody's", proxy.Full},
		ask{"rtsp", "/a", 3, "", "gold", ""})
}

func TestGrantLimitsItsSubject(t *testing.T) {
	g := newTestGate(t)
	one := func(n int) *proxy.Viewer {
		v := proxytest.NewViewer("rtsp", "/a", n)
		v.Subject, v.Grant = "ann", &credentials.Grant{Subject: "ann", Max: 1}
		return v
	}
	ticket, err := g.Admit(t.Context(), one(1))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := g.Admit(t.Context(), one(2)); proxytest.ReasonOf(err) != proxy.TooMany {
		t.Errorf("the second one: %v, want too many", err)
	}
	ticket.Close()
	if _, err := g.Admit(t.Context(), one(2)); err != nil {
		t.Errorf("after the first has left: %v", err)
	}
}

func TestPeersAreNotCounted(t *testing.T) {
	g := newTestGate(t, "-admission.max-viewers=1")
	for range 3 {
		v := proxytest.NewViewer("rtsp", "/a", 1)
		v.Peer = true
		ticket, err := g.admit(v)
		if err != nil || ticket.Declare(1<<40) != nil {
			t.Fatal(err)
		}
	}
	if s := g.slots.status(); s.Viewers != 0 {
		t.Errorf("%d viewers", s.Viewers)
	}
}

func TestRefusalsAreCounted(t *testing.T) {
	g := newTestGate(t, "-admission.max-viewers=1")
	for n := range 3 {
		g.Admit(t.Context(), proxytest.NewViewer("rtsp", "/a", n)) //nolint:errcheck // only the counter matters
	}
	if n := g.Status().(gateStatus).Refused[proxy.Full]; n != 2 {
		t.Errorf("%d refused, want 2", n)
	}
	// A refusal on the fast path is not counted, because the request is retried through net/http.
	v := proxytest.NewViewer("http", "/a/index.m3u8", 3)
	if _, err := proxy.AdmitFast(g, &proxy.FastRequest{Viewer: v}, false); err == nil {
		t.Fatal("admitted beyond the limit")
	}
	g.Admit(t.Context(), v) //nolint:errcheck // only the counter matters
	if n := g.Status().(gateStatus).Refused[proxy.Full]; n != 3 {
		t.Errorf("%d refused after a plain request, want 3", n)
	}
}

// A request without credentials is counted as a challenge, and is no offense.
func TestChallengesAreCountedSeparately(t *testing.T) {
	f := func(v *proxy.Viewer, challenged, unauthorized int, offends bool) {
		t.Helper()
		g := newTestGate(t, "-admission.keys="+proxytest.File(t, "keys", keysText),
			"-admission.users="+proxytest.File(t, "keys", []byte(userLine("bob", "secret"))), "-admission.ban=2")
		for range 3 {
			asks := *v // copy, because Check strips the credentials
			if err := g.Check(t.Context(), &asks); proxytest.ReasonOf(err) != proxy.Unauthorized &&
				proxytest.ReasonOf(err) != proxy.Banned {
				t.Errorf("%+v: %v", v, err)
			}
		}
		got := g.Status().(gateStatus).Refused
		if got["challenged"] != uint64(challenged) || got[proxy.Unauthorized] != uint64(unauthorized) {
			t.Errorf("%+v: %v, want %d challenged, %d unauthorized", v, got, challenged, unauthorized)
		}
		if n := counterValue(t, g.refusals.metric, "challenged"); n != float64(challenged) {
			t.Errorf("%+v: the metric has %v challenged, want %d", v, n, challenged)
		}
		if err := g.bans.check(v.Addr.Addr(), time.Now()); (err != nil) != offends {
			t.Errorf("%+v: %v, want banned: %v", v, err, offends)
		}
	}
	shows := func(protocol, query, authorization string) *proxy.Viewer {
		v := proxytest.NewViewer(protocol, "/a/x.m3u8", 1)
		v.Query, v.Authorization = query, authorization
		return v
	}
	f(shows("rtsp", "", ""), 3, 0, false)
	f(shows("http", "z=1&token=", ""), 3, 0, false)
	f(shows("http", "token=bad", ""), 0, 2, true)
	f(shows("rtsp", "", proxytest.BasicAuth("bob", "wrong")), 0, 2, true)
}

func TestRefusedPublishersAreLogged(t *testing.T) {
	g := newTestGate(t, "-admission.users="+proxytest.File(t, "users", []byte(userLine("bob", "s3cret"))))
	core, logs := observer.New(zap.InfoLevel)
	g.log = zap.New(core)
	f := func(protocol string, kind proxy.RouteKind, authorization, want string) {
		t.Helper()
		v := proxytest.NewViewer(protocol, "/live/s3cret", 1)
		v.Publish, v.Authorization, v.Route = true, authorization, proxy.Route{Kind: kind, Stream: v.Path}
		err, got := g.Check(t.Context(), v), ""
		for _, e := range logs.TakeAll() {
			got += fmt.Sprint(e.Message, e.ContextMap())
		}
		if err == nil || (got == "") != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s: %v; logged %q, want %q", protocol, err, got, want)
		}
	}
	viewer := proxytest.BasicAuth("bob", "s3cret")
	f("rtsp", 0, "", "")
	f("rtsp", 0, proxytest.BasicAuth("bob", "s3cret2"), "bad credentials")
	f("rtsp", 0, viewer, "no publish permission")
	f("http", proxy.RoutePublish, viewer, "no publish permission")
	f("rtmp", 0, viewer, "")
}

// counterValue returns the value of the counter in c that has the given label value.
func counterValue(t *testing.T, c *prometheus.CounterVec, label string) float64 {
	t.Helper()
	reg := prometheus.NewRegistry()
	reg.MustRegister(c)
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.Metric {
			if m.Label[0].GetValue() == label {
				return m.Counter.GetValue()
			}
		}
	}
	return 0
}

// If client certificates are verified, a viewer without one needs other credentials.
func TestCertificatesAreCredentials(t *testing.T) {
	g, err := New(Config{Options: Options{SessionTimeout: time.Second, Cluster: "off", TokenTransport: "cookie",
		Cookie: "c",
		Realm:  "Weir"}, Certificates: true,
		Peers: proxy.Alone, Metrics: prometheus.NewRegistry(), Log: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	v := proxytest.NewViewer("rtsp", "/a", 1)
	if err := g.Check(t.Context(), v); proxytest.ReasonOf(err) != proxy.Unauthorized {
		t.Errorf("without a certificate: %v", err)
	}
	v.Certificate = "ann"
	if err := g.Check(t.Context(), v); err != nil || v.Subject != "ann" {
		t.Errorf("with one: %v, subject %q", err, v.Subject)
	}
}

// The viewer limit in a grant applies across all clients with the same subject.
func TestSubjectLimit(t *testing.T) {
	g := newTestGate(t)
	for n, want := range []proxy.Reason{"", proxy.TooMany} {
		v := proxytest.NewViewer("rtsp", "/a", n)
		v.Grant, v.Subject = &credentials.Grant{Max: 1}, "token-1"
		if _, err := g.Admit(t.Context(), v); proxytest.ReasonOf(err) != want {
			t.Errorf("number %d: %v, want %q", n+1, err, want)
		}
	}
}

// An authenticated RTSP connection cannot start a session after its credentials have expired.
func TestExpiredGrantStartsNoRTSPSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGate(t)
		v := proxytest.NewViewer("rtsp", "/a", 1)
		v.Grant = &credentials.Grant{Until: time.Now().Add(time.Minute)}
		if _, err := g.Admit(t.Context(), v); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		if _, err := g.Admit(t.Context(), v); proxytest.ReasonOf(err) != proxy.Forbidden {
			t.Errorf("a minute later: %v", err)
		}
	})
}

func TestOptionsRequestsTakeNoSlot(t *testing.T) {
	g := newTestGate(t, "-admission.max-viewers=1")
	for n := range 3 {
		v := proxytest.NewViewer("http", "/a/x.m3u8", n)
		v.Method = "OPTIONS"
		if _, err := g.Admit(t.Context(), v); err != nil {
			t.Error(err)
		}
	}
}

// A client that receives only error responses holds a slot only while a request is open.
func TestErrorResponsesKeepNoSlot(t *testing.T) {
	g := newTestGate(t, "-admission.max-viewers=1")
	admit := func(path string, n int) proxy.Ticket {
		t.Helper()
		ticket, err := g.admit(proxytest.NewViewer("http", path, n))
		if err != nil {
			t.Fatalf("%s for %d: %v", path, n, err)
		}
		return ticket
	}
	full := func(what string) {
		t.Helper()
		if _, err := g.admit(proxytest.NewViewer("http", "/other/index.m3u8",
			99)); proxytest.ReasonOf(err) != proxy.Full {
			t.Errorf("%s: %v, want full", what, err)
		}
	}
	for n := range 5 {
		ticket := admit(fmt.Sprintf("/none%d/x.ts", n), 1)
		full("while the request is open")
		ticket.Failed()
		ticket.Close()
	}
	failed, other := admit("/none/x.ts", 1), admit("/none/y.ts", 1)
	failed.Failed()
	failed.Close()
	full("another request is open")
	other.Failed()
	other.Close()

	// One successful response keeps the slot, regardless of the order in which requests end.
	good, bad := admit("/cam/a.ts", 1), admit("/cam/b.ts", 1)
	bad.Failed()
	good.Close()
	bad.Close()
	full("one of two requests succeeded")
	bad = admit("/cam/c.ts", 1)
	bad.Failed()
	bad.Close()
	full("a viewer has got an error")
}

// insertTop keeps the largest elements in order, regardless of insertion order.
func TestInsertTop(t *testing.T) {
	top := make([]viewerCount, 0, 5)
	for i := range 100 {
		top = insertTop(top, viewerCount{viewers: i * 37 % 100}, compareCounts)
	}
	for i, c := range top {
		if c.viewers != 99-i {
			t.Errorf("number %d has %d viewers, want %d", i, c.viewers, 99-i)
		}
	}
	if len(top) != 5 {
		t.Errorf("%d are kept, want 5", len(top))
	}
}

// Disconnecting from an origin's continuous stream frees the slot. Aborting a download or a chunked segment does not.
func TestDisconnectFreesContinuousSlot(t *testing.T) {
	f := func(length string, want int, paths ...string) {
		t.Helper()
		g := newTestGate(t)
		h := g.Wrap(handlerFunc{func(w http.ResponseWriter, r *http.Request) {
			ticket, _ := proxy.AdmitHTTP(g, w, r)
			defer ticket.Close()
			w.Header().Set("Content-Type", "video/mp2t")
			w.Header().Set("Content-Length", length)
		}}, nil)
		for i, path := range paths {
			ctx, disconnect := context.WithCancel(proxy.WithViewer(t.Context(), proxytest.NewViewer("http", path, 1)))
			if i == len(paths)-1 {
				disconnect()
			}
			h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", path, nil))
			disconnect()
		}
		if got := g.slots.len(); got != want {
			t.Errorf("%v with length %q: %d slots are held, want %d", paths, length, got, want)
		}
	}
	f("", 0, "/tv/one.ts")
	f("", 0, "/radio.mp3")
	f("1000", 1, "/movie.mp4")
	f("", 1, "/cam/1.ts", "/cam/index.m3u8", "/cam/2.ts")
}

func TestPingWaitsForSlotLock(t *testing.T) {
	g := newTestGate(t, "-admission.ban=1", "-admission.rate=1")
	var unlocked atomic.Bool
	g.slots.mu.Lock()
	go func() { unlocked.Store(true); g.slots.mu.Unlock() }()
	if g.Ping(); !unlocked.Load() {
		t.Error("Ping returned while the lock was held")
	}
}

type panickingPeers struct{ fakePeer }

func (panickingPeers) Told(string) iter.Seq2[string, []byte]     { panic("injected") }
func (panickingPeers) Retained(string) iter.Seq2[string, []byte] { panic("injected") }

func TestGossipPanicIsRecovered(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeCluster)
	g := newTestGate(t, "-admission.ban=1")
	g.log, g.peers = panics.Log, panickingPeers{fakePeer{newFakeGossip(0), "a"}}
	proxytest.Background(t, g.Run)
	panics.Expect("(*viewerSlotTable).receive")
	panics.Expect("(*banGossiper).receive")
}

func TestKickListIsBounded(t *testing.T) {
	g := newTestGate(t)
	for n := range maxKicked + 1 {
		ticket, err := g.Admit(t.Context(), proxytest.NewViewer("rtsp", "/cam", n))
		proxytest.Must(t, err)
		g.slots.kick(formatID(ticket.(*viewerSlot).id), time.Now().Add(time.Hour))
	}
	if n := g.slots.kicked.Len(); n != maxKicked {
		t.Errorf("%d entries, want %d", n, maxKicked)
	}
}
