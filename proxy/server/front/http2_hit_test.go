package front

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// An editingHitter is an echoHandler whose hits a test changes.
type editingHitter struct {
	echoHandler
	edit func(*proxy.FastRequest, *proxy.FastResponse)
}

func (e *editingHitter) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	h := e.echoHandler.Hit(p)
	e.edit(p, h)
	return h
}

// startHTTP2 runs a front in a synctest bubble, and returns a client with a stream window of 64 KiB and no timeout.
func startHTTP2(t *testing.T, h proxy.Handler) (*testFront, *http.Client) {
	enableTLS, clientTLS := tlsFixture(t)
	d := startFrontOnPipes(t, fakeHandler{}, enableTLS, withHandler(h))
	client := d.http2Client(t, clientTLS)
	client.Timeout = 0
	client.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
	return d, client
}

// A FastHandler gets the requests of HTTP/2, and the response is that of ServeHTTP.
func TestHTTP2Hits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fast, slow := &echoHandler{size: 3 << 20}, &echoHandler{size: 3 << 20}
		_, withHits := startHTTP2(t, fast)
		_, without := startHTTP2(t, struct{ proxy.Handler }{slow})
		f := func(wantHits int64, method, target string, header http.Header) {
			t.Helper()
			fast.hits.Store(0)
			var bodies [2]string
			for i, client := range []*http.Client{withHits, without} {
				req, _ := http.NewRequest(method, "https://edge"+target, nil)
				req.Header = header
				res, err := client.Do(req)
				proxytest.Must(t, err)
				body, err := io.ReadAll(res.Body)
				proxytest.Must(t, err)
				bodies[i] = res.Status + res.Header.Get("Content-Length") + string(body)
			}
			if bodies[0] != bodies[1] || fast.hits.Load() != wantHits || slow.hits.Load() != 0 {
				t.Errorf("%s %s %v: %d hits, want %d\nfast: %.600q\nslow: %.600q",
					method, target, header, fast.hits.Load(), wantHits, bodies[0], bodies[1])
			}
		}
		f(1, "GET", "/a?b=c", http.Header{"Cookie": {"a=b; c=d"}})
		f(1, "HEAD", "/a//b/", http.Header{"If-None-Match": {"*"}})
		f(0, "GET", "/miss", http.Header{})
		f(0, "GET", "/a", http.Header{"If-Match": {"*"}})
		f(0, "GET", "/a", http.Header{"Range": {"bytes=0-", "bytes=1-"}})
		f(0, "GET", "/a", http.Header{"Via": {"1.1 weir-abc"}})
		f(0, "GET", "/a", http.Header{"Accept": {"text/html"}})
		f(0, "GET", "/radio.m3u", http.Header{})
		f(0, "POST", "/a", http.Header{})
		f(0, "GET", readyPath, http.Header{})
	})
}

// A client that stops reading a hit loses its stream after the handler's timeout, and so does one that is kicked.
func TestHTTP2HitIsAborted(t *testing.T) {
	f := func(what string, want time.Duration, edit func(*proxy.FastRequest, *proxy.FastResponse)) {
		synctest.Test(t, func(t *testing.T) {
			done := make(chan int64, 1)
			e := &editingHitter{echoHandler{size: 1 << 20}, func(p *proxy.FastRequest, h *proxy.FastResponse) {
				h.Done = func(n int64) { done <- n }
				edit(p, h)
			}}
			_, client := startHTTP2(t, e)
			start := time.Now()
			res, err := client.Get("https://edge/a")
			proxytest.Must(t, err)
			sent := <-done
			took := time.Since(start).Round(time.Second)
			if _, err := io.ReadAll(res.Body); err == nil || took != want || sent >= int64(e.size) {
				t.Errorf("%s: %d bytes and the error %v after %v, want %v", what, sent, err, took, want)
			}
		})
	}
	f("timeout", 7*time.Second, func(_ *proxy.FastRequest, h *proxy.FastResponse) { h.WriteTimeout = 7 * time.Second })
	f("kick", 3*time.Second, func(p *proxy.FastRequest, _ *proxy.FastResponse) {
		time.AfterFunc(3*time.Second, p.Served.End)
	})
}

// A drain waits for a pending hit, but not beyond its timeout.
func TestDrainWaitsForHTTP2Hit(t *testing.T) {
	f := func(delay time.Duration, wantComplete bool) {
		synctest.Test(t, func(t *testing.T) {
			e := &delayedHitter{delay: delay}
			d, client := startHTTP2(t, e)
			d.SetDrainTimeout(10 * time.Second)
			time.AfterFunc(time.Second, d.stop)
			res, err := client.Get("https://edge/a")
			if err == nil {
				body, _ := io.ReadAll(res.Body)
				if !strings.Contains(string(body), "/a") {
					err = errors.New("no body")
				}
			}
			<-d.done
			if (err == nil) != wantComplete || e.waited != min(delay, 10*time.Second) {
				t.Errorf("ready after %v: waited %v, error %v", delay, e.waited, err)
			}
		})
	}
	f(3*time.Second, true)
	f(time.Hour, false)
}

type deferredKey struct{}

// A deferringHitter leaves each request to ServeHTTP after a wait.
type deferringHitter struct {
	fakeHandler
	waits, done atomic.Int64
}

func (e *deferringHitter) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	if !p.CanDefer {
		return nil
	}
	h := &proxy.FastResponse{Done: func(int64) { e.done.Add(1) }}
	h.Wait = func(context.Context) {
		e.waits.Add(1)
		h.Deferred = func(ctx context.Context) context.Context { return context.WithValue(ctx, deferredKey{}, "waited") }
	}
	return h
}

// A deferred request reaches ServeHTTP with its context, and is checked once.
func TestDeferredHits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &deferringHitter{}
		e.http = func(w http.ResponseWriter, r *http.Request) {
			if e.waits.Load() != e.done.Load()+1 && r.Context().Value(deferredKey{}) != nil {
				t.Error("the viewer has lost its slot before ServeHTTP")
			}
			fmt.Fprint(w, r.Context().Value(deferredKey{}))
		}
		d, client := startHTTP2(t, e)
		res, err := client.Get("https://edge/a")
		proxytest.Must(t, err)
		body, _ := io.ReadAll(res.Body)
		synctest.Wait() // Done follows the response
		if string(body) != "waited" || e.done.Load() != 1 || d.gate.Count().Checks != 1 {
			t.Errorf("HTTP/2: %q, %d calls of Done, %+v", body, e.done.Load(), d.gate.Count())
		}
		got := d.exchange(t, get, get, get)
		synctest.Wait()
		if strings.Count(got, "waited") != 2 || e.done.Load() != 3 {
			t.Errorf("HTTP/1.1: %q, %d calls of Done", got, e.done.Load())
		}
	})
}
