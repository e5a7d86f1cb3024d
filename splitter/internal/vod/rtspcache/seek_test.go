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

// Viewers are exactly where they want to be: at the key frame before. What is in memory costs the origin nothing.
func TestSeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, 60, 1<<30, 20*time.Second)
		p := c.enter(t)
		f := func(to, wait time.Duration, from int, sessions int) {
			t.Helper()
			proxytest.Must(t, p.watch(to, wait))
			if first := p.next - p.pictures; first != from*pictures || p.late > playout.RecordingSegmentDuration {
				t.Errorf("who goes to %v begins with picture %d, want %d; stopped for %v", to, first, from*pictures, p.late)
			}
			if c.played() != sessions {
				t.Errorf("after a way to %v there were %d sessions, want %d", to, c.played(), sessions)
			}
			p.pictures, p.late = 0, 0
		}
		f(0, 15*time.Second, 0, 1)
		f(5*time.Second, time.Second, 4, 1)
		f(12900*time.Millisecond, 4*time.Second, 12, 1)
		f(41*time.Second, 3*time.Second, 40, 2)
		f(13*time.Second, time.Second, 12, 3) // the first session has ended, and another one is to go on with it
		f(43*time.Second, 17500*time.Millisecond, 42, 4)
	})
}

// An origin may tell a wrong time stamp after a seek. The pictures are where they belong all the same, near the beginning, too.
func TestWrongStamp(t *testing.T) {
	for _, to := range []int{2, 4, 6, 30} {
		synctest.Test(t, func(t *testing.T) {
			c := open(t, 60, 1<<30, 20*time.Second)
			c.gst = true
			p := c.enter(t)
			proxytest.Must(t, p.watch(time.Duration(to)*time.Second, 5*time.Second))
			if first := p.next - p.pictures; first != to*pictures || p.late > 0 {
				t.Errorf("who goes to second %d begins with picture %d, want %d; stopped for %v", to, first, to*pictures, p.late)
			}
		})
	}
}

// When who came first leaves, those behind them go on with their session.
func TestLeaderLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, 60, 1<<30, 20*time.Second)
		var playing sync.WaitGroup
		for n := range 4 {
			playing.Go(func() {
				p := c.enter(t)
				if n < 3 {
					proxytest.Must(t, p.watch(0, 17*time.Second))
					return
				}
				proxytest.Must(t, p.watch(0, 0))
				if p.pictures != 60*pictures || p.late > 0 {
					t.Errorf("%d pictures have come, with stops of %v", p.pictures, p.late)
				}
			})
			time.Sleep(5 * time.Second)
		}
		playing.Wait()
		if c.played() != 1 {
			t.Errorf("the origin has played %d times", c.played())
		}
		time.Sleep(time.Minute)
		if n := c.Sessions(); n > 0 || c.plays() > 0 {
			t.Errorf("%d sessions go on with nobody there", n)
		}
	})
}

// Who comes late begins at once with the beginning, which is kept, however slow the origin is. A session brings what follows, up to
// where the others are. No picture is lost or comes twice where sessions meet, though they do not tell its time alike.
func TestPatch(t *testing.T) {
	for _, later := range []time.Duration{0, time.Millisecond, 47 * time.Millisecond, 48 * time.Millisecond, 49 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) { patches(t, later) })
	}
}

func patches(t *testing.T, later time.Duration) {
	c := open(t, 120, 1<<30, 10*time.Second)
	c.set(func() { c.later = later })
	var playing sync.WaitGroup
	watch := func(patience time.Duration) {
		p := c.enter(t)
		start := time.Now()
		proxytest.Must(t, p.watch(0, 0))
		if waited := p.came.Sub(start); waited > patience {
			t.Errorf("the first picture has come after %v", waited)
		}
		if took := time.Since(start); p.pictures != 120*pictures || p.late > 0 || took > 121*time.Second {
			t.Errorf("%d pictures have come in %v, with stops of %v", p.pictures, took, p.late)
		}
	}
	playing.Go(func() { watch(time.Second) })
	time.Sleep(50 * time.Second)
	c.set(func() { c.slow = 3 * time.Second })
	playing.Go(func() { watch(0) })
	time.Sleep(40 * time.Second)
	c.set(func() {
		if c.playing != 1 || !slices.Equal(c.from, []string{"0", "8"}) {
			t.Errorf("%d sessions play, which began at %v", c.playing, c.from)
		}
	})
	playing.Wait()
	if c.played() != 2 {
		t.Errorf("the origin has played %d times", c.played())
	}
}

