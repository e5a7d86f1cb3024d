package pull

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
)

// A stalled source is left for an alternative, and sooner if health checks report its origin as down.
func TestStallThreshold(t *testing.T) {
	start := time.Unix(1000, 0)
	last := start.Add(4 * time.Second)
	for gone, want := range map[bool]time.Duration{false: time.Second, true: 200 * time.Millisecond} {
		p := newTestSupervisor(&fakeOrigins{gone: gone})
		for at := start; at.Before(last); {
			at = at.Add(40 * time.Millisecond)
			p.stall.Observe(at)
		}
		conn := &upstreamSession{link: &proxy.Link{Origin: "a"}, sup: p, hasAlternative: func() bool { return true }}
		if conn.checkStall(start, last.Add(want)) != nil ||
			!errors.Is(conn.checkStall(start, last.Add(want+time.Millisecond)), errStalled) {
			t.Errorf("origin reported down: %v: the stall threshold is not %v", gone, want)
		}
	}
}

// A pause of the edge itself, or of the peer that it has pulled from, does not delay a later failover.
func TestEarlierPauseDoesNotDelayAFailover(t *testing.T) {
	const frame = 200 * time.Millisecond
	for _, pause := range []time.Duration{3 * frame, 2 * time.Second, 4 * time.Second, 12 * time.Second} {
		conn, now := newIdleConnection(t), time.Now()
		conn.sup, conn.hasAlternative = newTestSupervisor(&fakeOrigins{}), func() bool { return true }
		conn.sup.cfg.Timeout, conn.watchedSince = 5*time.Second, now
		for _, gap := range []time.Duration{0, pause, pause} {
			now = now.Add(gap)
			for range 25 * time.Second / frame {
				now = now.Add(frame)
				trialPullSink{conn}.Packet(0, nil, now)
			}
		}
		var silence time.Duration
		for conn.checkSilence(now.Add(silence)) == nil {
			silence += stallCheckInterval
		}
		if want := time.Second + stallCheckInterval; silence != want {
			t.Errorf("25 s after a pause of %v, a hung source is left after %v, want %v", pause, silence, want)
		}
	}
}

// A source that hangs soon after its first viewer has come is left as quickly as later, unless it sends in bursts.
func TestStallOfANewPull(t *testing.T) {
	const frame = 200 * time.Millisecond
	for _, c := range []struct {
		name           string
		cached, frames int // at once, and in all
		gap, want      time.Duration
	}{
		{"real time", 1, 12, frame, time.Second},
		{"real time for a moment", 1, 3, frame, time.Second},
		{"real time after a cached GOP", 10, 15, frame, time.Second},
		{"a burst on a narrow link", 1, 20, frame / 2, 5 * time.Second},
	} {
		conn, now := newIdleConnection(t), time.Now()
		conn.sup, conn.hasAlternative = newTestSupervisor(&fakeOrigins{}), func() bool { return true }
		conn.flow, conn.tsTrack = flow.NewFanoutPool(0, 0).New(conn.sdp), -1
		for i := range c.frames {
			if i >= c.cached {
				now = now.Add(c.gap)
			}
			pkt := binary.BigEndian.AppendUint32([]byte{0x80, 96, 0, byte(i)}, uint32(i)*18000)
			conn.Packet(0, append(pkt, 0, 0, 0, 1, 0x41, 0), now)
		}
		if conn.checkStall(now, now.Add(c.want)) != nil || conn.checkStall(now, now.Add(c.want+frame)) == nil {
			t.Errorf("%s: the source is not left after %v", c.name, c.want)
		}
		conn.flow.End(now)
	}
}

