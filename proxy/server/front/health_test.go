package front

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

var (
	errOverloaded = &proxy.Refusal{Reason: proxy.Overloaded}
	errNoOrigin   = errors.New("no origin at 10.0.0.1")
)

// wantHealth checks all health checks of the viewers' ports. They must bypass admission control.
func (d *testFront) wantHealth(t *testing.T, want int) {
	t.Helper()
	if res := d.sendRTSP(t, options).readRTSP(); res.Code != want {
		t.Errorf("RTSP OPTIONS = %d, want %d", res.Code, want)
	}
	if res, _ := d.sendHTTP(t, httpRequest("OPTIONS *")).readHTTP(); res.StatusCode != want {
		t.Errorf("HTTP OPTIONS = %d, want %d", res.StatusCode, want)
	}
	get := httpRequest("GET " + readyPath + "?verbose")
	wantBody := map[int]string{200: "ok\n", 503: "not ready\n"}[want]
	check := func(how string, c *client) {
		t.Helper()
		res, body := c.readHTTP()
		if res.StatusCode != want || body != wantBody || res.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("GET %s = %d, %v, %q, want %d", how, res.StatusCode, res.Header, body, want)
		}
	}
	check("on the RTSP port", d.sendRTSP(t, get))
	c := d.sendHTTP(t, get)
	check("on a new connection", c)
	c.send(get)
	check("on the fast path", c)
	for _, send := range []func(testing.TB, string) *client{d.sendHTTP, d.sendRTSP} {
		head := send(t, httpRequest("HEAD "+readyPath))
		res, err := http.ReadResponse(head.br, &http.Request{Method: http.MethodHead})
		if proxytest.Must(t, err); res.StatusCode != want || head.br.Buffered() > 0 {
			t.Errorf("HEAD = %d and %d more bytes, want %d", res.StatusCode, head.br.Buffered(), want)
		}
	}
	if n := d.gate.Count(); n.Checks+n.Offences > 0 {
		t.Errorf("admission control was called: %+v", n)
	}
}

func TestHealthChecksAgree(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]int{nil: 200, errOverloaded: 503, errNoOrigin: 503} {
		d := startFront(t, fakeHandler{}, func(c *Config) { c.Ready = func() error { return err } })
		d.wantHealth(t, want)
		d.Drain()
		d.wantHealth(t, 503)
	}
}

func TestHealthCheckExcludesOverloadAlone(t *testing.T) {
	t.Parallel()
	for want, err := range map[int]error{200: errOverloaded, 503: errors.Join(errOverloaded, errNoOrigin)} {
		d := startFront(t, fakeHandler{}, func(c *Config) { c.Ready = func() error { return err } })
		if res, _ := d.sendHTTP(t, httpRequest("GET "+readyPath+"?exclude=overload")).readHTTP(); res.StatusCode != want {
			t.Errorf("%v: %d, want %d", err, res.StatusCode, want)
		}
	}
}

// The request is that of every release's health check of an -origin.
func TestLowerTierIsNotToldOfOverload(t *testing.T) {
	t.Parallel()
	f := func(err error, want int) {
		t.Helper()
		d := startFront(t, fakeHandler{}, func(c *Config) { c.Ready = func() error { return err } })
		probe := message("OPTIONS rtsp://edge/ RTSP/1.0", "CSeq: 1", "User-Agent: Weir")
		if res := d.sendRTSP(t, probe).readRTSP(); res.Code != want {
			t.Errorf("%v: %d, want %d", err, res.Code, want)
		}
		d.Drain()
		if res := d.sendRTSP(t, probe).readRTSP(); res.Code != 503 {
			t.Errorf("%v, and draining: %d", err, res.Code)
		}
	}
	f(errors.Join(errors.Join(errOverloaded)), 200)
	f(errors.Join(errors.Join(errOverloaded, errNoOrigin)), 503)
	f(errNoOrigin, 503)
}

// An edge that has failed is used by its peers again once it responds with 200. It may have publishers without being
// ready for viewers.
func TestPeersIgnoreReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits atomic.Bool
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) {
			c.PeerRTSP, c.PeerHTTP = proxytest.NewPipeListener(), proxytest.NewPipeListener()
			c.Ready, c.Waits = func() error { return errNoOrigin }, waits.Load
		})
		d.dialHTTP = d.cfg.PeerHTTP.(*proxytest.PipeListener).Dial
		for _, want := range []int{200, 503} {
			if res, _ := d.sendHTTP(t, httpRequest("OPTIONS *")).readHTTP(); res.StatusCode != want {
				t.Errorf("OPTIONS = %d, want %d", res.StatusCode, want)
			}
			waits.Store(true)
		}
	})
}

func TestFloodOfHealthChecksIsCheap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var busy atomic.Int64
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) {
			c.Ready = func() error { busy.Add(1); advanceClock(time.Millisecond); return nil }
		})
		c := d.sendRTSP(t, options)
		for began := time.Now(); time.Since(began) < time.Second; advanceClock(time.Millisecond) {
			c.readRTSP()
			c.send(options)
		}
		if c.readRTSP(); busy.Load() < 50 || busy.Load() > 101 {
			t.Errorf("Ready took %d ms of a second, want about 100", busy.Load())
		}
	})
}
