package timeshift

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/manifest"
)

// A testCluster connects archives without a network.
type testCluster struct {
	t      *testing.T
	mu     sync.Mutex
	edges  []*testEdge
	leftAt time.Time
}

type testEdge struct {
	*testArchive
	proxy.Directory
	cluster   *testCluster
	name      string
	announced map[announcement]int // guarded by cluster.mu
	hangs     atomic.Bool
	requests  atomic.Int64
	latency   time.Duration // of its own requests
}

type announcement struct {
	key  string
	rank uint64
}

func (c *testCluster) add(name, dir string) *testEdge {
	e := &testEdge{cluster: c, name: name, announced: map[announcement]int{}}
	e.testArchive = startArchive(c.t, time.Minute, Config{Dir: dir, Directory: e, Peers: e, Membership: e})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.edges = append(c.edges, e)
	return e
}

func (e *testEdge) Announce(key string, rank uint64) func() {
	add := func(n int) {
		e.cluster.mu.Lock()
		defer e.cluster.mu.Unlock()
		e.announced[announcement{key, rank}] += n
	}
	add(1)
	return func() { add(-1) }
}

func (e *testEdge) AwaitAnnouncements(context.Context) {}

func (e *testEdge) Holders(key string) []proxy.Holder { return e.AllHolders(key) }

func (e *testEdge) AllHolders(key string) (holders []proxy.Holder) {
	e.cluster.mu.Lock()
	defer e.cluster.mu.Unlock()
	for _, o := range e.cluster.edges {
		for a, n := range o.announced {
			if o != e && a.key == key && n > 0 {
				holders = append(holders, proxy.Holder{Edge: o.name, Rank: a.rank})
			}
		}
	}
	return holders
}

func (e *testEdge) AskEdge(edge string, r *http.Request) (*http.Response, error) {
	e.cluster.mu.Lock()
	to := e.cluster.edges[slices.IndexFunc(e.cluster.edges, func(o *testEdge) bool { return o.name == edge })]
	e.cluster.mu.Unlock()
	to.requests.Add(1)
	time.Sleep(e.latency)
	if to.hangs.Load() {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	to.ServePeer(w, r, strings.TrimSuffix(r.URL.Path, PeerSuffix))
	return w.Result(), nil
}

// startHandover has edge a record the first 24 s of /tv, and edge b 20 s to 40 s. Edge c has no directory.
func startHandover(t *testing.T) (a, b, c *testEdge, w *testWriter) {
	cluster := &testCluster{t: t}
	a, b, c = cluster.add("a", t.TempDir()), cluster.add("b", t.TempDir()), cluster.add("c", "")
	old := a.writer("/tv")
	old.record(20 * time.Second)
	w = b.writer("/tv")
	w.format.Run++
	for range 2 {
		old.record(testSegment)
		proxytest.Must(t, w.writeAt(time.Now().Add(-testSegment)))
	}
	old.close()
	w.record(16 * time.Second)
	return a, b, c, w
}

func TestEveryEdgePlaysTheWholeWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		a, b, c, _ := startHandover(t)
		for _, e := range []*testEdge{a, b, c} {
			e.wantRanges("/tv", began, 0, 40)
			e.wantPlay("/tv", 40*time.Second)
			if s := e.list("/tv"); s[11].Format.Run != 7 || s[12].Format.Run != 8 {
				t.Errorf("at %s, the older recording does not win", e.name)
			}
		}
		if read := a.counters.read.Load(); read != 12*1008 {
			t.Errorf("edge a has read %d bytes, want each segment once", read)
		}
		before := a.requests.Load()
		c.wantPlay("/tv", 40*time.Second)
		time.Sleep(3 * time.Minute)
		if n := a.requests.Load() - before; n != 0 {
			t.Errorf("%d requests for cached segments, or without a viewer", n)
		}
		if holders := c.AllHolders(announcementPrefix + "/tv"); len(holders) > 0 {
			t.Errorf("%v announce an expired stream", holders)
		}
	})
}

// A move cuts the last segment short, and both edges may record it.
func TestShortSegmentOfTwoEdgesIsListedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &testCluster{t: t}
		a, b, start := cluster.add("a", t.TempDir()), cluster.add("b", t.TempDir()), time.Now()
		for _, e := range []*testEdge{a, b} {
			time.Sleep(time.Second)
			w := e.writer("/tv")
			s := &Segment{Format: w.format, Start: start, Duration: 128 * time.Millisecond}
			s.Spans = make([]manifest.Span, 2)
			proxytest.Must(t, w.append(s, [][][]byte{{{1}}, nil}))
			w.close()
		}
		time.Sleep(5 * time.Second)
		if n := len(b.list("/tv")); n != 1 {
			t.Errorf("%d segments, want 1", n)
		}
	})
}

func TestNewSegmentsReachOtherEdgesWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, c, w := startHandover(t)
		for range 20 {
			time.Sleep(100 * time.Millisecond)
			c.mustWindow("/tv")
		}
		synctest.Wait()
		if n := a.requests.Load(); n > 6 {
			t.Errorf("%d requests in 2 s", n)
		}
		before := c.mustWindow("/tv")
		time.Sleep(time.Second)
		if c.mustWindow("/tv") != before {
			t.Error("the window has changed without a segment")
		}
		proxytest.Must(t, w.writeAt(before.end()))
		time.Sleep(time.Second)
		c.wantPlay("/tv", 42*time.Second)
	})
}

// leave withdraws the edge's announcements.
func (e *testEdge) leave() {
	e.cluster.mu.Lock()
	defer e.cluster.mu.Unlock()
	clear(e.announced)
	e.cluster.leftAt = time.Now()
}

func (e *testEdge) CanOwn() bool { return true }

func (*testEdge) LastRank(string) (uint64, bool) { return 0, false }

func (e *testEdge) LastDeparture() time.Time {
	e.cluster.mu.Lock()
	defer e.cluster.mu.Unlock()
	return e.cluster.leftAt
}

func TestHangingEdgeIsAGapOnceItHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		a, _, c, _ := startHandover(t)
		first := c.list("/tv")[0]
		a.hangs.Store(true)
		var waited time.Duration
		for range 60 {
			asked := time.Now()
			c.list("/tv")
			waited += time.Since(asked)
			time.Sleep(100 * time.Millisecond)
		}
		if waited > listingDelay {
			t.Errorf("requests have waited for %v in all", waited)
		}
		c.wantRanges("/tv", began, 0, 40)
		if _, err := c.Read(t.Context(), first); !errors.Is(err, ErrEdgeSilent) {
			t.Errorf("reading its segment: %v", err)
		}

		a.leave()
		c.wantRanges("/tv", began, 20, 40)
		c.wantPlay("/tv", 20*time.Second)

		a.hangs.Store(false)
		a.Announce(announcementPrefix+"/tv", 0)
		c.wantPlay("/tv", 40*time.Second)
	})
}

func TestFirstRequestDuringAStallIsToBeRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, c, _ := startHandover(t)
		a.hangs.Store(true)
		if _, err := c.Window(t.Context(), "/tv"); !errors.Is(err, ErrEdgeSilent) {
			t.Errorf("got %v", err)
		}
		time.Sleep(minSilence)
		c.wantPlay("/tv", 20*time.Second)
	})
}

// The new process of an upgrade opens all its connections at once.
func TestFirstRequestWaitsForASlowConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, _, c, _ := startHandover(t)
		c.latency = 1500 * time.Millisecond
		c.wantRanges("/tv", began, 0, 40)
	})
}

func TestWindowOutlastsALapsedAnnouncement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, c, _ := startHandover(t)
		c.mustWindow("/tv")
		a.leave()
		time.Sleep(time.Second)
		c.wantPlay("/tv", 40*time.Second)
	})
}

func TestEdgeWithoutADirectoryFollowsTheRulesOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c, _ := startHandover(t)
		for _, window := range []time.Duration{time.Hour, 0} {
			a.window.Store(int64(window))
			b.window.Store(int64(window))
			time.Sleep(2 * tidyInterval)
			if got := c.Keeps("/tv"); got != window {
				t.Errorf("the window is %v, want %v", got, window)
			}
		}
	})
}

func TestPeerRequestsAreValidated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startArchive(t, time.Minute, Config{Dir: t.TempDir()})
		a.writer("/tv").record(testSegment)
		file := "file=" + a.list("/tv")[0].file.String()
		for query, want := range map[string]int{
			"": 400, "file=../lock": 400, "file=a/b_1_1.wts1&extent=0-1-0": 400, file: 400,
			"file=main_1_1_2_99.wts1": 404,
			file + "&extent=0-1-0":    404, file + "&extent=0--1-0": 404, file + "&extent=0-99999999999-0": 404,
		} {
			w := httptest.NewRecorder()
			a.ServePeer(w, httptest.NewRequest(http.MethodGet, "/?"+query, nil), "/tv")
			if w.Code != want {
				t.Errorf("%q: status %d, want %d", query, w.Code, want)
			}
		}
	})
}