// A move starts if an origin drains, sends REDIRECT, or responds to a keepalive with 503.
func TestLeavesDrainingOrigin(t *testing.T) {
	f := func(what string, other bool, trigger func(o *fakeOrigin, leave chan struct{}), want error) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.sdp = sdpHead + sdpH264
			p := o.supervisor()
			leave := make(chan struct{})
			dial := func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
				l, err := o.dial(ctx, w)
				l.Leave = leave
				return l, err
			}
			origins := &fakeOrigins{Upstream: &proxytest.Upstream{DialFunc: dial}, hasOther: other}
			p.feed.Upstream, p.feed.Origins = origins, origins
			conn, err := p.describe(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			in := flow.NewFanoutPool(0, 0).New(conn.sdp)
			if err := errors.Join(conn.setUp(t.Context()), conn.play(t.Context(), in)); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(time.Second, func() { trigger(o, leave) })
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if err := conn.watch(ctx); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
			conn.close()
			in.End(time.Now())
			o.close()
		})
	}
	redirect := func(o *fakeOrigin, _ chan struct{}) {
		o.mu.Lock()
		defer o.mu.Unlock()
		io.WriteString(o.conns[0],
			"REDIRECT rtsp://origin/cam RTSP/1.0\r\nCSeq: 1\r\nLocation: rtsp://other/cam\r\n\r\n") //nolint:errcheck
	}
	busy := func(o *fakeOrigin, _ chan struct{}) {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.codes["OPTIONS"], o.codes["GET_PARAMETER"] = 503, 503
	}
	f("draining", false, func(_ *fakeOrigin, leave chan struct{}) { close(leave) }, moveError{})
	f("REDIRECT", true, redirect, moveError{})
	f("503 to a keepalive", true, busy, moveError{})
	f("503 without an alternative", false, busy, context.DeadlineExceeded)
}

// newIdleConnection returns a connection without a source, with a video, an audio and a metadata track.
func newIdleConnection(t *testing.T) *upstreamSession {
	return &upstreamSession{
		sdp: parseSDP(t, sdpThreeTracks), sup: newTestSupervisor(nil), lastPacket: make([]moment.Time, 3),
		link: &proxy.Link{}, features: live.SourceFeatures{Handshake: idleCamera{}},
		hasAlternative: func() bool { return false },
	}
}

// An idleCamera marks a source as RTSP.
type idleCamera struct{ live.HandshakeSource }

// A pause is waited out if a new connection would only lead to the same encoder.
func TestPauseOfARelayedEncoderIsNoTimeout(t *testing.T) {
	start := time.Now()
	conn := newIdleConnection(t)
	conn.features.Handshake = nil
	conn.lastPacket[0].Store(start)
	conn.lastPacket[1].Store(start.Add(time.Minute))
	if err := conn.checkTimeout(start, start.Add(time.Minute)); err != nil {
		t.Errorf("an RTMP source whose audio goes on: %v", err)
	}
	conn.hasAlternative = func() bool { return true }
	if conn.checkTimeout(start, start.Add(time.Minute)) == nil {
		t.Error("a source without video is kept, although there is another")
	}

	conn = newIdleConnection(t)
	conn.link.Mark, conn.sup.feed.StreamKey = "peer", live.InputKey("/live/a", "1")
	conn.lastPacket[0].Store(start)
	if err := conn.checkTimeout(start, start.Add(30*time.Second)); err != nil {
		t.Errorf("a publisher at another edge: %v", err)
	}
	if conn.checkTimeout(start, start.Add(31*time.Second)) == nil {
		t.Error("a silent edge is kept for longer than the reconnect timeout")
	}
}

func TestMediaTimeout(t *testing.T) {
	start := time.Now()
	f := func(what string, after time.Duration, want bool, delivered ...time.Duration) {
		t.Helper()
		conn := newIdleConnection(t)
		for i, d := range delivered {
			if d > 0 {
				conn.lastPacket[i].Store(start.Add(d))
			}
		}
		if err := conn.checkTimeout(start, start.Add(after)); (err != nil) != want {
			t.Errorf("%s: %v", what, err)
		}
	}
	const s = time.Second // the default Timeout of newTestPuller
	f("no media yet", s, false)
	f("no media for too long", s+1, true)
	f("all tracks active", 100*s, false, 100*s, 100*s, 100*s)
	f("some tracks never started", 100*s, false, 100*s, 0, 0)
	f("all stopped", 100*s+1, true, 99*s, 99*s, 99*s)
	f("video stopped", 102*s+1, true, 100*s, 102*s, 102*s)
	f("video pauses", 102*s, false, 100*s, 102*s, 102*s)
	f("audio stopped", 200*s, false, 200*s, 1*s, 200*s)
	f("metadata stopped", 200*s, false, 200*s, 200*s, 1*s)
}

