package origin

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/health"
	"weir/passthrough/internal/httpclient"
)

// hedgingBalancer returns a balancer with two origins, of which the second responds immediately, and a directory that
// is routed to the first.
func hedgingBalancer(t testing.TB, first responder) (b *Balancer, dir string) {
	t.Helper()
	b = balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
	dir = dirPreferring(t, b, 0)
	servePipes(b, func(addr string, r *http.Request) (string, time.Duration) {
		if addr == b.table.all()[0].addr {
			return first(addr, r)
		}
		return livePlaylist(7, 3), 0
	})
	return b, dir
}

// latency returns the time until the response to a request arrives.
func latency(t testing.TB, b *Balancer, method, url string) time.Duration {
	t.Helper()
	began := time.Now()
	if code, _ := fetchText(t, b, method, url); code != http.StatusOK {
		t.Errorf("%s %s: %d", method, url, code)
	}
	return time.Since(began)
}

// An origin that accepts requests but never responds delays viewers by one second, until it is ejected.
func TestHungOriginIsHedged(t *testing.T) {
	f := func(name string, silent, want time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			after := time.Duration(0)
			b, dir := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) {
				return livePlaylist(7, 3), after
			})
			_, _ = fetchText(t, b, "GET", dir+name)
			after = silent
			for range 3 {
				if d := latency(t, b, "GET", dir+name); d != want {
					t.Errorf("%s: took %v, want %v", name, d, want)
				}
				if strings.Contains(name, ".m3u8") && silent > want { // the viewer stays where it has got the playlist
					want = 0
				}
			}
			if d := latency(t, b, "GET", dir+name); silent > want && want < health.FailureWindow && d != 0 {
				t.Errorf("%s: the fourth took %v", name, d)
			}
			closeIdle(b)
		})
	}
	f("/seg7.ts", 20*time.Minute, time.Second)
	f("/index.m3u8", 20*time.Minute, time.Second)
	f("/seg7.ts", 999*time.Millisecond, 999*time.Millisecond)
	f("/index.m3u8?_HLS_msn=10", 59*time.Second, 59*time.Second) // the target duration is one minute
	f("/index.m3u8?_HLS_msn=10", 20*time.Minute, 90*time.Second)
}

// The last requests of a short stall are answered late. If the origin then hangs, a viewer waits only a second longer.
func TestHedgeAfterSlowResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		after := 900 * time.Millisecond
		b, dir := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) { return "x", after })
		want := latency(t, b, "GET", dir+"/seg7.ts") + time.Second
		after = time.Hour
		if d := latency(t, b, "GET", dir+"/seg8.ts"); d != want {
			t.Errorf("took %v, want %v", d, want)
		}
		closeIdle(b)
	})
}

// A request that hangs at the only healthy origin moves to one that recovers in the meantime.
func TestHedgeAtRecoveredOrigin(t *testing.T) {
	f := func(recovery, want time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b, dir := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) { return "x", time.Minute })
			other := b.table.all()[1]
			b.recorder.updateState(other, nil, func(now time.Time) { other.health.DialFailed(now, true) })
			defer time.AfterFunc(recovery, func() { b.recorder.recordDial(other, nil, true) }).Stop()
			if d := latency(t, b, "GET", dir+"/index.m3u8"); d != want {
				t.Errorf("with a recovery after %v, the request took %v, want %v", recovery, d, want)
			}
			closeIdle(b)
		})
	}
	f(500*time.Millisecond, httpclient.MinHedgeDelay)
	f(4900*time.Millisecond, 5*time.Second)
	f(time.Hour, time.Minute)
}

// Hedging also applies to plain files, which are balanced by load.
func TestHungFileOriginIsHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) { return "", time.Hour })
		late := 0
		for i := range 100 {
			d := latency(t, b, "GET", fmt.Sprintf("/movie%c.mp4", 'a'+i%26))
			if d != 0 {
				late++
			}
			if d != 0 && d != httpclient.MinHedgeDelay {
				t.Errorf("took %v", d)
			}
		}
		if late == 0 || late > 2*health.MaxFailures {
			t.Errorf("%d of 100 were late", late)
		}
		closeIdle(b)
	})
}

