package pull

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// A peer is marked as failed when it exceeds the peer timeout, but not when the caller gives up earlier.
func TestPeerFailsOnlyAfterPeerTimeout(t *testing.T) {
	f := func(timeout time.Duration, failures int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.codes["DESCRIBE"] = -1
			p := o.supervisor()
			p.cfg.Timeout = time.Minute
			dial := func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
				link, err := o.dial(ctx, w)
				link.Mark = "peer"
				return link, err
			}
			p.feed.Upstream = &proxytest.Upstream{DialFunc: dial}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if _, err := p.dial(ctx, false); err == nil || len(o.failures) != failures {
				t.Errorf("timeout %v: %v, %d failures reported, want %d", timeout, err, len(o.failures), failures)
			}
			o.close()
		})
	}
	f(defaultPeerTimeout/2, 0)
	f(2*defaultPeerTimeout, 1)
}

// If the origin refuses the audio track, viewers get only the video.
func TestRefusedAudioTrack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264 + sdpOpus
		o.refusedTrack = strings.TrimSpace(sdpOpus[strings.Index(sdpOpus, "a=control:")+len("a=control:"):])
		f := startFeed(t, o, testOptions{})
		if f.err != nil || strings.Contains(string(f.ViewerSDP), "audio") ||
			!strings.Contains(string(f.ViewerSDP), "video") {
			t.Errorf("error %v, SDP for viewers:\n%s", f.err, f.ViewerSDP)
		}
	})
}

// A peer that loses the stream between two SETUPs refuses the second. The feed would stay without audio for good.
func TestPeerMustGrantEveryTrack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		t.Cleanup(o.close)
		o.sdp = sdpHead + sdpH264 + sdpOpus
		o.refusedTrack = strings.TrimSpace(sdpOpus[strings.Index(sdpOpus, "a=control:")+len("a=control:"):])
		f := newNode(t, testOptions{}, &proxytest.Upstream{DialFunc: o.dialAsPeer}).open(t, "/cam")
		if f.err == nil {
			t.Errorf("the feed is up with:\n%s", f.ViewerSDP)
		}
	})
}

// If the origin refuses the video track, viewers get the audio without waiting for a keyframe.
func TestRefusedVideoTrack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264 + sdpOpus
		o.refusedTrack = strings.TrimSpace(sdpH264[strings.Index(sdpH264, "a=control:")+len("a=control:"):])
		f := startFeed(t, o, testOptions{})
		if r := f.Flow.NewReader(); f.err != nil || strings.Contains(string(f.ViewerSDP), "video") || !r.Ready() {
			t.Errorf("error %v, SDP for viewers:\n%s", f.err, f.ViewerSDP)
		}
	})
}

// A redirect is followed to another known origin, with the path and query of its Location.
func TestRedirect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.redirectTo = "/real/1?token=abc"
		var dialed []string
		p := o.supervisor()
		dial := func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
			dialed = append(dialed, w.Origin)
			return o.dial(ctx, w)
		}
		p.feed.Upstream = &proxytest.Upstream{DialFunc: dial}
		conn, err := p.describe(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conn.close()
		if want := []string{"", "other:554"}; !slices.Equal(dialed, want) {
			t.Errorf("dialed origins %q, want %q", dialed, want)
		}
		o.close()
	})
}

func TestRedirectDoesNotLeadPastAccessRules(t *testing.T) {
	f := func(location string, isFollowed bool) {
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			defer o.close()
			o.redirectTo = location
			p := o.supervisor()
			p.cfg.HasAccessRules = func() bool { return true }
			conn, err := p.describe(t.Context())
			if err == nil {
				conn.close()
			}
			if (err == nil) != isFollowed {
				t.Errorf("redirect to %s: %v", location, err)
			}
		})
	}
	f("/cam?session=1", true)
	f("/secret", false)
}

// An edge whose feed is away refuses a peer before that peer's DESCRIBE times out and counts as a failure of the edge.
func TestPeerIsRefusedWithinPeerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		t.Cleanup(o.close)
		n := newNode(t, testOptions{}, o.upstream())
		n.open(t, "/cam").addViewer()
		o.kill(true)
		synctest.Wait()
		start := time.Now()
		_, err := n.OpenFor(t.Context(), &proxy.Viewer{Peer: true}, live.StreamKey{Path: "/cam"})
		if took := time.Since(start); err == nil || took >= defaultPeerTimeout {
			t.Errorf("OpenFor = %v after %v, want a refusal within %v", err, took, defaultPeerTimeout)
		}
	})
}

// defaultTimeouts are those of an edge without -splitter.timeout.
var defaultTimeouts = testOptions{
	Timeout: 5 * time.Second, StartTimeout: 10 * time.Second, BurstTimeout: 15 * time.Second,
}

// timeToMedia returns how long after began a feed gets its next packet, in whole seconds, or -1 if it gets none.
func timeToMedia(t *testing.T, f *openedFeed, began time.Time) int {
	for f.err == nil && time.Since(began) < time.Minute {
		if f.Flow.Arrivals().Any.After(began) {
			return int(time.Since(began).Seconds())
		}
		proxy.Sleep(t.Context(), 10*time.Millisecond)
	}
	return -1
}