// The audio of a camera with one frame in 2 s stops, while another origin is available.
func TestAudioPauseIsNoStall(t *testing.T) {
	conn := newIdleConnection(t)
	conn.link, conn.hasAlternative = &proxy.Link{LastMedia: new(moment.Time)}, func() bool { return true }
	conn.sup = newTestSupervisor(&fakeOrigins{})
	start := time.Now()
	for d := time.Duration(0); d <= time.Minute; d += stallCheckInterval {
		now := start.Add(d)
		for track, delivers := range []bool{d%(2*time.Second) == 0, d < 5*time.Second} {
			if delivers {
				conn.lastPacket[track].Store(now)
				conn.sup.stall.Observe(now)
			}
		}
		conn.observeTracks()
		if err := conn.checkStall(start, now); err != nil {
			t.Fatalf("after %v: %v", d, err)
		}
	}
	if d := conn.link.LastMedia.Load().Sub(start); d != time.Minute {
		t.Errorf("the upstream knows of media after %v, want 1m", d)
	}
}

// watch returns promptly when a source sends no media or disconnects, but not when it changes its SSRC.
func TestWatchDetectsLostSource(t *testing.T) {
	f := func(what string, set func(o *fakeOrigin), after func(o *fakeOrigin), soonest, latest time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.sdp = sdpHead + sdpH264
			set(o)
			conn, err := o.supervisor().describe(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			in := flow.NewFanoutPool(0, 0).New(conn.sdp)
			if err := errors.Join(conn.setUp(t.Context()), conn.play(t.Context(), in)); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			go after(o)
			err = conn.watch(t.Context())
			if took := time.Since(start); err == nil || took < soonest || took > latest {
				t.Errorf("%s: lost after %v (%v), want %v to %v", what, took, err, soonest, latest)
			}
			conn.close()
			in.End(time.Now())
			o.close()
		})
	}
	nothing := func(*fakeOrigin) {}
	f("no media", func(o *fakeOrigin) { o.sendsNothing = true }, nothing, time.Second, 1500*time.Millisecond)
	f("a frame every 10 s", func(o *fakeOrigin) { o.frameInterval = 10 * time.Second }, nothing, time.Second,
		1500*time.Millisecond)
	f("disconnects after a minute", nothing, func(o *fakeOrigin) { <-time.After(time.Minute); o.kill(true) },
		time.Minute, time.Minute+time.Second)
	f("changes its SSRC", nothing, func(o *fakeOrigin) {
		<-time.After(7 * time.Second)
		o.sendOtherSSRC(40)
		<-time.After(10 * time.Second)
		o.kill(true)
	}, 17*time.Second, 17100*time.Millisecond)
}

// After an RTCP BYE, the feed reconnects without waiting for the media timeout.
func TestByeTriggersReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264
		f := startFeed(t, o, testOptions{})
		f.addViewer()
		<-time.After(2 * time.Second)
		o.mu.Lock()
		c := o.conns[0]
		o.mu.Unlock()
		at := time.Now()
		c.Write([]byte{'$', 1, 0, 16, 0x80, 201, 0, 1, 0, 0, 0, 42, 0x81, 203, 0, 1, 0, 0, 0, 42}) //nolint:errcheck
		o.pause(true)
		<-time.After(150 * time.Millisecond)
		o.mu.Lock()
		defer o.mu.Unlock()
		if n := len(o.dials); n != 2 {
			t.Errorf("%d dials %v after the BYE, want 2", n, time.Since(at))
		}
	})
}

type bufferingSource struct {
	live.BufferingSource
	isBuffering bool
}

