package origin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
)

// A distantOrigin is an HTTP origin on simulated time, whose dials take a round trip.
type distantOrigin struct {
	*Balancer
	server      *httptest.Server
	dials, open atomic.Int64
}

func startDistant(t *testing.T, options string, rtt time.Duration, config *http.Server) *distantOrigin {
	o, l := &distantOrigin{Balancer: balancer(t, "-origin", "http://192.0.2.1"+options)}, proxytest.NewPipeListener()
	config.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok") })
	config.ConnState = func(_ net.Conn, s http.ConnState) {
		o.open.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[s])
	}
	o.server = &httptest.Server{Listener: l, Config: config}
	o.server.Start()
	o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		o.dials.Add(1)
		time.Sleep(rtt)
		return l.DialContext(ctx, network, addr)
	}
	t.Cleanup(func() {
		o.table.all()[0].closeIdle()
		time.Sleep(time.Second)
		o.server.Close()
	})
	return o
}

// timedGet returns the body of a response, and how long it took.
func timedGet(t *testing.T, b *Balancer, path string) (string, time.Duration) {
	t.Helper()
	began := time.Now()
	res, err := b.RoundTrip(newRequest(t, "GET", path, nil))
	proxytest.Must(t, err)
	defer res.Body.Close()
	return proxytest.ReadAll(t, res.Body), time.Since(began)
}

func TestReadyConnections(t *testing.T) {
	const far = 150 * time.Millisecond
	f := func(options string, rtt time.Duration, keepsAlive bool, wantReady, wantAfterManifest int64) {
		synctest.Test(t, func(t *testing.T) {
			config := new(http.Server)
			config.SetKeepAlivesEnabled(keepsAlive)
			o := startDistant(t, options, rtt, config)
			timedGet(t, o.Balancer, "/a.ts")
			time.Sleep(10*time.Minute + 30*time.Second)
			o.server.CloseClientConnections()
			time.Sleep(time.Second)
			ready := o.open.Load()
			_, took := timedGet(t, o.Balancer, "/a.m3u8")
			time.Sleep(time.Second)
			if ready != wantReady || o.open.Load() != wantAfterManifest || took == 0 != (ready > 0) {
				t.Errorf("%q, %v: %d ready, then %d; the request took %v", options, rtt, ready, o.open.Load(), took)
			}
		})
	}
	f("", far, true, 2, 4)
	f("#max=3", far, true, 2, 2)
	f("#max=1", far, true, 0, 1)
	f("", far, false, 0, 0)
	f("", time.Millisecond, true, 0, 1)
}

func TestReadyConnectionsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := startDistant(t, "", 20*time.Millisecond, &http.Server{ReadTimeout: 10 * time.Millisecond})
		timedGet(t, o.Balancer, "/a.ts")
		time.Sleep(time.Minute)
		if n := o.dials.Load(); n < 3 || n > 35 {
			t.Errorf("%d dials in a minute", n)
		}
	})
}

func TestPrefetchLeavesRoomForViewers(t *testing.T) {
	for options, isRefused := range map[string]bool{"#max=2": true, "#max=3": false} {
		synctest.Test(t, func(t *testing.T) {
			o, d := startDistant(t, options, 0, new(http.Server)), proxy.BackgroundDemand()
			d.IsPrefetch = true
			res, err := o.Fetch(newRequest(t, "GET", "/1.ts", nil), proxy.FetchOptions{Demand: d})
			if err == nil {
				res.Body.Close()
			}
			if proxytest.ReasonOf(err) == proxy.Full != isRefused {
				t.Errorf("%s: %v", options, err)
			}
		})
	}
}

func TestRepeatedRequestLeavesRoomForViewers(t *testing.T) {
	f := func(options string, isRepeat, isRefused bool) {
		synctest.Test(t, func(t *testing.T) {
			o, attempts := startDistant(t, options, 0, new(http.Server)), new(search.Attempts)
			attempts.SetRepeat(isRepeat)
			res, err := o.Fetch(newRequest(t, "GET", "/1.ts", nil), proxy.FetchOptions{Attempts: attempts})
			if err == nil {
				res.Body.Close()
			}
			if (proxytest.ReasonOf(err) == proxy.Full) != isRefused {
				t.Errorf("%s, repeat %v: %v", options, isRepeat, err)
			}
		})
	}
	f("#max=2", true, true)
	f("#max=2", false, false)
	f("#max=3", true, false)
}

func TestTLSSessionsAreResumed(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		fmt.Fprint(w, r.TLS.DidResume)
	}))
	defer server.Close()
	b := balancer(t, "-origin", fmt.Sprintf("%s#fingerprint=%x", server.URL, sha256.Sum256(server.Certificate().Raw)))
	for _, want := range []string{"false", "true", "true"} {
		if got, _ := timedGet(t, b, "/a.ts"); got != want {
			t.Errorf("resumed: %s, want %s", got, want)
		}
	}
}
