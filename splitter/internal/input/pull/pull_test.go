package pull

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A lost source is retried at once, then about every 250 ms for ten seconds, and then with exponential backoff.
func TestBackoff(t *testing.T) {
	f := func(try, queued int, away, least, most time.Duration) {
		t.Helper()
		for range 200 {
			if d := backoff(try, queued, away, 15*time.Second); d < least || d > most {
				t.Errorf("backoff(%d, %d, %v) = %v, want %v to %v", try, queued, away, d, least, most)
			}
		}
	}
	const ms, s = time.Millisecond, time.Second
	f(0, 0, 0, 0, 0)
	f(0, 0, time.Hour, 0, 0)
	f(1, 1, 0, 200*ms, 300*ms)
	f(40, 1, fastRedialPeriod, 200*ms, 300*ms)
	f(41, 1, fastRedialPeriod+1, 400*ms, 600*ms)
	f(42, 1, fastRedialPeriod+2*s, 1600*ms, 2400*ms)
	f(43, 1, fastRedialPeriod+4*s, 3200*ms, 4800*ms)
	f(99, 1, time.Hour, 6400*ms, 9600*ms)
	f(0, 10, 0, 160*ms, 240*ms) // queued behind ten feeds
	f(1, 12, 0, 200*ms, 300*ms)
	f(1, 100, 0, 1600*ms, 2400*ms)
	f(0, 600, 0, 9600*ms, 14400*ms)
	f(1, 600, 0, 9600*ms, 14400*ms)
	f(0, 100000, 0, 0, 18000*ms)
	f(1, 100000, 0, 12000*ms, 18000*ms)
}

// However many feeds lose an origin, their first retries are spread evenly.
func TestFirstRetriesAreSpreadEvenly(t *testing.T) {
	f := func(feeds, most int) {
		t.Helper()
		var tries [20]int // per second
		for i := range feeds {
			tries[int(backoff(0, i, 0, 15*time.Second)/time.Second)]++
		}
		if n := slices.Max(tries[:]); n > most {
			t.Errorf("%d feeds: %d tries in one second, want at most %d: %d", feeds, n, most, tries)
		}
	}
	f(700, 90) // 50 per second, plus jitter
	f(1000, 110)
	f(3000, 280)
}

// A source that stays down is retried on the backoff schedule, and given up after Config.ReconnectTimeout.
func TestGivesUpAfterTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.down = true
		f := newUpFeed(t, testOptions{Wait: 30 * time.Second}, o.upstream())
		f.addViewer()
		start := time.Now()
		if conn := f.sup.reconnect(t.Context()); conn != nil {
			t.Error("reconnected to an origin that is down")
		}
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("gave up after %v", took)
		}
		fast := 0
		for i, at := range o.dials {
			d := at.Sub(start)
			if d <= fastRedialPeriod {
				fast++
			}
			if i == 0 && d != 0 {
				t.Errorf("the first try came after %v", d)
			} else if i > 0 && at.Sub(o.dials[i-1]) > maxRedialInterval*6/5 {
				t.Errorf("%v between two tries", at.Sub(o.dials[i-1]))
			}
		}
		if slow := len(o.dials) - fast; fast < 34 || fast > 51 || slow < 4 || slow > 10 {
			t.Errorf("%d tries in the first ten seconds, %d after that", fast, slow)
		}
	})
}

// Reconnecting stops when the last viewer has been gone for the linger time.
func TestGivesUpWithoutViewers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		f := startFeed(t, o, testOptions{Linger: 3 * time.Second})
		v, start := f.addViewer(), time.Now()
		o.kill(true)
		time.AfterFunc(5*time.Second, func() { f.Unsubscribe(v) })
		f.WaitEnded(t.Context())
		took := time.Since(start)
		time.Sleep(time.Minute)
		o.mu.Lock()
		defer o.mu.Unlock()
		if last := o.dials[len(o.dials)-1].Sub(start); took != 8*time.Second || last > took {
			t.Errorf("ended after %v, last dial after %v; want the linger time after the viewer left", took, last)
		}
	})
}

// The join grace starts when the feed is up, so a slow origin does not use it up.
func TestJoinGraceStartsWhenFeedIsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.delay = 900 * time.Millisecond
		f := startFeed(t, o, testOptions{Timeout: 2 * time.Second})
		<-time.After(live.DefaultJoinGrace / 2)
		synctest.Wait()
		if f.err != nil || f.State() != live.Up {
			t.Errorf("%v after opening, the feed is %s (%v)", live.DefaultJoinGrace/2, f.State(), f.err)
		}
		<-time.After(live.DefaultJoinGrace)
		synctest.Wait()
		if f.State() != live.Ended || o.count("TEARDOWN") != 1 {
			t.Errorf("without viewers, the feed is %s after %d TEARDOWNs; want ended after 1", f.State(),
				o.count("TEARDOWN"))
		}
	})
}