func (s *bufferingSource) IsBuffering() bool { return s.isBuffering }

func TestBufferingIsNoTimeout(t *testing.T) {
	start, conn, source := time.Now(), newIdleConnection(t), &bufferingSource{}
	conn.features.Buffering, conn.watchedSince = source, start
	for _, step := range []struct {
		after               time.Duration
		isBuffering, hasErr bool
	}{{10 * time.Second, true, false}, {11 * time.Second, false, false}, {20 * time.Second, true, false},
		{21 * time.Second, false, true}} {
		source.isBuffering = step.isBuffering
		if err := conn.checkSilence(start.Add(step.after)); (err != nil) != step.hasErr {
			t.Errorf("after %v: %v", step.after, err)
		}
	}
}

// A drainingPool is an originPool whose first origin drains once leave is closed.
type drainingPool struct {
	*originPool
	leave    chan struct{}
	isSource bool
	open     live.OpenSourceFunc // nil for RTSP

	isRemoved, isResumed atomic.Bool // what has become of the first origin
}

// A drainingConn is a handoverConn to the first origin of a pool.
type drainingConn struct {
	net.Conn
	pool *drainingPool
}

func (c drainingConn) IsOriginRemoved() bool { return c.pool.isRemoved.Load() }

func (c drainingConn) CancelHandover() <-chan struct{} {
	if c.pool.isResumed.Load() {
		return make(chan struct{})
	}
	return nil
}

func (s *drainingPool) Source(string) bool { return s.isSource }

func (s *drainingPool) Others(path string, than ...string) bool {
	return s.originPool.Others(path, append([]string{"0"}, than...)...)
}

func (s *drainingPool) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if proxy.IsClosed(s.leave) {
		w.Avoid = append([]string{"0"}, w.Avoid...)
		return s.originPool.DialRTSP(ctx, w)
	}
	link, err := s.originPool.DialRTSP(ctx, w)
	link.Conn, link.Leave = drainingConn{link.Conn, s}, s.leave
	return link, err
}

// drain opens /cam with one viewer, and drains its origin two seconds later.
func (s *drainingPool) drain(t *testing.T) *openedFeed {
	for _, o := range s.origins {
		t.Cleanup(o.close)
	}
	s.leave = make(chan struct{})
	n := newNode(t, defaultTimeouts, s)
	if s.open != nil {
		n.cfg.Open = s.open
	}
	f := n.open(t, "/cam")
	f.addViewer()
	proxy.Sleep(t.Context(), 2*time.Second)
	close(s.leave)
	return f
}

func TestDrainKeepsOriginUntilAnotherDelivers(t *testing.T) {
	f := func(name string, origins int, want string, change func(second *fakeOrigin)) {
		synctest.Test(t, func(t *testing.T) {
			pool := &drainingPool{originPool: newOriginPool(origins)}
			change(pool.origins[1])
			feed := pool.drain(t)
			for range 400 {
				proxy.Sleep(t.Context(), 100*time.Millisecond)
				if d := time.Since(feed.Flow.Arrivals().Video); d > 2*pool.origins[0].frameInterval {
					t.Fatalf("%s: no video for %v", name, d)
				}
			}
			hasLeft := pool.origins[0].count("TEARDOWN") > 0
			if got := feed.Origin().Name; got != want || hasLeft != (want != "0") {
				t.Errorf("%s: the stream is at origin %s, want %s; has left the first: %v", name, got, want, hasLeft)
			}
		})
	}
	f("a replica", 2, "1", func(*fakeOrigin) {})
	f("a slow response", 2, "1", func(o *fakeOrigin) { o.wakeAt = "DESCRIBE" })
	f("slow media", 2, "1", func(o *fakeOrigin) { o.wakeAt = "media" })
	for name, fault := range map[string]func(*fakeOrigin){
		"no such stream": func(o *fakeOrigin) { o.codes["DESCRIBE"] = 404 },
		"full":           func(o *fakeOrigin) { o.codes["SETUP"] = 453 },
		"no media":       func(o *fakeOrigin) { o.sendsNothing = true },
		"other tracks":   func(o *fakeOrigin) { o.sdp = sdpHead + sdpH261 },
	} {
		f(name, 2, "0", fault)
		f(name+" before a replica", 3, "2", fault)
	}
}

