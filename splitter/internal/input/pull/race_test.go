package pull

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// rtmpOrigins simulates the origins a, b, c and backup. The balancer chooses a.
type rtmpOrigins struct {
	proxy.Upstream
	proxy.NoOrigins
	t        *testing.T
	began    time.Time
	starts   map[string]time.Duration // when the stream appears at an origin
	hangsUp  string                   // the origin that is not silent until then
	budgets  search.Budgets
	sessions atomic.Int32
	plays    atomic.Int32
}

func (*rtmpOrigins) PullsOverRTMP(string) bool                      { return true }
func (*rtmpOrigins) OverlapOf(*http.Request, string) search.Overlap { return search.NoOverlap }
func (*rtmpOrigins) MarkFull(string, time.Duration)                 {}
func (*rtmpOrigins) RecordMiss(string)                              {}

func (o *rtmpOrigins) RecordFailure(name string, err error) {
	if err != nil {
		o.t.Errorf("%v counts against %s", err, name)
	}
}

func (*rtmpOrigins) Candidates() []search.Candidate {
	return []search.Candidate{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "backup", Tier: search.Backup}}
}

func (o *rtmpOrigins) DialRTSP(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if w.Edge != "" {
		conn, _ := net.Pipe()
		return &proxy.Link{Conn: conn, URL: &url.URL{Scheme: "rtsp"}, Origin: w.Edge, Mark: "peer"}, nil
	}
	name, s := cmp.Or(w.Origin, "a"), search.NewIndex().New(search.Resource{Path: w.Path}, &o.budgets)
	s.Pool = o
	conn, _ := net.Pipe()
	fail := func(err error) { o.RecordFailure(name, err) }
	return &proxy.Link{Conn: conn, URL: &url.URL{Scheme: "rtmp"}, Origin: name, Search: s, Fail: fail}, nil
}

func (o *rtmpOrigins) open(ctx context.Context, l *proxy.Link, opt live.OpenSourceOptions) (live.Source, error) {
	o.plays.Add(1)
	if opt.TracksTimeout == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, opt.Timeout)
		defer cancel()
	}
	wait := cmp.Or(o.starts[l.Origin], time.Hour) - time.Since(o.began)
	switch {
	case wait <= 0:
	case l.Origin == o.hangsUp, l.Origin == peerName:
		return nil, &live.SourceError{Reason: proxy.NotFound, IsStreamOnly: true, Err: io.EOF}
	case !proxy.Sleep(ctx, wait):
		return nil, &live.SourceError{Reason: proxy.NotFound, IsStreamOnly: true, Err: live.ErrNotSent}
	}
	if opt.OnFound != nil {
		opt.OnFound()
	}
	o.sessions.Add(1)
	return rtmpSession{origins: o}, nil
}

func (o *rtmpOrigins) puller(t *testing.T) *Puller {
	o.t, o.began = t, time.Now()
	return New(Config{Open: o.open, Timeout: 5 * time.Second})
}

func (o *rtmpOrigins) registry(pull live.PullFunc) *live.Registry {
	cfg := live.RegistryConfig{
		Pull: pull, Upstream: o, Origins: o, Timeout: 5 * time.Second, EarlyTimeout: time.Minute,
	}
	return livetest.NewRegistry(o.t, cfg, livetest.NoBatch)
}

type rtmpSession struct {
	live.Source
	origins *rtmpOrigins
}

func (rtmpSession) Run(ctx context.Context, _ live.Sink) error {
	<-ctx.Done()
	return ctx.Err()
}

func (rtmpSession) Features() live.SourceFeatures { return live.SourceFeatures{} }

func (s rtmpSession) Description() *sdp.Session { return parseSDP(s.origins.t, sdpHead+sdpH264) }
func (s rtmpSession) Close()                    { s.origins.sessions.Add(-1) }

