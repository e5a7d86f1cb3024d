package admission

import (
	"context"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// retainedUsage is the topic under which a fakePeer retains usage reports.
const retainedUsage = "=" + usageTopic

// withCluster runs f under synctest with n edges and the given gossip latency. The edges' timers are staggered.
func withCluster(t *testing.T, n int, gossip time.Duration, flags []string, f func([]testEdge)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		g := newFakeGossip(gossip)
		var all []testEdge
		for i := range n {
			e := testEdge{
				newTestGate(t, append(flags, "-admission.cluster=sum")...), fakePeer{g, fmt.Sprint("edge", i)}, t,
			}
			e.Gate.peers = e.fakePeer
			go e.Run(ctx) //nolint:errcheck // returns nil when ctx is done
			all = append(all, e)
			advance(370 * time.Millisecond)
		}
		f(all)
		stop()
		synctest.Wait()
	})
}

// A testEdge is a Gate in a simulated cluster.
type testEdge struct {
	*Gate
	fakePeer
	t *testing.T
}

// join admits RTSP viewer number n to a stream. It returns nil if the viewer is refused.
func (e testEdge) join(stream string, n int) proxy.Ticket {
	ticket, err := e.Admit(e.t.Context(), proxytest.NewViewer("rtsp", stream, n))
	if err != nil {
		return nil
	}
	return ticket
}

// expectReports checks that the edge has published between low and high reports since began.
func (e testEdge) expectReports(what string, began time.Time, low, high int) {
	e.t.Helper()
	if n := len(e.sentSince(retainedUsage, began)); n < low || n > high {
		e.t.Errorf("%s: %d reports in %v, want %d to %d", what, n, time.Since(began), low, high)
	}
}

// waitForRefresh waits until the edge next compares its usage with its last report, and returns that time.
func (e testEdge) waitForRefresh() time.Time {
	sent := e.sentSince(retainedUsage, time.Time{})
	at := sent[len(sent)-1].at
	for !at.After(time.Now()) {
		at = at.Add(refreshInterval)
	}
	advance(time.Until(at))
	return at
}

// An edge reports every 2.5 s while its usage changes little, and at most once a second when it changes a lot.
func TestReportRateFollowsChanges(t *testing.T) {
	withCluster(t, 1, 0, []string{"-admission.max-viewers=10000"}, func(all []testEdge) {
		e, began := all[0], time.Now()
		advance(30 * time.Second)
		e.expectReports("nobody", began, 0, 0)

		var in []proxy.Ticket
		arrive := func(n int) {
			for range n {
				in = append(in, e.join("/a", len(in)))
			}
		}
		arrive(1000)
		advance(time.Second)
		began = time.Now()
		for range 30 {
			arrive(5)
			in[0].Close()
			in = in[1:]
			advance(time.Second)
		}
		e.expectReports("4 more of 1000 each second", began, 12, 13)

		began = time.Now()
		for range 100 {
			arrive(20)
			advance(time.Second / 10)
		}
		e.expectReports("200 more each second", began, 8, 11)
	})
}

// A significant change is published within 1.25 s. A small one waits for the periodic report.
func TestSignificantChangesArePublishedEarly(t *testing.T) {
	const never = time.Hour
	f := func(flag string, prev, more int, low, high time.Duration) {
		t.Helper()
		withCluster(t, 1, 0, []string{flag}, func(all []testEdge) {
			e := all[0]
			for n := range prev {
				e.join("/a", n)
			}
			advance(10 * time.Second)
			time.Sleep(time.Until(e.waitForRefresh().Add(1100 * time.Millisecond)))
			began := time.Now()
			for n := range more {
				e.join("/a", n)
			}
			advance(10 * time.Second)
			got := never
			if sent := e.sentSince(retainedUsage, began); len(sent) > 0 {
				got = sent[0].at.Sub(began)
			}
			if got < low || got > high {
				t.Errorf("%s: %d viewers added to %d were reported after %v, want %v to %v", flag, more,
					prev, got, low, high)
			}
		})
	}
	soon := func(flag string, prev, more int) { t.Helper(); f(flag, prev, more, 0, publishInterval+receiveInterval) }
	late := func(flag string, prev, more int) {
		t.Helper()
		f(flag, prev, more, refreshInterval-1100*time.Millisecond, refreshInterval-1100*time.Millisecond)
	}
	f("-admission.max-viewers=10", 0, 1, 0, 0) // with a small limit, every viewer is significant
	soon("-admission.max-viewers=1000", 0, 2)
	late("-admission.max-viewers=1000", 0, 1)
	late("-admission.max-viewers=1000", 100, 5)
	soon("-admission.max-viewers=1000", 100, 6)
	late("-admission.max-viewers=100", 90, 4)
	soon("-admission.max-viewers=100", 90, 5)
	late("-admission.max-viewers=40", 30, 1)
	soon("-admission.max-viewers=40", 30, 2)
	late("-admission.per-stream=1000", 100, 5)
	soon("-admission.per-stream=1000", 100, 6)
	f("-admission.per-client=1000", 100, 50, never, never) // per-client limits are local to an edge
}