// The operator's new URL takes effect even if viewers must reconnect for it.
func TestSourceLeavesOldURLForOtherTracks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &drainingPool{originPool: newOriginPool(2), isSource: true}
		pool.origins[1].sdp = sdpHead + sdpH261
		feed := pool.drain(t)
		proxy.Sleep(t.Context(), time.Second)
		if feed.State() != live.Ended {
			t.Errorf("the feed is %v at origin %s", feed.State(), feed.Origin().Name)
		}
	})
}

// If a drained origin stops during a move to a silent one, the failover to a third does not wait for that move.
func TestDrainedOriginStopsDuringMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &drainingPool{originPool: newOriginPool(3)}
		pool.origins[1].sendsNothing = true
		feed := pool.drain(t)
		proxy.Sleep(t.Context(), time.Second)
		pool.origins[0].kill(true)
		if got := timeToMedia(t, feed, time.Now()); got != int(failoverTimeout.Seconds()) {
			t.Errorf("media after %d s, want %v", got, failoverTimeout)
		}
	})
}

// A resumingSource takes its position from the previous one, as Icecast, FLV and HLS sources do.
type resumingSource struct {
	t        *testing.T
	isClosed atomic.Bool
	follows  *atomic.Int32 // counts the sources that have followed a closed one
}

func (s *resumingSource) Features() live.SourceFeatures {
	return live.SourceFeatures{Resumable: s}
}

func (s *resumingSource) Description() *sdp.Session { return parseSDP(s.t, sdpHead+sdpH264) }
func (s *resumingSource) Close()                    { s.isClosed.Store(true) }

func (s *resumingSource) Follow(previous live.ResumableSource) {
	if p, ok := previous.(*resumingSource); ok && p.isClosed.Load() {
		s.follows.Add(1)
	}
}

func (s *resumingSource) Run(ctx context.Context, to live.Sink) error {
	for n := uint32(0); proxy.Sleep(ctx, 40*time.Millisecond); n++ {
		to.Packet(0, keyframePacket(n)[4:], time.Now())
	}
	return ctx.Err()
}

func TestDrainResumesWhereOldSourceHasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var follows atomic.Int32
		pool := &drainingPool{originPool: newOriginPool(2)}
		pool.open = func(context.Context, *proxy.Link, live.OpenSourceOptions) (live.Source, error) {
			return &resumingSource{t: t, follows: &follows}, nil
		}
		feed := pool.drain(t)
		proxy.Sleep(t.Context(), time.Second)
		if follows.Load() != 1 || feed.Origin().Name != "1" || timeToMedia(t, feed, time.Now()) != 0 {
			t.Errorf("%d sources have resumed, and the stream is at origin %s", follows.Load(), feed.Origin().Name)
		}
	})
}

func TestOnlyDrainKeepsLookingForReplacement(t *testing.T) {
	for _, state := range []string{"drained", "removed", "resumed"} {
		synctest.Test(t, func(t *testing.T) {
			pool := &drainingPool{originPool: newOriginPool(2)}
			pool.origins[1].codes["DESCRIBE"] = 404
			feed := pool.drain(t)
			proxy.Sleep(t.Context(), time.Second)
			pool.isRemoved.Store(state == "removed")
			pool.isResumed.Store(state == "resumed")
			proxy.Sleep(t.Context(), time.Minute)
			before := pool.origins[1].count("DESCRIBE")
			proxy.Sleep(t.Context(), time.Minute)
			isLooking, hasEnded := pool.origins[1].count("DESCRIBE") > before, feed.State() == live.Ended
			if isLooking != (state == "drained") || hasEnded != (state == "removed") {
				t.Errorf("%s: the feed is %v; looks for another origin: %v", state, feed.State(), isLooking)
			}
		})
	}
}