// The last candidate gets the time to wake. One with an alternative does not, nor any under an explicit timeout.
func TestSlowCameraStarts(t *testing.T) {
	for _, step := range []string{"DESCRIBE", "PLAY", "media"} {
		f := func(name string, opt testOptions, slow, quick, want int) {
			synctest.Test(t, func(t *testing.T) {
				pool, began := newOriginPool(slow+quick), time.Now()
				for i, o := range pool.origins {
					t.Cleanup(o.close)
					if i < slow {
						o.wakeAt = step
					}
				}
				feed := newNode(t, opt, pool).open(t, "/cam")
				if feed.err == nil {
					feed.addViewer()
				}
				if got := timeToMedia(t, feed, began); got != want {
					t.Errorf("slow %s, %s: media after %d s, want %d", step, name, got, want)
				}
			})
		}
		f("alone", defaultTimeouts, 1, 0, 7)
		f("explicit timeout", testOptions{Timeout: 5 * time.Second}, 1, 0, -1)
		f("before a quick origin", defaultTimeouts, 1, 1, 5)
		f("before another slow origin", defaultTimeouts, 2, 0, 5+7)
	}
}

func TestFailoverWaitsForSlowStandby(t *testing.T) {
	f := func(step string, origins, want int) {
		synctest.Test(t, func(t *testing.T) {
			pool := newOriginPool(origins)
			pool.origins[1].wakeAt = step
			feed := pool.openFeed(t, defaultTimeouts)
			proxy.Sleep(t.Context(), 5*time.Second)
			pool.origins[0].kill(true)
			if got := timeToMedia(t, feed, time.Now()); got != want {
				t.Errorf("slow %s, %d origins: media after %d s, want %d", step, origins, got, want)
			}
		})
	}
	f("DESCRIBE", 2, 5+7)
	f("PLAY", 2, 5+7)
	f("media", 2, 5+7)
	f("DESCRIBE", 3, 1)
	f("media", 3, 3)
}

// The first origin is back after a second, while the reconnect hangs there or at a standby.
func TestHungReconnectGetsNoStartTimeout(t *testing.T) {
	for origins := 1; origins <= 2; origins++ {
		synctest.Test(t, func(t *testing.T) {
			pool := newOriginPool(origins)
			first, last := pool.origins[0], pool.origins[origins-1]
			feed := pool.openFeed(t, defaultTimeouts)
			proxy.Sleep(t.Context(), 5*time.Second)
			last.mu.Lock()
			last.codes["DESCRIBE"] = -1
			last.mu.Unlock()
			first.kill(first != last)
			lost := time.Now()
			proxy.Sleep(t.Context(), time.Second)
			first.mu.Lock()
			first.down, first.codes = false, nil
			first.mu.Unlock()
			if got := timeToMedia(t, feed, lost); got != 5 {
				t.Errorf("%d origins: media after %d s, want 5", origins, got)
			}
		})
	}
}

func TestStalledCameraGetsNoStartTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := newOriginPool(1)
		pool.openFeed(t, defaultTimeouts)
		proxy.Sleep(t.Context(), 2*time.Second)
		pool.origins[0].pause(true)
		proxy.Sleep(t.Context(), defaultTimeouts.Timeout+2*stallCheckInterval)
		if n := pool.origins[0].count("PLAY"); n != 2 {
			t.Errorf("%d sessions, want 2", n)
		}
	})
}

// A searchedPool is an originPool whose links have a search. The balancer chooses origin 0.
type searchedPool struct {
	*originPool
	budgets search.Budgets
}

func (*searchedPool) MarkFull(string, time.Duration) {}
func (*searchedPool) RecordMiss(string)              {}
func (*searchedPool) RecordFailure(string, error)    {}

func (s *searchedPool) Candidates() []search.Candidate {
	return []search.Candidate{{Name: "0"}, {Name: "1"}, {Name: "2"}}[:len(s.origins)]
}

func (s *searchedPool) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	name := cmp.Or(w.Origin, "0")
	link, err := s.origins[name[0]-'0'].dial(ctx, w)
	if err == nil {
		link.Origin, link.Search = name, search.NewIndex().New(search.Resource{Path: w.Path}, &s.budgets)
		link.Search.Pool = s
	}
	return link, err
}

// An origin that has described the stream is the last candidate if the others lack it.
func TestSearchWaitsForOnlyOriginWithStream(t *testing.T) {
	f := func(step string, slow, othersCode, want int) {
		synctest.Test(t, func(t *testing.T) {
			pool, began := &searchedPool{originPool: newOriginPool(3)}, time.Now()
			for _, o := range pool.origins {
				t.Cleanup(o.close)
				o.codes["DESCRIBE"] = othersCode
			}
			pool.origins[slow].wakeAt, pool.origins[slow].codes = step, nil
			feed := newNode(t, defaultTimeouts, pool).open(t, "/cam")
			proxytest.Must(t, feed.err)
			feed.addViewer()
			if got := timeToMedia(t, feed, began); got != want {
				t.Errorf("slow %s at origin %d: media after %d s, want %d", step, slow, got, want)
			}
		})
	}
	f("media", 2, 404, 7)
	f("DESCRIBE", 0, 200, 5)
}

func TestHungOriginDelaysNotFoundByOneTimeout(t *testing.T) {
	for _, c := range []struct{ origins, hung int }{{2, 0}, {2, 1}, {3, 0}, {3, 2}} {
		synctest.Test(t, func(t *testing.T) {
			pool, began := &searchedPool{originPool: newOriginPool(c.origins)}, time.Now()
			for _, o := range pool.origins {
				t.Cleanup(o.close)
				o.codes["DESCRIBE"] = 404
			}
			pool.origins[c.hung].codes["DESCRIBE"] = -1
			err := newNode(t, defaultTimeouts, pool).open(t, "/cam").err
			took := time.Since(began).Truncate(time.Second)
			if proxy.Refused(err).Reason != proxy.NotFound || took != defaultTimeouts.Timeout {
				t.Errorf("%+v: %v after %v", c, err, took)
			}
		})
	}
}