// Slots that are freed on one edge become available on the others within maxStaleness.
func TestDeparturesArePublishedEarly(t *testing.T) {
	f := func(flag string) {
		t.Helper()
		withCluster(t, 2, 0, []string{flag}, func(all []testEdge) {
			var in []proxy.Ticket
			for n := range 50 {
				in = append(in, all[0].join("/a", n))
			}
			advance(2 * time.Second)
			if all[1].join("/a", 99) != nil {
				t.Errorf("%s: admitted a viewer beyond the limit", flag)
			}
			all[0].waitForRefresh()
			for _, one := range in[:10] {
				one.Close()
			}
			advance(maxStaleness)
			for n := range 20 {
				if got := all[1].join("/a", 100+n) != nil; got != (n < 10) {
					t.Errorf("%s: number %d after ten have left: in %v", flag, n, got)
				}
			}
		})
	}
	f("-admission.max-viewers=50")
	f("-admission.per-stream=50")
}

// A cluster-wide limit is exceeded by at most the viewers that other edges admit while reports are in transit.
func TestOverAdmission(t *testing.T) {
	const gossip = time.Second
	f := func(n, limit int, rate float64, stale time.Duration) {
		t.Helper()
		withCluster(t, n, gossip, []string{fmt.Sprintf("-admission.max-viewers=%d", limit)}, func(all []testEdge) {
			in, last, began := 0, time.Time{}, time.Now()
			for i := 0; time.Since(began) < 2*time.Minute &&
				(last.IsZero() || in < limit || time.Since(last) < 20*time.Second); i++ {
				for k, e := range all {
					if e.join("/a", i*n+k) != nil {
						in, last = in+1, time.Now()
					}
				}
				advance(time.Duration(float64(time.Second) / rate))
			}
			high := limit + int(math.Ceil(rate*float64(n-1)*stale.Seconds())) + n
			if in < limit || in > high {
				t.Errorf("%d edges with %v/s each: %d admitted, want %d to %d", n, rate, in, limit, high)
			}
			for _, e := range all {
				if s := e.Status().(gateStatus); s.Viewers+s.Others.Viewers != in || s.Others.Edges != n-1 {
					t.Errorf("%d edges with %v/s each: %d admitted, one edge counts %d and %+v", n, rate, in,
						s.Viewers, s.Others)
				}
			}
			t.Logf("%d edges with %v/s each: %d over %d, bound %d", n, rate, in-limit, limit, high-limit)
		})
	}
	f(3, 90, 30, maxStaleness+gossip)
	f(3, 300, 30, maxStaleness+gossip)
	f(20, 1000, 10, maxStaleness+gossip)
	f(3, 90, 1, refreshInterval+2*receiveInterval+gossip) // slow arrivals wait for the periodic report
	f(20, 400, 0.5, refreshInterval+2*receiveInterval+gossip)
}

// The more edges a cluster has, the fewer counts each report contains.
func TestReportsShrinkWithClusterSize(t *testing.T) {
	f := func(edges, counts int) {
		t.Helper()
		if got := countsPerReport(edges); got != counts {
			t.Errorf("among %d edges %d counts each, want %d", edges, got, counts)
		}
	}
	f(1, 75)
	f(4, 75)
	f(5, 59)
	f(20, 13)
	f(32, 8)
	f(1000, 8)

	withCluster(t, 20, 0, []string{"-admission.per-stream=50"}, func(all []testEdge) {
		for n := range 200 {
			for k := range n/10 + 1 {
				all[0].join(fmt.Sprint("/", n), n*100+k)
			}
		}
		advance(4 * time.Second)
		sent := all[0].sentSince(retainedUsage, time.Time{})
		if b := sent[len(sent)-1].b; len(b) != reportHeaderLen+13*reportCountLen+1 {
			t.Errorf("report has %d bytes with 20 edges", len(b))
		}
		others := all[1].slots.remote
		for n, want := range map[int]int{199: 20, 190: 20, 10: 0} {
			if got := others.count(countByStream, fmt.Sprint("/", n)); got != want {
				t.Errorf("another edge counts %d viewers of stream %d, want %d", got, n, want)
			}
		}
	})
}

