package pull

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/live"
)

// An origin that dies when it is about to play is not the last word on a feed that begins, and neither is the process before
// this one.
func TestOpenFailsOver(t *testing.T) {
	f := func(method string, isOldProcess bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(2)
			up.firstIsOldProcess = isOldProcess
			up.setStream(sdpHead+sdpH264, 40*time.Millisecond)
			up.origins[0].codes[method] = hangUp
			f := up.openFeed(t, testOptions{})
			if f.err != nil || f.State() != live.Up || up.origins[1].count("PLAY") != 1 {
				t.Errorf("it hangs up at %s: %v, the feed is %s", method, f.err, f.State())
			}
		})
	}
	for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
		f(method, false)
		f(method, true)
	}
}

// A feed goes on with the first source that will do: who has another stream now is passed
// over, and who does not answer soon is not waited for while there is yet another.
func TestReconnectChoosesOrigin(t *testing.T) {
	f := func(what, want string, after time.Duration, change func(o []*fakeOrigin)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(4)
			f := newUpFeed(t, testOptions{Timeout: 5 * time.Second}, up)
			f.sup.hasPlayed, f.sup.outage.origin = true, "0"
			up.origins[0].down = true
			f.addViewer()
			change(up.origins)
			start := time.Now()
			conn, got := f.sup.reconnect(t.Context()), ""
			if conn != nil {
				got = conn.link.Origin
				conn.close()
			}
			if took := time.Since(start); got != want || took < after || took > after+redialInterval*3/2 {
				t.Errorf("%s: goes on with %q after %v, want %q after %v; avoided %q", what, got, took, want, after, up.avoided)
			}
			for _, o := range up.origins {
				o.close()
			}
		})
	}
	otherCodec := strings.Replace(sdpVideoAudio, "H264", "H265", 1)
	f("all are well", "1", 0, func([]*fakeOrigin) {})
	f("the next has another stream", "2", 0, func(o []*fakeOrigin) { o[1].sdp = otherCodec })
	f("so have two", "3", 0, func(o []*fakeOrigin) { o[1].sdp, o[2].sdp = otherCodec, otherCodec })
	f("so have all", "", 0, func(o []*fakeOrigin) { o[1].sdp, o[2].sdp, o[3].sdp = otherCodec, otherCodec, otherCodec })
	f("so has the next, and the others are dead", "", 0, func(o []*fakeOrigin) { o[1].sdp, o[2].down, o[3].down = otherCodec, true, true })
	f("the next is mute", "2", fastFailoverTimeout, func(o []*fakeOrigin) { o[1].codes["DESCRIBE"] = -1 })
	const slow = 700 * time.Millisecond // each of DESCRIBE, two SETUP and PLAY
	f("the others are slow", "1", 4*slow, func(o []*fakeOrigin) { o[1].delay, o[2].delay, o[3].delay = slow, slow, slow })
}

// Two origins of a stream that comes slowly are no reason to go from one to the other.
func TestLowFrameRateCausesNoFailoverLoop(t *testing.T) {
	for interval, dials := range map[time.Duration]int{40 * time.Millisecond: 1, 900 * time.Millisecond: 1, 1500 * time.Millisecond: 1, 4 * time.Second: 1,
		6 * time.Second: 2, 14 * time.Second: 3} {
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(2)
			up.setStream(sdpHead+sdpH264, interval)
			f := up.openFeed(t, testOptions{Timeout: 20 * time.Second})
			time.Sleep(3 * time.Minute)
			synctest.Wait()
			if n := len(up.avoided); n != dials || f.State() != live.Up {
				t.Errorf("a packet each %v: %d dials, want %d, the feed is %s", interval, n, dials, f.State())
			}
		})
	}
}

