package rtspcache

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/playout"
)

// Readers that start within the window share one session, and each gets every frame.
func TestFollowersShareOneSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFixture(t, 60, 1<<30, 20*time.Second)
		var playing sync.WaitGroup
		for range 10 {
			for range 2 { // two at the same time
				playing.Go(func() {
					p := c.newPlayer(t)
					start := time.Now()
					proxytest.Must(t, p.watch(0, 0))
					if took := time.Since(start); p.frames != 60*frameRate || took > 61*time.Second || p.stalled > 0 {
						t.Errorf("%d frames in %v, stalled for %v", p.frames, took, p.stalled)
					}
				})
			}
			time.Sleep(15 * time.Second)
		}
		playing.Wait()
		if c.totalSessions() != 1 {
			t.Errorf("%d sessions at the origin", c.totalSessions())
		}
	})
}

// Readers arrive at random, at 1, 10 or 100 per length of the recording. Only one that arrives too long after the
// previous reader costs a session.
func TestSessionCountWithRandomArrivals(t *testing.T) {
	f := func(each, viewers int) {
		t.Run(fmt.Sprint(each), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testArrivals(t, each, viewers) })
		})
	}
	f(1, 60)
	f(10, 80)
	f(100, 1000)
}

// arrivalGaps returns shuffled quantiles of an exponential distribution, which match it closely even for a small n.
func arrivalGaps(n int, average time.Duration) []time.Duration {
	all := make([]time.Duration, n)
	for i := range all {
		all[i] = time.Duration(-math.Log(1-(float64(i)+0.5)/float64(n)) * float64(average))
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func testArrivals(t *testing.T, each, viewers int) {
	const (
		duration = 420 * time.Second
		window   = 2 * time.Second
		// the pinned segments extend the window
		shares = window + time.Duration(pinnedSegments)*playout.RecordingSegmentDuration
	)
	c := newFixture(t, int(duration/time.Second), 1<<30, window)
	c.step, c.log = frameRate, zap.NewNop()
	var watching sync.WaitGroup
	alone := 1
	for _, gap := range arrivalGaps(viewers, duration/time.Duration(each)) {
		watching.Go(func() { c.readStart(t, shares+2*time.Second) })
		if gap > shares {
			alone++
		}
		time.Sleep(gap)
	}
	watching.Wait()
	cost := 0
	for _, from := range c.from { // ignores sessions that resume after a reader has left early
		if from == "0" || from == "8" {
			cost++
		}
	}
	want := 1 + float64(viewers-1)*math.Exp(-float64(each)*shares.Seconds()/duration.Seconds())
	t.Logf("%d viewers, %d of them alone: %d sessions, want %.0f", viewers, alone, cost, want)
	if off := float64(cost)/want - 1; math.Abs(off) > 0.05 {
		t.Errorf("%d viewers have cost %d sessions, want %.0f", viewers, cost, want)
	}
}

// readStart reads the start of the recording in real time, two seconds at a time.
func (c *fixture) readStart(t *testing.T, duration time.Duration) {
	v := c.NewReader()
	_, _, err := v.Seek(t.Context(), 0)
	start := time.Now()
	for n := 0; n < int(duration/playout.RecordingSegmentDuration) && err == nil; n++ {
		if n%int(2*time.Second/playout.RecordingSegmentDuration) == 0 {
			time.Sleep(time.Until(start.Add(time.Duration(n) * playout.RecordingSegmentDuration)))
		} else if n < pinnedSegments { // pinned anyway
			continue
		}
		_, err = v.Piece(t.Context(), n)
	}
	proxytest.Must(t, err)
}

// A panic in a session fails the readers that wait for it. The next session plays.
func TestPanicEndsOneSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := proxytest.WatchPanics(t, proxy.ScopeVOD)
		c := newFixture(t, 10, 1<<30, time.Minute)
		c.log, c.Recording.dial = w.Log, func(context.Context, rtspclient.Options) (*rtspclient.Client, error) {
			panic("injected")
		}
		if err := c.newPlayer(t).watch(0, 0); err == nil {
			t.Error("the recording played")
		}
		w.Expect("TestPanicEndsOneSession")
		time.Sleep(retryDelay)
		c.Recording.dial = c.fakeOrigin.dial
		proxytest.Must(t, c.newPlayer(t).watch(0, 0))
	})
}