// The report does not change while usage is constant, even if many streams have the same number of viewers.
func TestReportIsStable(t *testing.T) {
	g := newTestGate(t, "-admission.per-stream=1000")
	for n := range 600 {
		v := proxytest.NewViewer("rtsp", fmt.Sprint("/", n/2), n)
		g.Admit(t.Context(), v) //nolint:errcheck // no limit is reached
	}
	first := g.slots.report(8)
	for range 50 {
		again := g.slots.report(8)
		if string(again.encode(1)) != string(first.encode(1)) {
			t.Fatalf("%v, and then %v", first.counts, again.counts)
		}
		if g.slots.hasDrifted(first, again) {
			t.Fatal("unchanged usage counts as drifted")
		}
	}
	for n := range 2 { // ties with the smallest reported count, and displaces it by name
		g.Admit(t.Context(), proxytest.NewViewer("rtsp", "/!", n)) //nolint:errcheck // no limit is reached
	}
	if other := g.slots.report(8); other.counts[0].name != "/!" || g.slots.hasDrifted(first, other) {
		t.Errorf("a tied count counts as drifted: %v", other.counts)
	}
	if fewer := g.slots.report(4); g.slots.hasDrifted(first, fewer) {
		t.Error("a shorter report counts as drifted")
	}
}

// Per-user counts are reported only if a flag or a grant limits viewers per user.
func TestLimitedSubjectsAreReported(t *testing.T) {
	f := func(max, want int, flags ...string) {
		t.Helper()
		g := newTestGate(t, flags...)
		for n := range 3 {
			v := proxytest.NewViewer("rtsp", "/a", n)
			v.Subject, v.Grant = "ann", &credentials.Grant{Max: max}
			g.Admit(t.Context(), v) //nolint:errcheck // no limit is reached
		}
		if got := len(g.slots.report(8).counts); got != want {
			t.Errorf("%v, max %d: %d counts reported, want %d", flags, max, got, want)
		}
	}
	f(0, 0)
	f(7, 1)
	f(0, 1, "-admission.per-user=7")
}

// An edge that shuts down publishes an empty report, so that the others need not wait for its last one to expire.
func TestShutdownPublishesEmptyReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, others := newTestGate(t, "-admission.cluster=sum", "-admission.max-viewers=9"), fakePeer{newFakeGossip(0), "a"}
		g.peers = others
		ctx, stop := context.WithCancel(t.Context())
		go g.Run(ctx) //nolint:errcheck // returns nil when ctx is done
		g.Admit(ctx, proxytest.NewViewer("rtsp", "/a", 1))
		advance(5 * time.Second)
		a := &clusterUsage{}
		sum := func() int {
			*a = clusterUsage{}
			for _, b := range others.Retained(usageTopic) {
				a.add(b, 0)
			}
			return a.viewers
		}
		if n := sum(); n != 1 {
			t.Errorf("%d viewers, want 1", n)
		}
		stop()
		synctest.Wait()
		if n := sum(); n != 0 {
			t.Errorf("%d viewers of an edge that has ended", n)
		}
	})
}

// Usage is sent only if a limit on some edge needs it and it has changed.
func TestReportsAreQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gossip := newFakeGossip(0)
		start := func(name string, flags ...string) testEdge {
			e := testEdge{newTestGate(t, append(flags, "-admission.cluster=sum")...), fakePeer{gossip, name}, t}
			e.Gate.peers = e.fakePeer
			go e.Run(t.Context()) //nolint:errcheck // returns nil when the context is done
			advance(5 * time.Second)
			return e
		}
		a := start("a")
		f := func(what string, viewers, want int) {
			t.Helper()
			began := time.Now()
			for n := range viewers {
				a.join("/a", n)
			}
			advance(time.Minute)
			if got := len(a.sentSince(usageTopic, began)) + len(a.sentSince(retainedUsage, began)); got != want {
				t.Errorf("%s: %d reports in a minute, want %d", what, got, want)
			}
		}
		f("without a limit", 3, 0)
		b := start("b", "-admission.max-viewers=4")
		f("with a limit on another edge", 0, 0)
		f("after a change", 1, 1)
		if b.join("/a", 9) != nil {
			t.Error("the limit does not count the viewers of an edge without one")
		}
	})
}
