package live

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media/flow"
)

// newTestRegistry returns a registry that does not run.
func newTestRegistry(t *testing.T, linger time.Duration) *Registry {
	env := proxytest.Env(t)
	return NewRegistry(RegistryConfig{
		Pool: flow.NewFanoutPool(1, 0), Upstream: env.Upstream, Peers: env.Peers, Log: env.Log,
		Metrics: env.Metrics, Linger: linger,
	})
}

// addFeed registers a feed that is still opening.
func addFeed(r *Registry, path string) *Feed {
	f := newFeed(r, feedOpenRequest{StreamKey: StreamKey{Path: path}})
	r.feeds[path] = []*Feed{f}
	return f
}

// newUpFeed returns the feed /cam in state Up, without a pull and without a join grace.
func newUpFeed(t *testing.T, linger time.Duration) *Feed {
	f := addFeed(newTestRegistry(t, linger), "/cam")
	f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio))
	t.Cleanup(f.Detach)
	f.MarkUp(Origin{Name: "camera"})
	f.viewers.graceUntil = time.Time{}
	return f
}

type testViewer int

func (testViewer) Status() ViewerStatus { return ViewerStatus{} }

type closeCounter struct{ atomic.Int64 }

func (c *closeCounter) Close(context.Context) { c.Add(1) }

func TestOutputIsCreatedOnceAndClosedOnce(t *testing.T) {
	f := newUpFeed(t, time.Second)
	newOutput := func(*Feed) *closeCounter { return &closeCounter{} }
	early, late := &OutputKind[*closeCounter]{New: newOutput}, &OutputKind[*closeCounter]{New: newOutput}
	out := early.Of(f)
	if early.Of(f) != out || out.Load() != 0 {
		t.Error("a running feed has two outputs of one kind, or a closed one")
	}
	f.end(t.Context(), false)
	late.Of(f)
	if a, b := early.Of(f).Load(), late.Of(f).Load(); a != 1 || b != 1 {
		t.Errorf("outputs created before and after the end were closed %d and %d times, want once each", a, b)
	}
}

// timeUntilIdle returns how long it takes until a feed is idle.
func timeUntilIdle(f *Feed) time.Duration {
	start := time.Now()
	f.waitIdle(context.Background())
	return time.Since(start)
}

// A feed becomes idle the linger time after its last viewer, or the join grace after its last request.
func TestIdleTime(t *testing.T) {
	f := func(what string, linger, want time.Duration, play func(f *Feed)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			f := newUpFeed(t, linger)
			go play(f)
			synctest.Wait()
			if got := timeUntilIdle(f); got != want {
				t.Errorf("%s: idle after %v, want %v", what, got, want)
			}
		})
	}
	a, b := testViewer(1), testViewer(2)
	const s = time.Second
	f("never requested", 10*s, 0, func(*Feed) {})
	f("requested", 10*s, DefaultJoinGrace, func(f *Feed) { f.extendGrace() })
	f("requested twice", 10*s, 1*s+DefaultJoinGrace, func(f *Feed) {
		f.extendGrace()
		<-time.After(s)
		f.extendGrace()
	})
	f("awaited", 10*s, 7*s, func(f *Feed) { defer f.Hold()(); <-time.After(7 * s) })
	f("watched", 10*s, 30*s, func(f *Feed) { f.Subscribe(a); <-time.After(20 * s); f.Unsubscribe(a) })
	f("watched for hours", 10*s, 5*time.Hour+10*s, func(f *Feed) {
		f.Subscribe(a)
		<-time.After(5 * time.Hour)
		f.Unsubscribe(a)
	})
	f("the last viewer counts", 10*s, 25*s, func(f *Feed) {
		f.Subscribe(a)
		f.Subscribe(b)
		<-time.After(5 * s)
		f.Unsubscribe(a)
		<-time.After(10 * s)
		f.Unsubscribe(b)
	})
	f("a new viewer while lingering", 10*s, 35*s, func(f *Feed) {
		f.Subscribe(a)
		<-time.After(5 * s)
		f.Unsubscribe(a)
		<-time.After(9 * s)
		f.Subscribe(b)
		<-time.After(11 * s)
		f.Unsubscribe(b)
	})
	f("no linger", time.Nanosecond, 5*s+time.Nanosecond, func(f *Feed) {
		f.Subscribe(a)
		<-time.After(5 * s)
		f.Unsubscribe(a)
	})
	f("requested while lingering", 1*s, 5*s+500*time.Millisecond+DefaultJoinGrace, func(f *Feed) {
		f.Subscribe(a)
		<-time.After(5 * s)
		f.Unsubscribe(a)
		<-time.After(500 * time.Millisecond)
		f.extendGrace()
	})
}

func TestEndedFeedRefusesViewers(t *testing.T) {
	f := newUpFeed(t, time.Second)
	s := testViewer(1)
	if f.Subscribe(s) != nil || f.State() == Ended {
		t.Error("a running feed refuses a viewer")
	}
	f.Unsubscribe(s)
	f.end(t.Context(), false)
	if f.Subscribe(s) == nil || f.State() != Ended {
		t.Error("an ended feed accepts a viewer")
	}
}

func TestIdleFeedWakesWaitEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newUpFeed(t, time.Second)
		woken := false
		go func() { f.WaitEnded(t.Context()); woken = t.Context().Err() == nil }()
		synctest.Wait()
		timeUntilIdle(f)
		if synctest.Wait(); !woken {
			t.Error("WaitEnded has not returned")
		}
	})
}

// Between a feed's failure and the caching of its error, a request gets that error and starts no second pull.
func TestOpenErrorIsReturnedBeforeItIsCached(t *testing.T) {
	s := newTestRegistry(t, time.Second)
	addFeed(s, "/vod").fail(ErrVOD)
	if _, err := s.Open(t.Context(), StreamKey{Path: "/vod"}); !errors.Is(err, ErrVOD) {
		t.Errorf("Open = %v, want ErrVOD", err)
	}
}

// A running feed is still served when another query of its path is known to be a recording.
func TestLiveFeedBesideRecordingOfSamePath(t *testing.T) {
	f := newUpFeed(t, time.Second)
	s := f.reg
	s.negative.add(StreamKey{Path: "/cam", Query: "from=monday"}, ErrVOD)
	if got, err := s.Open(t.Context(), f.StreamKey); got != f || err != nil {
		t.Errorf("Open of the live stream = %v, %v", got, err)
	}
	if _, err := s.Open(t.Context(), StreamKey{Path: "/cam", Query: "from=tuesday"}); !errors.Is(err, ErrVOD) {
		t.Errorf("Open of another recording = %v, want ErrVOD", err)
	}
}

// A collector may block in a send until another collector has returned, so it must hold no lock then.
func TestCollectorHoldsNoLockWhileSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newUpFeed(t, time.Second).reg
		metrics := make(chan prometheus.Metric)
		go func() { s.paths.Collect(metrics); close(metrics) }()
		for open := true; open; _, open = <-metrics {
			synctest.Wait()
			if !s.paths.mu.TryLock() {
				t.Fatal("the collector holds its lock while it sends")
			}
			s.paths.mu.Unlock()
			s.Ping()
		}
	})
}

func TestLinearChannelLeavesNoTimeToAnOrigin(t *testing.T) {
	r := newTestRegistry(t, time.Second)
	r.cfg.LinearChannels = []string{"/loop"}
	if k := r.KeyOf("/loop", "utc=1", nil); k.CheckLive("utc=1", false) == nil {
		t.Errorf("%v would play live", k)
	}
}
