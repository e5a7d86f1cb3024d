package front

import (
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// The fast path is off once draining starts, and shutdown closes idle connections at once.
func TestFastPathStopsAtDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &echoHandler{}
		d := startFrontOnPipes(t, fakeHandler{}, withHandler(e))
		c := d.sendHTTP(t, get)
		for range 3 {
			c.readHTTP()
			synctest.Wait()
			c.send(get)
		}
		c.readHTTP()
		if n := e.hits.Load(); n != 3 {
			t.Fatalf("%d fast-path responses, want 3", n)
		}
		d.Drain()
		c.send(get)
		c.readHTTP()
		advanceClock(time.Second)
		if n := e.hits.Load(); n != 3 || d.http.open.Load() != 1 {
			t.Errorf("after the notice: %d fast-path responses, %d connections; want 3 and 1", n, d.http.open.Load())
		}
		start := time.Now()
		d.stop()
		if s := c.readUntilClosed(); s != "" {
			t.Errorf("read %q", s)
		}
		<-d.done
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("shutdown took %v with no active request", took)
		}
	})
}

// A fast-path response in progress is drained like any other, although net/http considers the connection idle.
func TestDrainWaitsForFastPath(t *testing.T) {
	f := func(what string, timeout, pause time.Duration, viewers int, wantComplete bool, remote, to time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			e := &echoHandler{size: 1000}
			d := startFrontOnPipes(t, fakeHandler{}, withHandler(e))
			d.SetDrainTimeout(timeout)
			var wg sync.WaitGroup
			defer wg.Wait()
			for range viewers {
				c := d.sendHTTP(t, get)
				c.readHTTP()
				synctest.Wait()
				c.send(get)
				wg.Go(func() {
					advanceClock(pause)
					b, _ := io.ReadAll(c)
					if complete := len(b) > 1000; complete != wantComplete {
						t.Errorf("%s: read %d bytes", what, len(b))
					}
				})
			}
			synctest.Wait()
			start := time.Now()
			d.stop()
			<-d.done
			if took := time.Since(start); took < remote || took > to {
				t.Errorf("%s: Run took %v, want %v to %v", what, took, remote, to)
			}
			if g := d.gate.Count(); g.Leaves != viewers || len(d.viewers) != 0 {
				t.Errorf("%s: gate %+v, viewers %v", what, g, d.viewers)
			}
		})
	}
	f("reads", 100*time.Second, 20*time.Second, 3, true, 20*time.Second, 21*time.Second)
	f("does not read", 100*time.Second, 99*time.Second, 3, false, stallTimeout, stallTimeout)
	f("is too late", 10*time.Second, 9*time.Second+time.Millisecond, 1, false, 9*time.Second, 9*time.Second)
	f("are too late", 10*time.Second, 20*time.Second, 4, false, 9500*time.Millisecond, 10*time.Second)
	f("has no time", 0, time.Second, 2, false, 0, 0)
}

// A slow Check on the fast path does not delay shutdown.
func TestShutdownCancelsFastPathCheck(t *testing.T) {
	t.Parallel()
	gate := &secondCheckBlocks{Admitter: proxy.Open, asked: make(chan struct{}, 1)}
	d := startFront(t, fakeHandler{}, withHandler(&echoHandler{}), func(c *Config) { c.Gate, c.DrainTimeout = gate, 0 })
	c := d.sendHTTP(t, get)
	c.readHTTP()
	c.send(get)
	<-gate.asked
	d.stop()
	<-d.done
	c.readUntilClosed()
}

// A secondCheckBlocks gate admits the first request and blocks on later ones.
type secondCheckBlocks struct {
	proxy.Admitter
	n     atomic.Int64
	asked chan struct{}
}

func (g *secondCheckBlocks) Check(ctx context.Context, v *proxy.Viewer) error {
	if g.n.Add(1) == 1 {
		return nil
	}
	return blockingGate{g.Admitter, g.asked}.Check(ctx, v)
}

// A delayedHitter returns hits that become ready after a delay.
type delayedHitter struct {
	echoHandler
	delay  time.Duration
	waited time.Duration // duration of the last Wait
}

func (e *delayedHitter) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	h := e.echoHandler.Hit(p)
	header, body := h.Header, h.Body
	h.Header, h.Body = nil, nil
	h.Wait = func(ctx context.Context) {
		began := time.Now()
		select {
		case <-time.After(e.delay):
		case <-ctx.Done():
		}
		e.waited = time.Since(began)
		h.Header, h.Body = header, body
	}
	return h
}

// The fast path waits for a pending hit, but no longer than the drain timeout.
func TestFastPathWaitsForHit(t *testing.T) {
	f := func(what string, after, timeout, want time.Duration, complete bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			e := &delayedHitter{delay: after}
			d := startFrontOnPipes(t, fakeHandler{}, withHandler(e))
			d.SetDrainTimeout(timeout)
			c := d.sendHTTP(t, get)
			c.readHTTP()
			synctest.Wait()
			c.send(get)
			synctest.Wait()
			start := time.Now()
			d.stop()
			got, _ := io.ReadAll(c)
			<-d.done
			if took := time.Since(start); e.waited != want || took != want ||
				strings.HasPrefix(string(got), "HTTP/1.1 200 OK") != complete {
				t.Errorf("%s: the wait took %v and the end %v, want %v; read %q", what, e.waited, took, want, got)
			}
		})
	}
	f("comes", 3*time.Second, time.Minute, 3*time.Second, true)
	f("never ready", time.Hour, 10*time.Second, 9*time.Second, false)
	f("has no time", time.Hour, 0, 0, false)
}
