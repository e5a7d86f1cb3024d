package rtspcache

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/playout"
)

// A seek starts at the preceding keyframe, and opens no session for what is cached.
func TestSeekStartsAtKeyframe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFixture(t, 60, 1<<30, 20*time.Second)
		p := c.newPlayer(t)
		f := func(to, wait time.Duration, from int, sessions int) {
			t.Helper()
			proxytest.Must(t, p.watch(to, wait))
			if first := p.next - p.frames; first != from*frameRate || p.stalled > playout.RecordingSegmentDuration {
				t.Errorf("a seek to %v starts at frame %d, want %d; stalled for %v", to, first,
					from*frameRate, p.stalled)
			}
			if c.totalSessions() != sessions {
				t.Errorf("after a seek to %v there were %d sessions, want %d", to, c.totalSessions(), sessions)
			}
			p.frames, p.stalled = 0, 0
		}
		f(0, 15*time.Second, 0, 1)
		f(5*time.Second, time.Second, 4, 1)
		f(12900*time.Millisecond, 4*time.Second, 12, 1)
		f(41*time.Second, 3*time.Second, 40, 2)
		f(13*time.Second, time.Second, 12, 3) // the first session has ended, so a new one continues it
		f(43*time.Second, 17500*time.Millisecond, 42, 4)
	})
}

// Frames get the right times despite a wrong RTP-Info after a seek, even near the start of the recording.
func TestWrongRTPInfoAfterSeek(t *testing.T) {
	for _, to := range []int{2, 4, 6, 30} {
		synctest.Test(t, func(t *testing.T) {
			c := newFixture(t, 60, 1<<30, 20*time.Second)
			c.isGStreamer = true
			p := c.newPlayer(t)
			proxytest.Must(t, p.watch(time.Duration(to)*time.Second, 5*time.Second))
			if first := p.next - p.frames; first != to*frameRate || p.stalled > 0 {
				t.Errorf("a seek to %d s starts at frame %d, want %d; stalled for %v", to, first,
					to*frameRate, p.stalled)
			}
		})
	}
}

// When the first reader leaves, those that follow keep its session.
func TestSessionOutlivesFirstReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFixture(t, 60, 1<<30, 20*time.Second)
		var playing sync.WaitGroup
		for n := range 4 {
			playing.Go(func() {
				p := c.newPlayer(t)
				if n < 3 {
					proxytest.Must(t, p.watch(0, 17*time.Second))
					return
				}
				proxytest.Must(t, p.watch(0, 0))
				if p.frames != 60*frameRate || p.stalled > 0 {
					t.Errorf("%d frames, stalled for %v", p.frames, p.stalled)
				}
			})
			time.Sleep(5 * time.Second)
		}
		playing.Wait()
		if c.totalSessions() != 1 {
			t.Errorf("%d sessions at the origin", c.totalSessions())
		}
		time.Sleep(time.Minute)
		if n := c.Sessions(); n > 0 || c.activeSessions() > 0 {
			t.Errorf("%d sessions without a reader", n)
		}
	})
}

// A late reader starts at once from the pinned segments, however slow the origin is. A second session fills the gap up
// to the cached part. No frame is lost or repeated where the sessions meet, although their timestamps differ.
func TestLateReaderIsPatched(t *testing.T) {
	for _, following := range []time.Duration{
		0, time.Millisecond, 47 * time.Millisecond, 48 * time.Millisecond, 49 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) { testPatching(t, following) })
	}
}

func testPatching(t *testing.T, following time.Duration) {
	c := newFixture(t, 120, 1<<30, 10*time.Second)
	c.set(func() { c.frameOffset = following })
	var playing sync.WaitGroup
	watch := func(maxWait time.Duration) {
		p := c.newPlayer(t)
		start := time.Now()
		proxytest.Must(t, p.watch(0, 0))
		if waited := p.firstFrameAt.Sub(start); waited > maxWait {
			t.Errorf("the first frame arrived after %v", waited)
		}
		if took := time.Since(start); p.frames != 120*frameRate || p.stalled > 0 || took > 121*time.Second {
			t.Errorf("%d frames in %v, stalled for %v", p.frames, took, p.stalled)
		}
	}
	playing.Go(func() { watch(time.Second) })
	time.Sleep(50 * time.Second)
	c.set(func() { c.startDelay = 3 * time.Second })
	playing.Go(func() { watch(0) })
	time.Sleep(40 * time.Second)
	c.set(func() {
		if c.playing != 1 || !slices.Equal(c.from, []string{"0", "8"}) {
			t.Errorf("%d sessions play, which began at %v", c.playing, c.from)
		}
	})
	playing.Wait()
	if c.totalSessions() != 2 {
		t.Errorf("%d sessions at the origin", c.totalSessions())
	}
}