// After a reconnect, the SSRC stays, the sequence numbers continue, and the timestamps advance by the outage.
func TestContinuityAfterReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264
		f := startFeed(t, o, testOptions{})
		f.addViewer()
		<-time.After(100 * time.Millisecond) // for the first frame
		at := livetest.NewLiveReader(f.Feed)
		<-time.After(time.Second)
		synctest.Wait()
		before := livetest.ReadAll(at, 0)
		o.kill(true)
		synctest.Wait()
		if f.State() != live.Away || len(o.failures) != 1 {
			t.Errorf("after the loss, the feed is %s with %d failures reported; want away with 1", f.State(),
				len(o.failures))
		}
		if r := f.Flow.NewReader(); r.Ready() {
			t.Error("a new viewer would start at the GOP of a lost source")
		}
		<-time.After(3 * time.Second)
		o.kill(false)
		<-time.After(time.Second)
		synctest.Wait()
		after := livetest.ReadAll(at, 0)
		if f.State() != live.Up || len(before) < 20 || len(after) < 10 {
			t.Fatalf("the feed is %s, with %d frames before and %d after", f.State(), len(before), len(after))
		}
		last, first := before[len(before)-1], after[0]
		gap := time.Duration(first.Timestamp-last.Timestamp) * time.Second / 90000
		if first.Seq != last.Seq+1 || first.SSRC != last.SSRC || gap < 3*time.Second || gap > 4*time.Second {
			t.Errorf("sequence number %d after %d, SSRC %x after %x, gap of %v", first.Seq, last.Seq,
				first.SSRC, last.SSRC, gap)
		}
	})
}

// An origin that stalls is redialed, and the stream continues when it sends again.
func TestStalledOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264
		f := startFeed(t, o, testOptions{})
		f.addViewer()
		<-time.After(100 * time.Millisecond) // for the first frame
		at := livetest.NewLiveReader(f.Feed)
		<-time.After(time.Second)
		o.pause(true)
		<-time.After(3 * time.Second)
		synctest.Wait()
		before := livetest.ReadAll(at, 0)
		if n := o.count("PLAY"); n < 2 || f.State() == live.Ended {
			t.Errorf("%d PLAY requests, and the feed is %s", n, f.State())
		}
		o.pause(false)
		<-time.After(2 * time.Second)
		synctest.Wait()
		after := livetest.ReadAll(at, 0)
		if f.State() != live.Up || len(before) < 20 || len(after) < 10 {
			t.Fatalf("the feed is %s, with %d frames before and %d after", f.State(), len(before), len(after))
		}
		if last, first := before[len(before)-1], after[0]; first.Seq != last.Seq+1 || first.SSRC != last.SSRC ||
			int32(first.Timestamp-last.Timestamp) <= 0 {
			t.Errorf("sequence number %d after %d, SSRC %x after %x, timestamp %d after %d", first.Seq, last.Seq,
				first.SSRC, last.SSRC, first.Timestamp, last.Timestamp)
		}
	})
}

// An origin that accepts each pull and soon drops it is retried with backoff, and given up after
// Config.ReconnectTimeout.
func TestFlappingOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264
		f := startFeed(t, o, testOptions{Wait: 20 * time.Second})
		f.addViewer()
		start := time.Now()
		for f.State() != live.Ended && time.Since(start) < time.Minute {
			<-time.After(100 * time.Millisecond)
			o.kill(false)
			synctest.Wait()
		}
		if took := time.Since(start); took < 19*time.Second || took > 22*time.Second {
			t.Errorf("the feed ended after %v", took)
		}
		if n := len(o.dials); n < 25 || n > 60 {
			t.Errorf("%d dials in 20 s", n)
		}
	})
}

func TestChangedTracksEndFeed(t *testing.T) {
	f := func(what string, change func(o *fakeOrigin)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			f := newUpFeed(t, testOptions{}, o.upstream())
			f.addViewer()
			change(o)
			start := time.Now()
			if conn := f.sup.reconnect(t.Context()); conn != nil || time.Since(start) > time.Second {
				t.Errorf("%s: accepted the source, or retried for %v", what, time.Since(start))
			}
			o.close()
		})
	}
	f("another codec", func(o *fakeOrigin) { o.sdp = strings.Replace(sdpVideoAudio, "H264", "H265", 1) })
	f("no audio", func(o *fakeOrigin) { o.sdp = sdpHead + sdpH264 })
	f("a recording", func(o *fakeOrigin) {
		o.sdp = strings.Replace(sdpVideoAudio, "a=control:*", "a=range:npt=0-60", 1)
	})
}

func TestOpen(t *testing.T) {
	f := func(what string, set func(o *fakeOrigin), check func(err error) bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			set(o)
			start := time.Now()
			f := startFeed(t, o, testOptions{})
			if d := time.Since(start); d > 4*f.cfg.Timeout {
				t.Errorf("%s: result after %v", what, d)
			}
			if !check(f.err) || f.err != nil && f.State() != live.Ended {
				t.Errorf("%s: %v, the feed is %s", what, f.err, f.State())
			}
			time.Sleep(live.DefaultJoinGrace)
			if synctest.Wait(); f.State() != live.Ended {
				t.Errorf("%s: the feed is %s after the join grace, want ended", what, f.State())
			}
		})
	}
	is := func(want proxy.Reason) func(error) bool {
		return func(err error) bool {
			var r *proxy.Refusal
			return errors.As(err, &r) && r.Reason == want
		}
	}
	f("live", func(*fakeOrigin) {}, func(err error) bool { return err == nil })
	f("a recording", func(o *fakeOrigin) {
		o.sdp = strings.Replace(sdpVideoAudio, "a=control:*", "a=range:npt=0-60", 1)
	},
		func(err error) bool { return errors.Is(err, live.ErrVOD) })
	f("origin down", func(o *fakeOrigin) { o.down = true }, is(proxy.OriginDown))
	f("not found", func(o *fakeOrigin) { o.codes["DESCRIBE"] = 404 }, is(proxy.NotFound))
	f("no response", func(o *fakeOrigin) { o.codes["OPTIONS"], o.codes["DESCRIBE"] = -1, -1 }, is(proxy.OriginSlow))
	f("PLAY fails", func(o *fakeOrigin) { o.codes["PLAY"] = 500 }, is(proxy.OriginBad))
}
