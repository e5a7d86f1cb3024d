package front

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// A comer has answers that come after a while.
type delayedHitter struct {
	echoHandler
	delay  time.Duration
	waited time.Duration // how long the last wait was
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

// What is about to come is waited for without net/http, for no longer than the front's viewers may stay.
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
			if took := time.Since(start); e.waited != want || took != want || strings.HasPrefix(string(got), "HTTP/1.1 200 OK") != complete {
				t.Errorf("%s: the wait took %v and the end %v, want %v; read %q", what, e.waited, took, want, got)
			}
		})
	}
	f("comes", 3*time.Second, time.Minute, 3*time.Second, true)
	f("does not come", time.Hour, 10*time.Second, 9*time.Second, false)
	f("has no time", time.Hour, 0, 0, false)
}