// The cache stays within its size. A reader whose segments were evicted gets its own session.
func TestCacheSizeIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 40 * 2500 // bytes; a second has 20 frames of 117 bytes
		c := newFixture(t, 120, size, 20*time.Second)
		var playing sync.WaitGroup
		for range 6 {
			playing.Go(func() {
				p := c.newPlayer(t)
				proxytest.Must(t, p.watch(0, 0))
				if p.frames != 120*frameRate || p.stalled > 0 {
					t.Errorf("%d frames, stalled for %v", p.frames, p.stalled)
				}
			})
			for range 18 {
				time.Sleep(time.Second)
				if n := c.Used(); n > size {
					t.Errorf("%d bytes are in memory", n)
				}
			}
		}
		playing.Wait()
		if c.totalSessions() < 2 || c.totalSessions() > 12 {
			t.Errorf("%d sessions at the origin", c.totalSessions())
		}
	})
}

// When the cache holds only what readers need at once, new positions are refused, and existing readers never stall.
func TestFullCacheRefusesNewPositions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const table = 700 * 4 * 8
		const size = 15*3500 + table // bytes; a second has 20 packets in 4 segments
		c := newFixture(t, 700, size, 20*time.Second)
		var playing sync.WaitGroup
		var refused atomic.Int32
		for n := range 40 {
			playing.Go(func() {
				p := c.newPlayer(t)
				err := p.watch(time.Duration(15*n)*time.Second, time.Minute)
				if r := (*proxy.Refusal)(nil); errors.As(err, &r) && r.Reason == proxy.Full {
					refused.Add(1)
					return
				}
				proxytest.Must(t, err)
				if p.frames < 58*frameRate || p.stalled > 0 {
					t.Errorf("%d frames, stalled for %v", p.frames, p.stalled)
				}
			})
			time.Sleep(time.Second)
			if n := c.Used(); n > size*5/4 {
				t.Errorf("%d bytes are in memory", n)
			}
		}
		playing.Wait()
		if n := refused.Load(); n < 5 || n > 35 {
			t.Errorf("%d of 40 viewers were refused", n)
		}
		time.Sleep(time.Minute)
		if n := c.Used() - table; n > (size-table)/2 {
			t.Errorf("%d bytes cached without a reader", n)
		}
	})
}

