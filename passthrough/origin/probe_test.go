package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A fakeNetwork is a dialer that records dials and can refuse them. It is sufficient for TCP probes.
type fakeNetwork struct {
	mu    sync.Mutex
	dead  map[string]bool // addresses that refuse connections
	dials map[string][]time.Time
}

func newFakeNetwork() *fakeNetwork {
	return &fakeNetwork{dead: map[string]bool{}, dials: map[string][]time.Time{}}
}

func (n *fakeNetwork) dial(_ context.Context, _, addr string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dials[addr] = append(n.dials[addr], time.Now())
	if n.dead[addr] {
		return nil, errors.New("connection refused")
	}
	c, far := net.Pipe()
	far.Close()
	return c, nil
}

func (n *fakeNetwork) kill(addr string, dead bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dead[addr] = dead
}

// gaps returns the intervals between the dials of addr since the last call.
func (n *fakeNetwork) gaps(addr string) (gaps []time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.dials[addr]
	for i := 1; i < len(d); i++ {
		gaps = append(gaps, d[i].Sub(d[i-1]))
	}
	if len(d) > 0 {
		n.dials[addr] = d[len(d)-1:]
	}
	return gaps
}

func (n *fakeNetwork) dialed(addr string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.dials[addr]) > 0
}

// withFakeClock runs f under synctest with a running balancer on a fakeNetwork.
func withFakeClock(t *testing.T, f func(t *testing.T, b *Balancer, n *fakeNetwork), args ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b, n := balancer(t, args...), newFakeNetwork()
		b.Dial, b.monitor.lookup = n.dial, (&fakeResolver{}).lookup
		proxytest.Background(t, b.Run)
		synctest.Wait()
		f(t, b, n)
	})
}

func wantGaps(t testing.TB, what string, gaps []time.Duration, about time.Duration) {
	t.Helper()
	if len(gaps) == 0 {
		t.Errorf("%s: no probes", what)
	}
	for _, g := range gaps {
		if g < about*9/10 || g > about*11/10 {
			t.Errorf("%s: %v between two probes, want %v within 10 %%", what, g, about)
		}
	}
}

func TestProbesComeInTime(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		if s := status(b)[0]; s.State != "up" || s.Probes != 1 || s.Probe != "tcp" || s.LastProbeAt.IsZero() ||
			s.Dials != 0 {
			t.Errorf("at the start: %+v, want one probe", s)
		}
		time.Sleep(30 * time.Second)
		wantGaps(t, "up", n.gaps("a:80"), 5*time.Second)
		n.kill("a:80", true)
		time.Sleep(5500 * time.Millisecond)
		n.gaps("a:80") // discard the intervals from before the first failure
		time.Sleep(5 * time.Second)
		wantGaps(t, "down", n.gaps("a:80"), time.Second)
		if s := status(b)[0]; s.State != "down" || s.Reason != "tcp probe: connection refused" {
			t.Errorf("after its death: %+v", s)
		}
		n.kill("a:80", false)
		time.Sleep(2200 * time.Millisecond)
		if s := status(b)[0]; s.State != "up" || s.Reason != "" || s.LastError == "" {
			t.Errorf("two seconds after its return: %+v", s)
		}
	}, "-origin", "http://a")
}

func TestQuickCheckIsNeverSlower(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		n.kill("a:80", true)
		time.Sleep(time.Second)
		n.gaps("a:80")
		time.Sleep(time.Second)
		wantGaps(t, "down", n.gaps("a:80"), 100*time.Millisecond)
	}, "-origin", "http://a", "-origin.health-interval", "100ms")
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		n.kill("a:80", true)
		time.Sleep(2 * time.Second)
		n.gaps("a:80")
		time.Sleep(2 * time.Second)
		for _, g := range n.gaps("a:80") {
			if g < health.MinProbeInterval || g > health.MinProbeInterval*11/10 {
				t.Errorf("%v between two probes, want %v", g, health.MinProbeInterval)
			}
		}
	}, "-origin", "http://a", "-origin.health-interval", "500ms")
}

