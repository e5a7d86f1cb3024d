//go:build !portable

package front

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/proxytest"
)

// A joiningHitter responds like the cache to a viewer that joins a fill.
type joiningHitter struct {
	fakeHandler
	waiting, filled chan struct{}
	sent            chan int64
}

func (e *joiningHitter) Hit(*proxy.FastRequest) *proxy.FastResponse {
	return &proxy.FastResponse{
		Header: []byte("HTTP/1.1 200 OK\r\nCache-Status: a; fwd=uri-miss; collapsed\r\nContent-Length: 1\r\n\r\n"),
		Body:   [][]byte{{'a'}}, Done: func(n int64) { e.sent <- n },
		Wait: func(context.Context) {
			close(e.waiting)
			<-e.filled
		},
	}
}

// joinFill returns a client whose request is waiting.
func joinFill(t *testing.T) (*joiningHitter, *testFront, *client) {
	e := &joiningHitter{waiting: make(chan struct{}), filled: make(chan struct{}), sent: make(chan int64, 1)}
	missed := make(chan struct{}, 1)
	e.http = func(http.ResponseWriter, *http.Request) { missed <- struct{}{} }
	d := startFront(t, fakeHandler{}, withHandler(e))
	d.SetDrainTimeout(time.Minute)
	c := d.sendHTTP(t, get)
	for { // net/http takes requests until it has reported the connection idle
		select {
		case <-e.waiting:
			return e, d, c
		case <-missed:
			c.readHTTP()
			c.send(get)
		}
	}
}

func TestDrainDuringAWaitIsAnnounced(t *testing.T) {
	for _, drains := range []bool{false, true} {
		e, d, c := joinFill(t)
		if drains {
			d.stop()
			proxytest.WaitFor(t, "the drain has reached the connection", func() bool {
				d.mu.Lock()
				defer d.mu.Unlock()
				return len(d.viewers) == 1
			})
		}
		close(e.filled)
		if res, body := c.readHTTP(); res.Close != drains || string(body) != "a" {
			t.Errorf("drain: %v; got %q with %v", drains, body, res.Header)
		}
	}
}

func TestViewerThatLeavesAFillIsNotServed(t *testing.T) {
	e, _, c := joinFill(t)
	c.Close() // loopback delivers the FIN at once
	close(e.filled)
	if n := <-e.sent; n != 0 {
		t.Errorf("%d bytes count as sent", n)
	}
}

// A shortFileHitter responds with a file that has lost its last byte.
type shortFileHitter struct{ fakeHandler }

func (shortFileHitter) Hit(*proxy.FastRequest) *proxy.FastResponse {
	h := &proxy.FastResponse{Header: []byte("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"), Done: func(int64) {}}
	h.Wait = func(context.Context) { h.File = &io.LimitedReader{R: strings.NewReader("a"), N: 2} }
	return h
}

func TestShortFileIsNotBlamedOnViewer(t *testing.T) {
	var e shortFileHitter
	var reason atomic.Value // of the last record
	recorder := outcome.New(outcome.Config{Log: func(r *outcome.Record) { reason.Store(r.Reason) }})
	e.http = func(http.ResponseWriter, *http.Request) {}
	d := startFront(t, fakeHandler{}, func(c *Config) { c.Handler, c.Recorder = e, recorder })
	c := d.sendHTTP(t, get)
	for { // net/http takes requests until it has reported the connection idle
		res, err := http.ReadResponse(c.br, nil)
		proxytest.Must(t, err)
		if _, err := io.ReadAll(res.Body); err != nil {
			break
		}
		c.send(get)
	}
	if got := reason.Load(); got != outcome.Truncated {
		t.Errorf("the reason is %q", got)
	}
}
