package pull

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/live"
)

// If an origin, or the old process of an upgrade, hangs up while a feed is opening, the next origin is tried. An old
// process that is exiting still accepts connections, and may also refuse a request.
func TestOpenFailsOver(t *testing.T) {
	f := func(method string, code int, isOldProcess bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(2)
			up.firstIsOldProcess = isOldProcess
			up.setStream(sdpHead+sdpH264, 40*time.Millisecond)
			up.origins[0].codes[method] = code
			f := up.openFeed(t, testOptions{})
			if f.err != nil || f.State() != live.Up || up.origins[1].count("PLAY") != 1 {
				t.Errorf("code %d at %s: %v, the feed is %s", code, method, f.err, f.State())
			}
		})
	}
	for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
		f(method, hangUp, false)
		f(method, hangUp, true)
		f(method, 503, true)
	}
}

// A reconnect uses the first origin that works. It skips origins with incompatible tracks, and does not wait long for
// an unresponsive one while there are others.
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
				t.Errorf("%s: reconnected to %q after %v, want %q after %v; avoided %q", what, got, took, want,
					after, up.avoided)
			}
			for _, o := range up.origins {
				o.close()
			}
		})
	}
	otherCodec := strings.Replace(sdpVideoAudio, "H264", "H265", 1)
	f("all healthy", "1", 0, func([]*fakeOrigin) {})
	f("one incompatible", "2", 0, func(o []*fakeOrigin) { o[1].sdp = otherCodec })
	f("two incompatible", "3", 0, func(o []*fakeOrigin) { o[1].sdp, o[2].sdp = otherCodec, otherCodec })
	f("all incompatible", "", 0, func(o []*fakeOrigin) {
		o[1].sdp, o[2].sdp, o[3].sdp = otherCodec, otherCodec, otherCodec
	})
	f("one incompatible, the others down", "", 0, func(o []*fakeOrigin) {
		o[1].sdp, o[2].down, o[3].down = otherCodec, true, true
	})
	f("one unresponsive", "2", fastFailoverTimeout, func(o []*fakeOrigin) { o[1].codes["DESCRIBE"] = -1 })
	const slow = 700 * time.Millisecond // for each of DESCRIBE, two SETUPs and PLAY
	f("all slow", "1", 4*slow, func(o []*fakeOrigin) { o[1].delay, o[2].delay, o[3].delay = slow, slow, slow })
}

// A stream with long gaps between packets does not make the feed switch back and forth between two origins.
func TestLowFrameRateCausesNoFailoverLoop(t *testing.T) {
	for interval, dials := range map[time.Duration]int{40 * time.Millisecond: 1, 900 * time.Millisecond: 1,
		1500 * time.Millisecond: 1, 4 * time.Second: 1,
		6 * time.Second: 2, 14 * time.Second: 3} {
		synctest.Test(t, func(t *testing.T) {
			up := newOriginPool(2)
			up.setStream(sdpHead+sdpH264, interval)
			f := up.openFeed(t, testOptions{Timeout: 20 * time.Second})
			time.Sleep(3 * time.Minute)
			synctest.Wait()
			if n := len(up.avoided); n != dials || f.State() != live.Up {
				t.Errorf("a packet every %v: %d dials, want %d; the feed is %s", interval, n, dials, f.State())
			}
		})
	}
}

// If an origin pauses and the alternative has incompatible tracks, the feed returns to the first origin, and tolerates
// such pauses from then on.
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
		if n := len(up.avoided); n != 3 || f.State() != live.Up { // the first origin, the second, and the first again
			t.Errorf("%d dials, the feed is %s", n, f.State())
		}
	})
}

// An origin that stops responding or sends no media is soon left for another. Without an alternative, the feed ends
// after Config.ReconnectTimeout.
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
				t.Errorf("%s: the third origin plays after %v, the feed is %s", what, d, f.State())
			}
		})
	}
	f("no response to DESCRIBE", fastFailoverTimeout+redialInterval, func(o *fakeOrigin) { o.codes["DESCRIBE"] = -1 })
	f("no response to SETUP", failoverTimeout+2*redialInterval, func(o *fakeOrigin) { o.codes["SETUP"] = -1 })
	f("no response to PLAY", failoverTimeout+2*redialInterval, func(o *fakeOrigin) { o.codes["PLAY"] = -1 })
	f("no media", failoverTimeout+2*redialInterval, func(o *fakeOrigin) { o.sendsNothing = true })

	for _, o := range []testOptions{
		{Timeout: 5 * time.Second}, {Wait: 5 * time.Second, Timeout: 5 * time.Second}, {Timeout: 15 * time.Second},
	} {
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
			if d := time.Since(start); d < f.cfg.ReconnectTimeout || d > f.cfg.ReconnectTimeout+2*f.cfg.Timeout {
				t.Errorf("wait %v, timeout %v: the feed ended after %v", f.cfg.ReconnectTimeout, f.cfg.Timeout, d)
			}
		})
	}
}

// An outage causes exactly one new pull, from the same origin or another.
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
	f("failover", 2, func(o *fakeOrigin) { o.kill(true) }, 1, 1)
	f("immediate recovery", 1, func(o *fakeOrigin) { o.kill(false) }, 2)
	f("delayed recovery", 1, func(o *fakeOrigin) {
		o.kill(true)
		time.Sleep(3 * time.Second)
		o.mu.Lock()
		o.down = false
		o.mu.Unlock()
	}, 2)
}
