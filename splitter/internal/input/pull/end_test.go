package pull

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A configuredPool is an originPool whose paths are configured sources.
type configuredPool struct{ *originPool }

func (configuredPool) Source(string) bool { return true }

func (o *fakeOrigin) removeStream() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.codes["DESCRIBE"] = 404
}

// The first of two origins has the stream. The other is a standby, and responds with 404.
func TestEndOfEvent(t *testing.T) {
	f := func(name string, isSource, wantOver bool, end func(serving *fakeOrigin)) {
		synctest.Test(t, func(t *testing.T) {
			pool := newOriginPool(2)
			pool.origins[1].removeStream()
			n := newNode(t, testOptions{}, pool)
			if isSource {
				n = newNode(t, testOptions{}, configuredPool{pool})
			}
			for _, o := range pool.origins {
				t.Cleanup(o.close)
			}
			feed := n.open(t, "/cam")
			feed.addViewer()
			<-time.After(5 * time.Second)
			end(pool.origins[0])
			<-time.After(5 * time.Second)
			if state := n.Running()[0].Status.State; (state == stream.Idle) != wantOver {
				t.Errorf("%s: the stream is %s", name, state)
			}
			<-time.After(time.Minute)
			hasFailed := feed.Progress.Status().State == stream.Failed
			if feed.State() != live.Ended || feed.IsOver() != wantOver || hasFailed == wantOver {
				t.Errorf("%s: %s, over %v, failed %v", name, feed.State(), feed.IsOver(), hasFailed)
			}
		})
	}
	unpublish := func(o *fakeOrigin) { o.removeStream(); o.kill(false) }
	f("the origin disconnects", false, true, unpublish)
	f("the origin falls silent", false, true, func(o *fakeOrigin) { o.removeStream(); o.pause(true) })
	f("a configured source", true, false, unpublish)
	f("the origin dies", false, false, func(o *fakeOrigin) { o.kill(true) })
	f("the origin has the stream, and sends nothing", false, false, func(o *fakeOrigin) { o.pause(true) })
}

func TestStreamThatReturnsIsNotOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		f := startFeed(t, o, testOptions{})
		f.addViewer()
		<-time.After(5 * time.Second)
		o.removeStream()
		o.kill(false)
		<-time.After(5 * time.Second)
		wasOver := f.IsOver()
		o.mu.Lock()
		clear(o.codes)
		o.mu.Unlock()
		<-time.After(5 * time.Second)
		if !wasOver || f.IsOver() || f.State() != live.Up {
			t.Errorf("over %v, then %v and %s", wasOver, f.IsOver(), f.State())
		}
	})
}

// The only origin falls silent. One that has frozen fails its stream soon after the timeout of 1 s.
func TestSilenceIsReportedUnlessTheEventIsOver(t *testing.T) {
	for code, want := range map[int]bool{404: false, -1: true, 200: true} {
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			f := startFeed(t, o, testOptions{})
			f.addViewer()
			<-time.After(5 * time.Second)
			o.mu.Lock()
			o.codes["DESCRIBE"] = code
			o.mu.Unlock()
			o.pause(true)
			<-time.After(1800 * time.Millisecond)
			if status := f.Progress.Status(); (status.State == stream.Failed) != want {
				t.Errorf("DESCRIBE gets %d, and the stream is %s", code, status.Label())
			}
		})
	}
}

// A fadingSession is an RTMP session that delivers until isSilent is set.
type fadingSession struct {
	rtmpSession
	isSilent *atomic.Bool
}

func (s fadingSession) Run(ctx context.Context, to live.Sink) error {
	for n := 0; proxy.Sleep(ctx, 200*time.Millisecond); n++ {
		if !s.isSilent.Load() {
			to.Packet(0, videoFrame(&s.Description().Media[0], n, 5), time.Now())
		}
	}
	return ctx.Err()
}