// A failed dial marks the origin down and triggers a probe at once. Viewers avoid the origin until -origin.rise probes
// have succeeded.
func TestKillAndReturn(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		a := b.table.all()[0]
		time.Sleep(time.Second)
		n.kill("a:80", true)
		before := status(b)[0].Probes
		if _, err := b.dialer.connect(t.Context(), a); err == nil {
			t.Fatal("dialed a dead origin")
		}
		synctest.Wait()
		if s := status(b)[0]; s.State != "down" || s.Probes != before+1 {
			t.Errorf("after the first dial: %+v, want down, and a probe at once", s)
		}
		for range 100 {
			q := selectionCriteria{protocol: httpProtocol, path: "/"}
			if all, err := b.table.candidates(q); err != nil || len(all) != 1 ||
				all[0] == a {
				t.Fatalf("candidates = %v, %v, want b alone", all, err)
			}
		}
		n.kill("a:80", false)
		good := status(b)[0].Probes
		for status(b)[0].State != "up" {
			time.Sleep(100 * time.Millisecond)
		}
		if s := status(b)[0]; s.Probes-good != uint64(b.opts.Rise) || s.Failures != 1 {
			t.Errorf("back after %d probes and %d failed dials, want %d and 1", s.Probes-good, s.Failures, b.opts.Rise)
		}
	}, "-origin", "http://a", "-origin", "http://b")
}

// Constant dial failures do not cause constant probes.
func TestProbesAreBounded(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		n.kill("a:554", true)
		for range 1000 {
			_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
			wantRefusal(t, err, proxy.OriginDown, 5*time.Second)
			time.Sleep(time.Millisecond)
		}
		if got := status(b)[0].Probes; got > 8 {
			t.Errorf("%d probes within a second, want at most one each 200 ms", got)
		}
	}, "-source", "/cam=rtsp://a#probe=tcp")
}

func TestEjectionEnds(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		for range health.MaxFailures {
			b.recorder.recordFailure(b.table.all()[0], errors.New("reset"))
		}
		f := func(want string) {
			t.Helper()
			synctest.Wait()
			if s := status(b)[0]; s.State != want || s.Ejections != 1 {
				t.Errorf("status = %+v, want %s", s, want)
			}
		}
		f("ejected") // successful probes do not end an ejection
		time.Sleep(4900 * time.Millisecond)
		f("ejected")
		time.Sleep(200 * time.Millisecond)
		f("up")
		if got := b.table.all()[0].health.WeightFactor(time.Now(), 30*time.Second); got > 0.2 {
			t.Errorf("it has %.2f of its weight at once", got)
		}
	}, "-origin", "http://a", "-origin", "http://b")
}

// A recovered origin ramps up from a tenth of its weight. At startup it gets its full weight at once.
func TestSlowStartOfReturned(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		share := func() float64 {
			got := 0
			for range 1000 {
				all, err := b.table.candidates(selectionCriteria{protocol: httpProtocol, path: "/"})
				if err != nil {
					t.Fatal(err)
				}
				if all[0] == b.table.all()[0] {
					got++
				}
			}
			return float64(got) / 1000
		}
		f := func(what string, want float64) {
			t.Helper()
			if got := share(); got < want-0.02 || got > want+0.02 {
				t.Errorf("%s: %.3f of all, want %.3f", what, got, want)
			}
		}
		f("at the start", 0.5)
		n.kill("a:80", true)
		time.Sleep(10 * time.Second)
		f("while it is down", 0)
		n.kill("a:80", false)
		for status(b)[0].State != "up" {
			time.Sleep(10 * time.Millisecond)
		}
		f("at its return", 0.1/1.1)
		time.Sleep(15 * time.Second)
		f("half way", 0.55/1.55)
		time.Sleep(15 * time.Second)
		f("in the end", 0.5)
	}, roundRobinFlag, "-origin", "http://a", "-origin", "http://b", "-origin.slow-start", "30s")
}

func TestCheckOff(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		time.Sleep(time.Minute)
		n.kill("a:80", true)
		if _, err := b.dialer.connect(t.Context(), b.table.all()[0]); err == nil {
			t.Fatal("dialed a dead origin")
		}
		if s := status(b)[0]; s.Probes != 0 || s.Probe != "off" || s.State != "ejected" {
			t.Errorf("after a dial that failed: %+v", s)
		}
		q := selectionCriteria{protocol: httpProtocol, path: "/"}
		if got := candidateNames(t, b, q); fmt.Sprint(got) != "[a:80 b:80]" {
			t.Errorf("candidates = %v", got)
		}
		time.Sleep(5 * time.Second)
		if s := status(b)[0]; s.State != "up" {
			t.Errorf("5 s later: %+v", s)
		}
	}, "-origin", "http://a", "-origin", "http://b", "-origin.health-interval", "0")
}