func closeIdle(b *Balancer) {
	for _, o := range b.table.all() {
		o.closeIdle()
	}
}

// A slow origin may still respond first. Consistent slowness does not delay it further, and the losing hedge does not
// count against the other origin.
func TestSlowOriginIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := 1500 * time.Millisecond
		b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
		url, one := dirPreferring(t, b, 0)+"/seg7.ts", b.table.all()[0]
		var asked [2]atomic.Int32
		servePipes(b, func(addr string, _ *http.Request) (string, time.Duration) {
			if addr == one.addr {
				asked[0].Add(1)
			} else {
				asked[1].Add(1)
			}
			return "x", slow
		})
		for i := range 10 {
			if d := latency(t, b, "GET", url); d != slow {
				t.Errorf("request %d took %v, want %v", i, d, slow)
			}
		}
		if one, two := asked[0].Load(), asked[1].Load(); one != 10 || two != 1 {
			t.Errorf("%d and %d requests, want 10 and 1", one, two)
		}
		if failed := failureCounts(b); failed[0] != 0 || failed[1] != 0 {
			t.Errorf("%v failed", failed)
		}
		wantSessionsReleased(t, b)
		closeIdle(b)
	})
}

// Unsafe methods and requests with a body are not hedged.
func TestNotHedged(t *testing.T) {
	f := func(method string, flags ...string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, append(flags, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")...)
			url := dirPreferring(t, b, 0) + "/seg7.ts"
			servePipes(b, func(string, *http.Request) (string, time.Duration) { return "", 20 * time.Second })
			if d := latency(t, b, method, url); d != 20*time.Second || b.router.metrics.hedged.Load() != 0 {
				t.Errorf("%s: took %v, %d hedged", method, d, b.router.metrics.hedged.Load())
			}
			closeIdle(b)
		})
	}
	f("POST")
	f("PUT")
	f("DELETE")
	f("GET", "-origin.failover", "live,vod")
}

// The hedging delay adapts to a slow service after its first response.
func TestHedgeLearns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin.health-interval=0", "-origin.balance=roundrobin", "-origin", "http://a",
			"-origin", "http://b")
		servePipes(b, func(string, *http.Request) (string, time.Duration) { return "x", 10 * time.Second })
		var asked uint64
		for range 20 {
			latency(t, b, "GET", "/poll")
			synctest.Wait() // let the connection return to the pool
		}
		for _, o := range b.table.all() {
			if asked += o.dials; o.ejects > 0 || o.failures > 0 {
				t.Errorf("%s: %d failures, %d ejections", o.name, o.failures, o.ejects)
			}
		}
		if asked > 4 { // counts connections: one per origin, plus the canceled ones
			t.Errorf("%d connections", asked)
		}
		closeIdle(b)
	})
}

// Many requests to one hung origin are hedged only within the retry budget, until that origin is ejected.
func TestHedgesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, dir := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) { return "", time.Hour })
		b.table.pools[0].budget.credit(-retryBurst)
		b.table.pools[0].budget.credit(-1)
		d := latency(t, b, "GET", dir+"/seg7.ts")
		if d < httpclient.MinHedgeDelay || d > httpclient.MinHedgeDelay+2*pollInterval {
			t.Errorf("took %v", d) // the budget has refilled in the meantime
		}
		b.table.pools[0].budget.credit(-5 * retryRate) // five seconds' worth of tokens
		d = latency(t, b, "GET", dir+"/seg7.ts")
		if d < 4*time.Second || d > 6*time.Second {
			t.Errorf("took %v, want that it waits for the budget", d)
		}
		b.table.pools[0].budget.credit(-1000 * retryRate)
		went := make(chan time.Duration, 10)
		for i := range cap(went) {
			go func() { went <- latency(t, b, "GET", fmt.Sprintf("%s/seg%d.ts", dir, i)) }()
		}
		b.recorder.recordFailure(b.table.all()[0], httpclient.ErrStalled) // third consecutive failure
		for range cap(went) {
			if d := <-went; d > httpclient.MinHedgeDelay+2*pollInterval {
				t.Errorf("took %v though the origin has been found out", d)
			}
		}
		closeIdle(b)
	})
}