func TestRaceAmongSilentOrigins(t *testing.T) {
	const ms = time.Millisecond
	type starts = map[string]time.Duration
	f := func(o *rtmpOrigins, hasPlayed bool, want string, within time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			u, got := o.puller(t), ""
			pull := func(ctx context.Context, f *live.Feed) error {
				p := u.newSupervisor(f)
				p.hasPlayed = hasPlayed
				if conn, err := p.describe(ctx); err == nil {
					got = conn.link.Origin
					conn.close()
				}
				return errGaveUp
			}
			r := o.registry(pull)
			r.Open(t.Context(), live.StreamKey{Path: "/a"}) //nolint:errcheck // errGaveUp
			if took := time.Since(o.began); got != want || took > within || o.sessions.Load() != 0 {
				t.Errorf("%v: got %q after %v, and %d sessions are left", o.starts, got, took, o.sessions.Load())
			}
		})
	}
	f(&rtmpOrigins{starts: starts{"a": 40 * ms, "b": ms}}, false, "a", 40*ms)
	f(&rtmpOrigins{starts: starts{"c": ms}}, false, "c", 120*ms)
	f(&rtmpOrigins{starts: starts{"c": ms}, hangsUp: "a"}, false, "c", 20*ms)
	f(&rtmpOrigins{starts: starts{"a": 350 * ms, "backup": ms}}, false, "a", 370*ms)
	f(&rtmpOrigins{starts: starts{"backup": ms}}, false, "backup", 620*ms)
	f(&rtmpOrigins{starts: starts{"b": 4000 * ms}}, false, "b", 4000*ms)
	f(&rtmpOrigins{starts: starts{"b": 1200 * ms}, hangsUp: "b"}, true, "b", 1500*ms)
	f(&rtmpOrigins{}, false, "", 5000*ms)
}

// claimingPeer is a cluster in which another edge claims the stream as soon as it has started there.
type claimingPeer struct {
	proxy.Directory
	origins *rtmpOrigins
}

const peerName = "edge 2"

func (claimingPeer) Self() string                       { return "edge 1" }
func (claimingPeer) AwaitAnnouncements(context.Context) {}

func (d claimingPeer) Holders(string) []proxy.Holder {
	if time.Since(d.origins.began) < d.origins.starts[peerName] {
		return nil
	}
	return []proxy.Holder{{Edge: peerName}}
}

// awayPeer is a cluster in which another edge may claim the stream, but never has it.
type awayPeer struct {
	claimingPeer
	holders []proxy.Holder
}

func (d awayPeer) Holders(string) []proxy.Holder { return d.holders }

// A feed that opens during an outage asks the origins as often as the one that has lost the stream. Without an outage,
// it spares them.
func TestNewPullFindsStreamThatReturns(t *testing.T) {
	f := func(holders []proxy.Holder, want string, after time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			o := &rtmpOrigins{starts: map[string]time.Duration{"b": 3200 * time.Millisecond}, hangsUp: "b"}
			u, got := o.puller(t), ""
			r := o.registry(func(ctx context.Context, f *live.Feed) error {
				f.Directory = awayPeer{holders: holders}
				defer func() { f.Directory = nil }()
				if conn, err := u.newSupervisor(f).describe(ctx); err == nil {
					got = conn.link.Origin
					conn.close()
				}
				return errGaveUp
			})
			r.Open(t.Context(), live.StreamKey{Path: "/a"}) // fails with errGaveUp
			if took := time.Since(o.began); got != want || took != after {
				t.Errorf("with the claims %v: got %q after %v", holders, got, took)
			}
		})
	}
	f([]proxy.Holder{{Edge: peerName}}, "b", 3500*time.Millisecond)
	f(nil, "", 5*time.Second) // the request times out
}

// The origin that gets the stream has already disconnected the waiting pull, and the others stay silent.
func TestWaitingPullAdoptsStreamThatAnotherEdgeFinds(t *testing.T) {
	f := func(claimed time.Duration, want string, within time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			o := &rtmpOrigins{starts: map[string]time.Duration{peerName: claimed, "c": 4 * time.Second}, hangsUp: "b"}
			u, got := o.puller(t), ""
			r := o.registry(func(ctx context.Context, f *live.Feed) error {
				f.Directory = claimingPeer{origins: o}
				defer func() { f.Directory = nil }()
				if conn, err := u.newSupervisor(f).describe(ctx); err == nil {
					got = conn.link.Origin
					conn.close()
				}
				return errGaveUp
			})
			r.Open(t.Context(), live.StreamKey{Path: "/a"}) // fails with errGaveUp
			if took := time.Since(o.began); got != want || took > within || o.sessions.Load() != 0 {
				t.Errorf("got %q after %v, and %d sessions are left", got, took, o.sessions.Load())
			}
		})
	}
	f(2*time.Second, peerName, 2*time.Second+repeatInterval)
	f(time.Hour, "c", 4*time.Second)
}

