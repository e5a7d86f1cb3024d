package httpclient

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/sys/moment"
)

// A new connection to a distant origin costs a viewer two or three round trips, so a transport keeps some ready. It
// begins once the origin has kept a connection alive: a server that handles one at a time would be blocked otherwise.
const (
	// minReady connections serve the audio and the video of one viewer.
	minReady = 2
	// startReady is how many are prepared beside the request for a manifest, if that is the first in quietTime. Two
	// init sections and two segments will follow at once.
	startReady = 3
	quietTime  = time.Second
	// An origin that closes idle connections early gets one more every spareInterval, after the first spareBurst.
	spareInterval = 2500 * time.Millisecond
	spareBurst    = 8
)

// Spares says how a Transport opens connections that no request waits for yet.
type Spares struct {
	// Limit returns the number of connections from which no spare one is added.
	Limit func() int
	// Dial must have a timeout, and its failure must not count against the origin.
	Dial func(context.Context) (net.Conn, error)
}

// A sparePool is the state of a syncTransport for its Spares, which syncTransport.mu guards.
type sparePool struct {
	Spares
	manifestAt moment.Time // of the last request for one
	limiter    *rate.Limiter
	dials      []*spareDial // that no request has claimed
	pending    int          // including the claimed ones
}

// A spareDial opens a spare connection.
type spareDial struct {
	cancel context.CancelFunc
	result chan *httpConn // gets the connection, or nil, if a request has claimed it
}

// KeepReady implements Transport.
func (t *syncTransport) KeepReady(s Spares) {
	t.spares.CompareAndSwap(nil, &sparePool{Spares: s, limiter: rate.NewLimiter(rate.Every(spareInterval), spareBurst)})
}

// prepareFor dials the connections for the requests that will follow req.
func (t *syncTransport) prepareFor(req *http.Request) {
	p := t.spares.Load()
	if p == nil || !playlist.Of(req.URL.Path).IsManifest() {
		return
	}
	wasQuiet := time.Since(p.manifestAt.Load()) > quietTime
	p.manifestAt.Store(time.Now())
	if wasQuiet {
		t.replenish(startReady)
	}
}

// replenish dials until n connections are idle, or about to be.
func (t *syncTransport) replenish(n int) {
	p := t.spares.Load()
	if p == nil {
		return
	}
	limit := p.Limit()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unused || !t.keepsAlive {
		return
	}
	for range min(n-len(t.idle)-len(p.dials), limit-len(t.open)-len(t.dials)-p.pending) {
		if !p.limiter.Allow() {
			return
		}
		ctx, cancel := context.WithCancel(context.Background())
		d := &spareDial{cancel, make(chan *httpConn, 1)}
		p.dials = append(p.dials, d)
		p.pending++
		go t.dialSpare(ctx, p, d)
	}
}

func (t *syncTransport) dialSpare(ctx context.Context, p *sparePool, d *spareDial) {
	defer proxy.Recover(t.log, proxy.ScopeHTTP, nil)
	defer close(d.result)
	defer d.cancel()
	var c *httpConn
	if nc, err := p.Dial(ctx); err == nil {
		c = newHTTPConn(t, nc)
	}
	t.mu.Lock()
	isClaimed := !slices.Contains(p.dials, d)
	p.dials = slices.DeleteFunc(p.dials, func(other *spareDial) bool { return other == d })
	p.pending--
	t.mu.Unlock()
	switch {
	case isClaimed:
		d.result <- c
	case c != nil:
		t.putIdle(c)
	}
}

// claimSpare waits for the oldest spare connection that is being dialed. It returns nil if there is none, or it fails.
func (t *syncTransport) claimSpare(ctx context.Context) *httpConn {
	p := t.spares.Load()
	t.mu.Lock()
	if p == nil || len(p.dials) == 0 {
		t.mu.Unlock()
		return nil
	}
	d := p.dials[0]
	p.dials = p.dials[1:]
	t.mu.Unlock()
	defer context.AfterFunc(ctx, d.cancel)()
	return <-d.result
}

// cancelSpares ends the dials that no request has claimed. t.mu must be held.
func (t *syncTransport) cancelSpares() {
	if p := t.spares.Load(); p != nil {
		for _, d := range p.dials {
			d.cancel()
		}
	}
}

// watchIdle replaces an idle connection as soon as the origin closes it. The read also consumes the session tickets
// that follow a TLS 1.3 handshake, which would pass for a stray response. t.mu must be held.
func (t *syncTransport) watchIdle(c *httpConn) {
	c.stream.SetReadDeadline(time.Time{}) //nolint:errcheck // the read reports it
	done := make(chan struct{})
	c.idleWatch = done
	go func() {
		defer close(done)
		if _, err := c.r.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		c.close()
		t.mu.Lock()
		t.idle = slices.DeleteFunc(t.idle, func(other *httpConn) bool { return other == c })
		t.mu.Unlock()
		t.replenish(minReady)
	}()
}

// endIdleWatch returns when the goroutine of watchIdle, if there is one, has ended.
func (c *httpConn) endIdleWatch() {
	if c.idleWatch != nil {
		c.stream.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // the read has ended then
		<-c.idleWatch
		c.idleWatch = nil
	}
}