// A hedged request returns the right response for each combination of outcomes at the two origins.
func TestHedge(t *testing.T) {
	const s = time.Second
	f := func(name, first string, after time.Duration, second string, later time.Duration,
		want int, elapsed time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
			url := dirPreferring(t, b, 0) + name
			servePipes(b, func(addr string, _ *http.Request) (string, time.Duration) {
				if addr == b.table.all()[0].addr {
					return first, after
				}
				return second, later
			})
			began := time.Now()
			code, body := fetchText(t, b, "GET", url)
			if d := time.Since(began); code != want || d != elapsed || code == 200 && body == "" {
				t.Errorf("%s, %q after %v and %q after %v: %d %q after %v, want %d after %v", name, first, after,
					second, later, code, body, d, want, elapsed)
			}
			wantSessionsReleased(t, b)
			closeIdle(b)
		})
	}
	f("/7.ts", "one", 3*s/2, "404 Not Found", 0, 200, 3*s/2) // the slow origin may have the file
	f("/7.ts", "one", 3*s, "404 Not Found", 0, 200, 3*s)
	f("/7.ts", "one", 9*s, "404 Not Found", 0, 200, 9*s)
	f("/7.ts", "one", 9*s, "403 Forbidden", 0, 200, 9*s)
	f("/x.m3u8", livePlaylist(7, 3), 9*s, "403 Forbidden", 0, 200, 9*s)
	f("/x.m3u8", hangUp, 9*s, "403 Forbidden", 0, 403, 9*s)
	f("/7.ts", hangUp, 3*s/2, "404 Not Found", 0, 404, 3*s/2) // a disconnect ends the wait
	f("/7.ts", hangUp, 2*s, "two", 3*s, 200, 4*s)             // the hedge is already in flight
	f("/7.ts", "500 Bad", 2*s, "two", 3*s, 200, 4*s)
	f("/7.ts", "one", 9*s, "500 Bad", 0, 200, 9*s) // a server error does not end the wait
	f("/7.ts", "one", 9*s, hangUp, s, 200, 9*s)
	f("/7.ts", "500 Bad", 2*s, "503 Bad", 0, 503, 2*s)                   // both origins have failed
	f("/x.m3u8", livePlaylist(7, 3), 9*s, livePlaylist(6, 3), 0, 200, s) // playlists are parsed and compared
	f("/x.m3u8", livePlaylist(7, 3), 2*s, livePlaylist(6, 3), 3*s, 200, 2*s)
}

// A request is hedged to an ejected origin if there is no better one.
func TestHedgeWithTheEjected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, dir := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) { return "", time.Hour })
		for range health.MaxFailures {
			b.recorder.recordFailure(b.table.all()[1], httpclient.ErrStalled)
		}
		if d := latency(t, b, "GET", dir+"/7.ts"); d != httpclient.MinHedgeDelay {
			t.Errorf("took %v", d)
		}
		closeIdle(b)
	})
}

// A hanging dial also triggers a hedge.
func TestHedgeWhileDialing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, dir := hedgingBalancer(t, nil)
		dial := b.Dial
		b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == b.table.all()[0].addr {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return dial(ctx, network, addr)
		}
		if d := latency(t, b, "GET", dir+"/7.ts"); d != httpclient.MinHedgeDelay {
			t.Errorf("took %v", d)
		}
		wantSessionsReleased(t, b)
		closeIdle(b)
	})
}

// Another origin's 404 is served as soon as the slow origin is known to be down.
func TestDownOriginIsNotOutwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b")
		url, slow := dirPreferring(t, b, 0)+"/7.ts", b.table.all()[0]
		servePipes(b, func(addr string, _ *http.Request) (string, time.Duration) {
			if addr == slow.addr {
				return "", time.Hour
			}
			return "404 Not Found", 0
		})
		time.AfterFunc(4900*time.Millisecond, func() {
			b.recorder.updateState(slow, nil, func(now time.Time) { slow.health.DialFailed(now, true) })
		})
		began := time.Now()
		if code, _ := fetchText(t, b, "GET", url); code != 404 || time.Since(began) != 5*time.Second {
			t.Errorf("%d after %v", code, time.Since(began))
		}
		wantSessionsReleased(t, b)
		closeIdle(b)
	})
}