// An origin that only pauses is gone back to, if the other one has another stream; and is
// not left for that again.
func TestFailsBackIfAlternativeIsIncompatible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := newOriginPool(2)
		up.setStream(sdpHead+sdpH264, 40*time.Millisecond)
		up.origins[1].sdp = sdpHead + sdpH261
		f := up.openFeed(t, testOptions{Timeout: 5 * time.Second})
		time.Sleep(5 * time.Second)
		for range 5 {
			up.origins[0].pause(true)
			time.Sleep(2 * time.Second)
			up.origins[0].pause(false)
			time.Sleep(time.Second)
		}
		synctest.Wait()
		if n := len(up.avoided); n != 3 || f.State() != live.Up { // the first, the other one, back
			t.Errorf("%d dials, the feed is %s", n, f.State())
		}
	})
}

// An origin that takes a pull and sends nothing, or stops to answer, is left for another one
// soon; and if there is none, it does not hold viewers for longer than the wait.
func TestUnresponsiveOrigins(t *testing.T) {
	f := func(what string, most time.Duration, fault func(o *fakeOrigin)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(3)
			up.setStream(sdpHead+sdpH264, 40*time.Millisecond)
			fault(up.origins[1])
			f := up.openFeed(t, testOptions{Timeout: 5 * time.Second})
			time.Sleep(4 * time.Second)
			up.origins[0].kill(true)
			start := time.Now()
			for up.origins[2].count("PLAY") == 0 && time.Since(start) < time.Minute {
				time.Sleep(10 * time.Millisecond)
			}
			if d := time.Since(start); d > most || f.State() != live.Up {
				t.Errorf("%s: the third plays after %v, the feed is %s", what, d, f.State())
			}
		})
	}
	f("it describes nothing", fastFailoverTimeout+redialInterval, func(o *fakeOrigin) { o.codes["DESCRIBE"] = -1 })
	f("it sets up nothing", failoverTimeout+2*redialInterval, func(o *fakeOrigin) { o.codes["SETUP"] = -1 })
	f("it does not answer PLAY", failoverTimeout+2*redialInterval, func(o *fakeOrigin) { o.codes["PLAY"] = -1 })
	f("it plays nothing", failoverTimeout+2*redialInterval, func(o *fakeOrigin) { o.sendsNothing = true })

	for _, o := range []testOptions{{Timeout: 5 * time.Second}, {Wait: 5 * time.Second, Timeout: 5 * time.Second}, {Timeout: 15 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(1)
			up.setStream(sdpHead+sdpH264, 40*time.Millisecond)
			f := up.openFeed(t, o)
			time.Sleep(4 * time.Second)
			up.origins[0].pause(true)
			up.origins[0].kill(false)
			start := time.Now()
			for f.State() != live.Ended && time.Since(start) < time.Hour {
				time.Sleep(100 * time.Millisecond)
			}
			if d := time.Since(start); d < f.cfg.Wait || d > f.cfg.Wait+2*f.cfg.Timeout {
				t.Errorf("wait %v, timeout %v: let go after %v", f.cfg.Wait, f.cfg.Timeout, d)
			}
		})
	}
}

// A loss costs one pull, of the origin that is back or of another one, and none after that.
func TestOnePullPerOutage(t *testing.T) {
	f := func(what string, origins int, lose func(o *fakeOrigin), pulls ...int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(origins)
			up.setStream(sdpHead+sdpH264, 40*time.Millisecond)
			f := up.openFeed(t, testOptions{Timeout: 5 * time.Second})
			time.Sleep(5 * time.Second)
			lose(up.origins[0])
			time.Sleep(time.Minute)
			synctest.Wait()
			for i, want := range pulls {
				if n := up.origins[i].count("PLAY"); n != want || f.State() != live.Up {
					t.Errorf("%s: origin %d was pulled %d times, want %d; the feed is %s", what, i, n, want, f.State())
				}
			}
		})
	}
	f("another takes over", 2, func(o *fakeOrigin) { o.kill(true) }, 1, 1)
	f("it is back at once", 1, func(o *fakeOrigin) { o.kill(false) }, 2)
	f("it is back after a while", 1, func(o *fakeOrigin) {
		o.kill(true)
		time.Sleep(3 * time.Second)
		o.mu.Lock()
		o.down = false
		o.mu.Unlock()
	}, 2)
}