// Memory is bounded. Who does not find what they need has a session of their own.
func TestRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 40 * 2500 // bytes; a second has 20 pictures of 117 bytes
		c := open(t, 120, size, 20*time.Second)
		var playing sync.WaitGroup
		for range 6 {
			playing.Go(func() {
				p := c.enter(t)
				proxytest.Must(t, p.watch(0, 0))
				if p.pictures != 120*pictures || p.late > 0 {
					t.Errorf("%d pictures have come, with stops of %v", p.pictures, p.late)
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
		if c.played() < 2 || c.played() > 12 {
			t.Errorf("the origin has played %d times", c.played())
		}
	})
}

// Where memory has no room for what viewers need at once, nobody gets a place that needs more. Who has one is not disturbed.
func TestFullRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const table = 700 * 4 * 8
		const size = 15*3500 + table // bytes; a second has 20 packets in 4 pieces
		c := open(t, 700, size, 20*time.Second)
		var playing sync.WaitGroup
		var refused atomic.Int32
		for n := range 40 {
			playing.Go(func() {
				p := c.enter(t)
				err := p.watch(time.Duration(15*n)*time.Second, time.Minute)
				if r := (*proxy.Refusal)(nil); errors.As(err, &r) && r.Reason == proxy.Full {
					refused.Add(1)
					return
				}
				proxytest.Must(t, err)
				if p.pictures < 58*pictures || p.late > 0 {
					t.Errorf("%d pictures have come, with stops of %v", p.pictures, p.late)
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
			t.Errorf("%d bytes are kept with nobody there", n)
		}
	})
}

// What an origin does that is not quite as it should be.
func TestFaults(t *testing.T) {
	f := func(what string, do func(t *testing.T, c *cinema, p *player)) {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := open(t, 60, 1<<30, 20*time.Second)
				do(t, c, c.enter(t))
			})
		})
	}
	refused := func(t *testing.T, err error, want proxy.Reason) {
		t.Helper()
		if r := (*proxy.Refusal)(nil); !errors.As(err, &r) || r.Reason != want {
			t.Errorf("refused by %v, want %s", err, want)
		}
	}
	f("it plays so many sessions only", func(t *testing.T, c *cinema, p *player) {
		c.set(func() { c.most = 1 })
		var playing sync.WaitGroup
		defer playing.Wait()
		playing.Go(func() { proxytest.Must(t, p.watch(0, 0)) })
		time.Sleep(5 * time.Second)
		second := c.enter(t)
		refused(t, second.watch(40*time.Second, time.Second), proxy.Full)
		proxytest.Must(t, second.watch(2*time.Second, 30*time.Second))
		if second.late > 0 {
			t.Errorf("a viewer of what is there has stood still for %v", second.late)
		}
	})
	for _, code := range []int{457, 501} {
		f("it cannot seek", func(t *testing.T, c *cinema, p *player) {
			c.set(func() { c.refuses = code })
			proxytest.Must(t, p.watch(0, 15*time.Second))
			time.Sleep(time.Minute)
			refused(t, p.watch(40*time.Second, time.Second), proxy.BadRange)
			p = c.enter(t) // the beginning is there; what follows is played from the beginning
			proxytest.Must(t, p.watch(0, 0))
			if p.pictures != 60*pictures || p.late > 2*time.Second {
				t.Errorf("%d pictures have come, with stops of %v", p.pictures, p.late)
			}
		})
	}
	f("it cannot seek, and the viewer has gone before it is there", func(t *testing.T, c *cinema, p *player) {
		c.set(func() { c.refuses = 457 })
		proxytest.Must(t, p.watch(0, 30*time.Second))
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		p.run(ctx) //nolint:errcheck // it waits
		if c.plays() != 1 {
			t.Errorf("%d sessions play for somebody who goes on", c.plays())
		}
		time.Sleep(6 * time.Second)
		if c.plays() != 0 {
			t.Errorf("%d sessions play with nobody there", c.plays())
		}
	})
	f("it has nothing at the end", func(t *testing.T, c *cinema, p *player) {
		for _, end := range []time.Duration{59500 * time.Millisecond, 55 * time.Second} {
			c.set(func() { c.refuses = 457 })
			refused(t, p.watch(end, time.Second), proxy.BadRange)
			c.set(func() { c.refuses = 0 })
			proxytest.Must(t, p.watch(end-20*time.Second, time.Second)) // others go where they want
		}
	})
	f("a channel begins with it before its time", func(t *testing.T, c *cinema, p *player) {
		proxytest.Must(t, p.watch(-time.Second, 2*time.Second))
		if p.next != p.pictures || p.pictures < pictures {
			t.Errorf("%d pictures have come, the last one was %d", p.pictures, p.next-1)
		}
	})
	f("it ends early", func(t *testing.T, c *cinema, p *player) {
		c.set(func() { c.lasts = 31 })
		start := time.Now()
		proxytest.Must(t, p.watch(0, 0))
		if took := time.Since(start); p.pictures != 31*pictures || took > 40*time.Second {
			t.Errorf("%d pictures have come, and the end after %v", p.pictures, took)
		}
	})
	f("it says no goodbye", func(t *testing.T, c *cinema, p *player) {
		c.set(func() { c.silent = true })
		start := time.Now()
		proxytest.Must(t, p.watch(0, 0))
		if took := time.Since(start); p.pictures != 60*pictures || took > 65*time.Second {
			t.Errorf("%d pictures have come, and the end after %v", p.pictures, took)
		}
	})
	f("it does not end", func(t *testing.T, c *cinema, p *player) {
		c.set(func() { c.lasts = 70 })
		proxytest.Must(t, p.watch(50*time.Second, 0))
		if p.next < 60*pictures || p.next > 60*pictures+1 {
			t.Errorf("the last picture was %d", p.next-1)
		}
	})
	f("it has another recording, which no viewer has found out", func(t *testing.T, c *cinema, p *player) {
		proxytest.Must(t, p.watch(0, 5*time.Second))
		c.set(func() { c.seconds = 50 })
		proxytest.Must(t, c.Check(t.Context(), time.Minute)) // it was heard of lately
		time.Sleep(time.Minute)
		if err := c.Check(t.Context(), time.Minute); !errors.Is(err, ErrChanged) {
			t.Errorf("a new viewer is told %v", err)
		}
	})
	f("it has another recording now", func(t *testing.T, c *cinema, p *player) {
		proxytest.Must(t, p.watch(0, 5*time.Second))
		c.set(func() { c.seconds = 50 })
		if err := p.watch(30*time.Second, time.Second); !errors.Is(err, ErrChanged) {
			t.Errorf("who goes on in the old one gets %v", err)
		}
		if err := c.Check(t.Context(), time.Minute); !errors.Is(err, ErrChanged) {
			t.Errorf("a new viewer is told %v", err)
		}
	})
	f("it still records", func(t *testing.T, c *cinema, p *player) {
		c.set(func() { c.seconds += 5 })
		proxytest.Must(t, p.watch(0, 30*time.Second))
		proxytest.Must(t, c.Check(t.Context(), time.Minute))
		time.Sleep(30 * time.Second)
		if err := c.Check(t.Context(), time.Minute); !errors.Is(err, ErrChanged) {
			t.Errorf("a new viewer is told %v, and does not see what has been added", err)
		}
		proxytest.Must(t, p.watch(45*time.Second, 0))
	})
	f("it ends a session at once, and plays the next one", func(t *testing.T, c *cinema, p *player) {
		c.set(func() { c.lasts = 1 })
		p.watch(30*time.Second, 0) //nolint:errcheck // as it is
		c.set(func() { c.lasts = 0 })
		time.Sleep(time.Minute)
		proxytest.Must(t, c.Check(t.Context(), time.Minute))
		p.pictures = 0
		if proxytest.Must(t, p.watch(0, 0)); p.pictures != 60*pictures {
			t.Errorf("%d pictures have come", p.pictures)
		}
	})
	f("it sends nothing for a while", func(t *testing.T, c *cinema, p *player) {
		time.AfterFunc(20*time.Second, func() { c.set(func() { c.stalls = 6 * time.Second }) })
		proxytest.Must(t, p.watch(0, 0))
		if p.pictures != 60*pictures || c.played() != 1 || p.late > 7*time.Second {
			t.Errorf("%d pictures have come in %d sessions, with stops of %v", p.pictures, c.played(), p.late)
		}
	})
	f("it dies and comes back", func(t *testing.T, c *cinema, p *player) {
		time.AfterFunc(20*time.Second, c.die)
		time.AfterFunc(25*time.Second, func() { c.set(func() { c.away = false }) })
		proxytest.Must(t, p.watch(0, 0))
		if p.pictures != 60*pictures || p.late < 4*time.Second || p.late > 10*time.Second {
			t.Errorf("%d pictures have come, with stops of %v", p.pictures, p.late)
		}
	})
}