func TestTentativeRequestDoesNotAwaitSilentOrigins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &rtmpOrigins{hangsUp: "backup"}
		r := o.registry(o.puller(t).Pull)
		f := func(isTentative bool, want time.Duration) {
			began := time.Now()
			_, err := r.OpenFor(t.Context(), &proxy.Viewer{IsTentative: isTentative}, live.StreamKey{Path: "/a"})
			if took := time.Since(began); proxy.Refused(err).Reason != proxy.NotFound || took != want {
				t.Errorf("got %v after %v, want 404 after %v", err, took, want)
			}
		}
		f(true, 600*time.Millisecond)
		synctest.Wait()
		if len(r.All()) > 0 {
			t.Error("the feed keeps its sessions")
		}
		go f(true, 600*time.Millisecond)
		f(false, 5*time.Second)
	})
}

func TestEarlyViewers(t *testing.T) {
	type outcomes = map[string]int
	f := func(o *rtmpOrigins, viewers, streams int, want outcomes, maxPlays int32) {
		synctest.Test(t, func(t *testing.T) {
			r, results := o.registry(o.puller(t).Pull), make(chan string)
			for i := range viewers {
				go func() {
					_, err := r.AwaitFor(t.Context(), &proxy.Viewer{}, live.StreamKey{Path: fmt.Sprint("/", i%streams)})
					results <- fmt.Sprint(cmp.Or(proxytest.ReasonOf(err), "plays"), " ", time.Since(o.began))
				}()
			}
			got := outcomes{}
			for range viewers {
				got[<-results]++
			}
			proxy.Sleep(t.Context(), 3*time.Second)
			if !maps.Equal(got, want) || o.plays.Load() > maxPlays || len(r.All()) > 0 {
				t.Errorf("got %v with %d plays, and %d feeds are left; want %v", got, o.plays.Load(), len(r.All()), want)
			}
		})
	}
	refused, starts := string(proxy.NotFound), map[string]time.Duration{"b": 42 * time.Second}
	f(&rtmpOrigins{starts: starts}, 100, 1, outcomes{"plays 42s": 100}, 4)
	f(&rtmpOrigins{starts: starts, hangsUp: "b"}, 100, 1, outcomes{"plays 45s": 100}, 4+8)
	f(&rtmpOrigins{}, 4100, 1, outcomes{refused + " 1m0s": 4096, refused + " 5s": 4}, 4)
	f(&rtmpOrigins{}, 30, 30, outcomes{refused + " 1m0s": 24, refused + " 5s": 6}, 4*30)
}

// A failedAt is an old process that has given up an origin.
type failedAt struct {
	proxy.OldProcess
	origin string
}

func (p failedAt) OldProcessFailedOrigin(string) string { return p.origin }

// The stream continues at an origin that is avoided, and so is no candidate of the search.
func TestRaceWaitsAtOriginThatOldProcessHasLost(t *testing.T) {
	f := func(want string, prepare func(*reconnectSupervisor)) {
		synctest.Test(t, func(t *testing.T) {
			o := &rtmpOrigins{starts: map[string]time.Duration{"avoided": 3 * time.Second}}
			u, got := o.puller(t), ""
			r := o.registry(func(ctx context.Context, f *live.Feed) error {
				p := u.newSupervisor(f)
				prepare(p)
				if conn, err := p.describe(ctx); err == nil {
					got = conn.link.Origin
					conn.close()
				}
				return errGaveUp
			})
			r.Open(t.Context(), live.StreamKey{Path: "/a"}) // fails with errGaveUp
			if took := time.Since(o.began); got != want || (want != "" && took > 3*time.Second+recordTimeout) {
				t.Errorf("got %q after %v, want %q", got, took, want)
			}
		})
	}
	f("avoided", func(p *reconnectSupervisor) { p.feed.OldProcess = failedAt{origin: "avoided"} })
	f("", func(p *reconnectSupervisor) { p.hasPlayed, p.avoid = true, "avoided" }) // it drains
}