// With probe=off, a camera that accepts only one connection is never dialed by probes.
func TestProbeOff(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		time.Sleep(time.Minute)
		if s := status(b)[0]; s.Probes != 0 || s.Probe != "off" || n.dialed("a:554") {
			t.Errorf("after a minute: %+v", s)
		}
		n.kill("a:554", true)
		_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
		wantRefusal(t, err, proxy.OriginDown, 5*time.Second)
		if s := status(b)[0]; s.State != "ejected" {
			t.Errorf("after a dial that failed: %+v, want a timed ejection", s)
		}
	}, "-source", "/cam=rtsp://a#probe=off,max=1")
}

// Whichever of a session and a probe starts first, they are never at a camera together.
func TestSessionAndProbeTakeTurns(t *testing.T) {
	f := func(sessionDelay, probeDelay time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			b, camera := balancer(t, "-source", "/cam=rtsp://192.0.2.7/s#probe=tcp"), &singleClientCamera{t: t}
			b.Dial = camera.dial
			proxytest.Background(t, func(ctx context.Context) error {
				time.Sleep(probeDelay)
				return b.Run(ctx)
			})
			time.Sleep(sessionDelay)
			dial(t, b, proxy.DialRequest{Path: "/cam"}).LastMedia.Store(time.Now())
			time.Sleep(time.Second)
			if n := camera.refused.Load(); n > 0 {
				t.Errorf("session after %v, probe after %v: %d connections refused", sessionDelay, probeDelay, n)
			}
		})
	}
	f(100*time.Millisecond, 0)
	f(205*time.Millisecond, 0) // the camera has yet to notice the close
	f(0, 100*time.Millisecond)
}

func TestStalledProbeDelaysSessionBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, n := balancer(t, "-source", "/cam=rtsp://192.0.2.7/s"), newFakeNetwork()
		var isProbed atomic.Bool
		b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if isProbed.Swap(true) {
				return n.dial(ctx, network, addr)
			}
			return hangingDial(ctx, network, addr)
		}
		proxytest.Background(t, b.Run)
		synctest.Wait()
		began := time.Now()
		dial(t, b, proxy.DialRequest{Path: "/cam"})
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("the session has waited for %v, want 1s", waited)
		}
	})
}

// A singleClientCamera is a dialer that refuses a connection while it has another.
type singleClientCamera struct {
	t       *testing.T
	isBusy  atomic.Bool
	refused atomic.Int32
}

func (c *singleClientCamera) dial(context.Context, string, string) (net.Conn, error) {
	if c.isBusy.Swap(true) {
		c.refused.Add(1)
		return nil, errors.New("connection refused")
	}
	time.Sleep(200 * time.Millisecond)
	near, far := net.Pipe()
	c.t.Cleanup(func() { far.Close() })
	go func() {
		io.Copy(io.Discard, far) //nolint:errcheck // runs until either end is closed
		proxy.Sleep(c.t.Context(), 10*time.Millisecond)
		c.isBusy.Store(false)
	}()
	return near, nil
}

// A real origin that is killed is avoided, and is marked up again after it restarts.
func TestOriginDiesAndComesBack(t *testing.T) {
	first := edgetest.Origin(t, origintest.Options{})
	second := edgetest.Origin(t, origintest.Options{})
	b := balancer(t, "-origin", first.URL()+"#probe=describe:/live/clock", "-origin", second.URL(),
		"-origin.health-interval", "50ms")
	proxytest.Background(t, b.Run)
	state := func(i int, want string) {
		t.Helper()
		proxytest.WaitFor(t, fmt.Sprintf("origin %d is %s", i, want), func() bool { return status(b)[i].State == want })
	}
	state(0, "up")
	state(1, "up")
	first.Die()
	state(0, "down")
	for range 20 {
		if got := dial(t, b, proxy.DialRequest{Path: "/live/clock"}).Origin; got != b.table.all()[1].name {
			t.Fatalf("a viewer went to %s", got)
		}
	}
	if got := status(b)[0].Dials; got != 0 {
		t.Errorf("%d dials of the dead origin", got)
	}
	if err := first.Revive(); err != nil {
		t.Fatal(err)
	}
	state(0, "up")
}

func TestProbeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin", "rtsp://10.0.0.1")
		b.Dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go io.Copy(io.Discard, far) //nolint:errcheck // runs until the peer closes
			return near, nil
		}
		proxytest.Background(t, b.Run)
		time.Sleep(time.Minute)
		if s := status(b)[0]; s.State != "down" || s.Reason != "no response to the rtsp probe within 3s" {
			t.Errorf("an unresponsive origin is %s: %q", s.State, s.Reason)
		}
	})
}

// A source is probed at its own URL, unless the probe has a path.
func TestProbeURL(t *testing.T) {
	f := func(flag, value, want string) {
		t.Helper()
		o := balancer(t, flag, value).table.all()[0]
		if got := o.checker.URL(health.Target{URL: o.ProbeURL()}).String(); got != want {
			t.Errorf("%s %s: probed at %s, want %s", flag, value, got, want)
		}
	}
	f("-source", "/cam=rtsp://u:p@cam/x%2Fy?z=1#probe=describe", "rtsp://cam/x%2Fy?z=1")
	f("-source", "/cam=rtsp://u:p@cam/x%2Fy?z=1#probe=describe:/status", "rtsp://cam/status")
	f("-origin", "rtsp://u:p@cam/base/#probe=describe:/a b", "rtsp://cam/base/a%20b")
	f("-origin", "http://cdn/base#probe=hls:/x.m3u8?y=1", "http://cdn/base/x.m3u8?y=1")
	f("-origin", "http://cdn#probe=http:/", "http://cdn/")
}

func TestRunEnds(t *testing.T) {
	mute, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, "-origin", "rtsp://"+mute, "-origin", "http://"+mute+"#probe=http:/x")
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- b.Run(ctx) }()
	proxytest.WaitFor(t, "the origins are probed", func() bool {
		b.table.mu.Lock()
		defer b.table.mu.Unlock()
		return b.table.probing
	})
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Run = %v", err)
	}
	for _, s := range status(b) {
		if s.Probes != 0 || s.State != "idle" {
			t.Errorf("a probe that was broken off is counted: %+v", s)
		}
	}
}

func TestDeliveringSourceIsNotProbed(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		const addr = "192.0.2.7:554"
		n.kill(addr, true)
		time.Sleep(time.Minute)
		link := b.dialer.newLink(nil, func() {}, b.table.all()[0], &selectionCriteria{path: "/cam"})
		defer link.Close()
		n.gaps(addr)
		time.Sleep(2 * time.Second) // the handshake
		for range 60 {
			link.ObserveMedia(time.Now())
			time.Sleep(time.Second)
		}
		if probes, state := len(n.gaps(addr)), status(b)[0].State; probes != 0 || state != "up" {
			t.Errorf("while it delivers: %d probes, state %s; want none, and up", probes, state)
		}
		time.Sleep(time.Minute)
		if state := status(b)[0].State; state != "down" {
			t.Errorf("with a silent session: state %s, want down", state)
		}
	}, "-source", "/cam=rtsp://192.0.2.7/s")
}

// While one URL of a source delivers, its other URLs at the same server are not probed. Those elsewhere are.
func TestServerOfDeliveringBackupIsNotProbed(t *testing.T) {
	withFakeClock(t, func(t *testing.T, b *Balancer, n *fakeNetwork) {
		const same, other = "192.0.2.7:554", "192.0.2.8:554"
		time.Sleep(time.Minute)
		link := b.dialer.newLink(nil, func() {}, b.table.all()[1], &selectionCriteria{path: "/cam"})
		defer link.Close()
		n.gaps(same)
		n.gaps(other)
		time.Sleep(2 * time.Second) // the handshake
		for range 60 {
			link.ObserveMedia(time.Now())
			time.Sleep(time.Second)
		}
		if atSame, atOther := len(n.gaps(same)), len(n.gaps(other)); atSame != 0 || atOther == 0 {
			t.Errorf("%d probes at the same server and %d at the other", atSame, atOther)
		}
	}, "-source", "/cam=rtsp://192.0.2.7/main#backup=rtsp://192.0.2.7/sub,backup=rtsp://192.0.2.8/main")
}
