package origin

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/policy/login"
	"weir/proxy/proxytest"
)

// basicAuthServer makes b dial an in-memory HTTP server that responds with 401 to paths below /private, and to all
// paths while reject is set. It returns the number of 401 responses so far.
func basicAuthServer(t *testing.T, b *Balancer, reject *atomic.Bool) *atomic.Int64 {
	rejected, l := new(atomic.Int64), proxytest.NewPipeListener()
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if reject.Load() || strings.HasPrefix(r.URL.Path, "/private") {
			rejected.Add(1)
			w.WriteHeader(http.StatusUnauthorized)
		}
	})}
	go s.Serve(l) //nolint:errcheck // runs until Close
	t.Cleanup(func() { s.Close() })
	b.Dial = l.DialContext
	proxytest.Background(t, b.Run)
	return rejected
}

func getSucceeds(t *testing.T, b *Balancer, path string) bool {
	res, err := b.RoundTrip(newRequest(t, http.MethodGet, path, nil))
	if err != nil {
		wantRefusal(t, err, proxy.OriginRefused, login.MinDelay)
		return false
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK
}

func TestHTTPBacksOffAfterRejectedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reject atomic.Bool
		reject.Store(true)
		b := balancer(t, "-origin", "http://u:p@192.0.2.7")
		rejected := basicAuthServer(t, b, &reject)
		for i := range 600 {
			getSucceeds(t, b, fmt.Sprint("/", i))
			time.Sleep(100 * time.Millisecond)
		}
		if n := rejected.Load(); n > 3+6 {
			t.Errorf("%d failed logins in a minute", n)
		}
		reject.Store(false)
		time.Sleep(login.MinDelay)
		if !getSucceeds(t, b, "/a") || !getSucceeds(t, b, "/b") {
			t.Error("requests still fail after the origin has accepted the password")
		}
	})
}

func TestRejectedPathsDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin", "http://u:p@192.0.2.7")
		rejected := basicAuthServer(t, b, new(atomic.Bool))
		const paths = 512
		for i := range paths {
			if !getSucceeds(t, b, "/public") {
				t.Fatal("a public path is refused")
			}
			getSucceeds(t, b, fmt.Sprint("/private/", i))
			getSucceeds(t, b, fmt.Sprint("/private/", i))
		}
		if n := rejected.Load(); n != paths {
			t.Errorf("%d failed logins, want one per path", n)
		}
	})
}

func TestHTTPProbesBackOffAfterRejectedLogin(t *testing.T) {
	for _, probe := range []string{"http:/private", "hls:/private.m3u8"} {
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin", "http://u:p@192.0.2.7#probe="+probe)
			rejected := basicAuthServer(t, b, new(atomic.Bool))
			time.Sleep(time.Hour)
			if n, s := rejected.Load(), status(b)[0]; n < 10 || n > 17 || s.State != health.Down {
				t.Errorf("%s: %d failed logins in an hour, origin is %s", probe, n, s.State)
			}
		})
	}
}

func TestDescribeProbeBacksOffAfterRejectedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, cam := balancer(t, "-source", "/cam=rtsp://admin:old@192.0.2.7/s#probe=describe"), &fakeCamera{}
		cam.password.Store("new")
		b.Dial = cam.dial
		proxytest.Background(t, b.Run)
		time.Sleep(time.Hour)
		if n := cam.asked.Load() / 2; n < 11 || n > 13 { // each login takes two requests
			t.Errorf("%d failed logins in an hour, want 12", n)
		}
		proxytest.Must(t, b.Configure(parse(t, "-source", "/cam=rtsp://admin:new@192.0.2.7/s#probe=describe")))
		time.Sleep(time.Second)
		if s := status(b)[0]; s.Trouble != "" {
			t.Errorf("with the right password: %s", s.Trouble)
		}
	})
}

// While pulls keep failing with a wrong password, probes add no failed logins of their own.
func TestProbesAddNoLoginsToRejectedPulls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, cam := balancer(t, "-source", "/cam=rtsp://admin:old@192.0.2.7/s"), &fakeCamera{}
		cam.password.Store("new")
		b.Dial = cam.dial
		proxytest.Background(t, b.Run)
		o := b.table.all()[0]
		for range 60 {
			time.Sleep(10 * time.Second)
			link := b.dialer.newLink(nil, o.acquire(), o, &selectionCriteria{path: "/cam"})
			link.Fail(&proxy.Refusal{Reason: proxy.OriginRefused})
			time.Sleep(time.Second)
			link.Close()
		}
		if n := cam.asked.Load() / 2; n != 1 {
			t.Errorf("probes made %d failed logins, want 1", n)
		}
	})
}

// newRecorder returns a balancer for 16 channels of a camera that has the password "right", and forbids channel 0.
func newRecorder(t *testing.T, password string) (*Balancer, *fakeCamera) {
	var args []string
	for n := range 16 {
		args = append(args, fmt.Sprintf("-source=/cam%d=rtsp://admin:%s@192.0.2.7/%d/s", n, password, n))
	}
	b, cam := balancer(t, args...), &fakeCamera{forbidden: "/0/s"}
	cam.password.Store("right")
	b.Dial = cam.dial
	return b, cam
}

func countTroubled(b *Balancer) (n int) {
	for _, s := range status(b) {
		if s.Trouble == "refuses the password" {
			n++
		}
	}
	return n
}

func TestWrongPasswordIsRejectedOnceForAllChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, cam := newRecorder(t, "wrong")
		proxytest.Background(t, b.Run)
		<-time.After(login.MinDelay - time.Second)
		if n := cam.asked.Load() / 2; n != 1 || countTroubled(b) != 16 {
			t.Errorf("%d rejected logins and %d channels in trouble, want 1 and 16", n, countTroubled(b))
		}
		<-time.After(3 * login.MaxDelay)
		before := cam.asked.Load()
		<-time.After(time.Hour)
		if n := (cam.asked.Load() - before) / 2; n > 12 {
			t.Errorf("%d rejected logins in an hour, want one every five minutes", n)
		}
		cam.password.Store("wrong")
		<-time.After(3 * login.MaxDelay)
		if n := countTroubled(b); n != 1 {
			t.Errorf("%d channels are in trouble once the password is right, want the forbidden one", n)
		}
	})
}

// A 401 cannot be told from a wrong password, so it delays the viewers of other channels, but only by one turn.
func TestForbiddenChannelDoesNotBlockOthers(t *testing.T) {
	for _, uses403 := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b, cam := newRecorder(t, "right")
			cam.uses403 = uses403
			b.monitor.probe(t.Context(), b.table.all()[0])
			if !uses403 {
				if _, err := b.dialer.candidates(selectionCriteria{path: "/cam1", protocol: rtspProtocol}); err == nil {
					t.Error("a viewer of another channel repeats the password at once")
				}
				<-time.After(login.MinDelay)
			}
			if _, err := b.dialer.candidates(selectionCriteria{path: "/cam1", protocol: rtspProtocol}); err != nil {
				t.Errorf("a viewer of another channel gets %v", err)
			}
			proxytest.Background(t, b.Run)
			<-time.After(2 * login.MinDelay)
			if n := countTroubled(b); n != 1 || status(b)[0].Trouble == "" {
				t.Errorf("%d channels are in trouble, want the forbidden one", n)
			}
		})
	}
}