// Readers cope with origins that are limited, that misreport a recording, or that fail.
func TestOriginFaults(t *testing.T) {
	f := func(what string, do func(t *testing.T, c *fixture, p *player)) {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFixture(t, 60, 1<<30, 20*time.Second)
				do(t, c, c.newPlayer(t))
			})
		})
	}
	refused := func(t *testing.T, err error, want proxy.Reason) {
		t.Helper()
		if r := (*proxy.Refusal)(nil); !errors.As(err, &r) || r.Reason != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	f("session limit", func(t *testing.T, c *fixture, p *player) {
		c.set(func() { c.maxSessions = 1 })
		var playing sync.WaitGroup
		defer playing.Wait()
		playing.Go(func() { proxytest.Must(t, p.watch(0, 0)) })
		time.Sleep(5 * time.Second)
		second := c.newPlayer(t)
		refused(t, second.watch(40*time.Second, time.Second), proxy.Full)
		proxytest.Must(t, second.watch(2*time.Second, 30*time.Second))
		if second.stalled > 0 {
			t.Errorf("a reader of cached segments stalled for %v", second.stalled)
		}
	})
	for _, code := range []int{457, 501} {
		f("no seeking", func(t *testing.T, c *fixture, p *player) {
			c.set(func() { c.seekStatus = code })
			proxytest.Must(t, p.watch(0, 15*time.Second))
			time.Sleep(time.Minute)
			refused(t, p.watch(40*time.Second, time.Second), proxy.BadRange)
			p = c.newPlayer(t) // the start is cached, and the rest is played from 0
			proxytest.Must(t, p.watch(0, 0))
			if p.frames != 60*frameRate || p.stalled > 2*time.Second {
				t.Errorf("%d frames, stalled for %v", p.frames, p.stalled)
			}
		})
	}
	f("no seeking, and the reader leaves while waiting", func(t *testing.T, c *fixture, p *player) {
		c.set(func() { c.seekStatus = 457 })
		proxytest.Must(t, p.watch(0, 30*time.Second))
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		p.run(ctx) //nolint:errcheck // it times out while waiting
		if c.activeSessions() != 1 {
			t.Errorf("%d sessions for a reader that resumed, want 1", c.activeSessions())
		}
		time.Sleep(6 * time.Second)
		if c.activeSessions() != 0 {
			t.Errorf("%d sessions without a reader", c.activeSessions())
		}
	})
	f("seek refused near the end", func(t *testing.T, c *fixture, p *player) {
		for _, end := range []time.Duration{59500 * time.Millisecond, 55 * time.Second} {
			c.set(func() { c.seekStatus = 457 })
			refused(t, p.watch(end, time.Second), proxy.BadRange)
			c.set(func() { c.seekStatus = 0 })
			proxytest.Must(t, p.watch(end-20*time.Second, time.Second)) // other seeks still work
		}
	})
	f("negative offset", func(t *testing.T, c *fixture, p *player) {
		proxytest.Must(t, p.watch(-time.Second, 2*time.Second))
		if p.next != p.frames || p.frames < frameRate {
			t.Errorf("%d frames, the last being %d", p.frames, p.next-1)
		}
	})
	f("shorter than declared", func(t *testing.T, c *fixture, p *player) {
		c.set(func() { c.actualSeconds = 31 })
		start := time.Now()
		proxytest.Must(t, p.watch(0, 0))
		if took := time.Since(start); p.frames != 31*frameRate || took > 40*time.Second {
			t.Errorf("%d frames, ended after %v", p.frames, took)
		}
	})
	f("no BYE", func(t *testing.T, c *fixture, p *player) {
		c.set(func() { c.omitsBye = true })
		start := time.Now()
		proxytest.Must(t, p.watch(0, 0))
		if took := time.Since(start); p.frames != 60*frameRate || took > 65*time.Second {
			t.Errorf("%d frames, ended after %v", p.frames, took)
		}
	})
	f("longer than declared", func(t *testing.T, c *fixture, p *player) {
		c.set(func() { c.actualSeconds = 70 })
		proxytest.Must(t, p.watch(50*time.Second, 0))
		if p.next < 60*frameRate || p.next > 60*frameRate+1 {
			t.Errorf("the last frame was %d", p.next-1)
		}
	})
	f("replacement found by Check", func(t *testing.T, c *fixture, p *player) {
		proxytest.Must(t, p.watch(0, 5*time.Second))
		c.set(func() { c.seconds = 50 })
		proxytest.Must(t, c.Check(t.Context(), time.Minute)) // the last check is still fresh
		time.Sleep(time.Minute)
		if err := c.Check(t.Context(), time.Minute); !errors.Is(err, ErrChanged) {
			t.Errorf("Check = %v, want ErrChanged", err)
		}
	})
	f("replacement found by a seek", func(t *testing.T, c *fixture, p *player) {
		proxytest.Must(t, p.watch(0, 5*time.Second))
		c.set(func() { c.seconds = 50 })
		if err := p.watch(30*time.Second, time.Second); !errors.Is(err, ErrChanged) {
			t.Errorf("got %v, want ErrChanged", err)
		}
		if err := c.Check(t.Context(), time.Minute); !errors.Is(err, ErrChanged) {
			t.Errorf("Check = %v, want ErrChanged", err)
		}
	})
	f("still recording", func(t *testing.T, c *fixture, p *player) {
		c.set(func() { c.seconds += 5 })
		proxytest.Must(t, p.watch(0, 30*time.Second))
		proxytest.Must(t, c.Check(t.Context(), time.Minute))
		time.Sleep(30 * time.Second)
		if err := c.Check(t.Context(), time.Minute); !errors.Is(err, ErrChanged) {
			t.Errorf("Check = %v, want ErrChanged for a longer recording", err)
		}
		proxytest.Must(t, p.watch(45*time.Second, 0))
	})
	f("one empty session", func(t *testing.T, c *fixture, p *player) {
		c.set(func() { c.actualSeconds = 1 })
		p.watch(30*time.Second, 0) //nolint:errcheck // either result is fine
		c.set(func() { c.actualSeconds = 0 })
		time.Sleep(time.Minute)
		proxytest.Must(t, c.Check(t.Context(), time.Minute))
		p.frames = 0
		if proxytest.Must(t, p.watch(0, 0)); p.frames != 60*frameRate {
			t.Errorf("%d frames", p.frames)
		}
	})
	f("stall", func(t *testing.T, c *fixture, p *player) {
		time.AfterFunc(20*time.Second, func() { c.set(func() { c.nextStall = 6 * time.Second }) })
		proxytest.Must(t, p.watch(0, 0))
		if p.frames != 60*frameRate || c.totalSessions() != 1 || p.stalled > 7*time.Second {
			t.Errorf("%d frames in %d sessions, stalled for %v", p.frames, c.totalSessions(), p.stalled)
		}
	})
	f("outage", func(t *testing.T, c *fixture, p *player) {
		time.AfterFunc(20*time.Second, c.disconnect)
		time.AfterFunc(25*time.Second, func() { c.set(func() { c.isDown = false }) })
		proxytest.Must(t, p.watch(0, 0))
		if p.frames != 60*frameRate || p.stalled < 4*time.Second || p.stalled > 10*time.Second {
			t.Errorf("%d frames, stalled for %v", p.frames, p.stalled)
		}
	})
}