// The streams of an RTMP origin fall silent at once, so their redials are staggered. SRS does that when the encoders
// leave, and still completes handshakes. A frozen origin does not.
func TestSilentRTMPOriginMustRespond(t *testing.T) {
	const streams, timeout = 50, 5 * time.Second
	f := func(isFrozen bool, roundTrip time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			o := &rtmpOrigins{t: t}
			var isSilent atomic.Bool
			open := func(ctx context.Context, _ *proxy.Link, opt live.OpenSourceOptions) (live.Source, error) {
				if isSilent.Load() && isFrozen {
					proxy.Sleep(ctx, opt.Timeout)
					return nil, live.ErrHandshake
				}
				proxy.Sleep(ctx, roundTrip)
				opt.OnHandshake()
				if isSilent.Load() {
					proxy.Sleep(ctx, opt.Timeout)
					return nil, &live.SourceError{Reason: proxy.NotFound, IsStreamOnly: true, Err: live.ErrNotSent}
				}
				opt.OnFound()
				return fadingSession{rtmpSession{origins: o}, &isSilent}, nil
			}
			u := New(Config{Open: open, Timeout: timeout, ReconnectTimeout: time.Minute})
			cfg := live.RegistryConfig{Pull: u.Pull, Upstream: onlyRTMPOrigin{o}, Origins: onlyRTMPOrigin{o}}
			r := livetest.NewRegistry(t, cfg, livetest.NoBatch)
			for i := range streams {
				f, err := r.Open(t.Context(), live.StreamKey{Path: fmt.Sprint("/", i)})
				proxytest.Must(t, err)
				defer f.Hold()()
			}
			<-time.After(3 * time.Second)
			isSilent.Store(true)
			failed := map[string]bool{}
			for end := time.Now().Add(timeout + 2*time.Second); time.Now().Before(end); {
				<-time.After(10 * time.Millisecond)
				for _, s := range r.Running() {
					if s.Status.State == stream.Failed {
						failed[s.Path] = true
					}
				}
			}
			if (isFrozen && len(failed) != streams) || (!isFrozen && len(failed) != 0) {
				t.Errorf("frozen %v: %d of %d streams have failed", isFrozen, len(failed), streams)
			}
		})
	}
	f(true, 0)
	f(false, 0)
	f(false, 800*time.Millisecond)
}

// onlyRTMPOrigin has just the origin a, whose failures it ignores.
type onlyRTMPOrigin struct{ *rtmpOrigins }

func (o onlyRTMPOrigin) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	link, err := o.rtmpOrigins.DialRTSP(ctx, w)
	link.Search.Pool, link.Fail = o, func(error) {}
	return link, err
}

func (onlyRTMPOrigin) Candidates() []search.Candidate { return []search.Candidate{{Name: "a"}} }
func (onlyRTMPOrigin) RecordFailure(string, error)    {}

// The origin ends a stream and lacks it for 5 s, as it does after the crash of a worker, or at the end of an event.
func TestBreakIsLoggedOnceStreamResumes(t *testing.T) {
	for resumes, want := range map[bool]int{true: 1, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			t.Cleanup(o.close)
			core, warnings := observer.New(zap.WarnLevel)
			puller := newTestPuller(testOptions{})
			cfg := live.RegistryConfig{Pull: puller.Pull, Upstream: o.upstream(), Log: zap.New(core)}
			f, err := livetest.NewRegistry(t, cfg, livetest.NoBatch).Open(t.Context(), live.StreamKey{Path: "/cam"})
			proxytest.Must(t, err)
			defer f.Hold()()
			<-time.After(5 * time.Second)
			o.removeStream()
			o.kill(false)
			<-time.After(5 * time.Second)
			if resumes {
				o.mu.Lock()
				clear(o.codes)
				o.mu.Unlock()
			}
			<-time.After(time.Minute)
			if warnings.Len() != want {
				t.Errorf("resumes %v: the warnings are %v", resumes, warnings.All())
			}
		})
	}
}
