// Package httpclient sends HTTP/1.1 requests to one origin, with timeouts for the response header and for stalls. It
// has a transport of its own, because [net/http.Transport] hides the socket from splice(2).
package httpclient

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/forward"
)

const (
	// All viewers share a few origins, so net/http's default of 2 idle connections per host would cause constant
	// redialing under load.
	maxIdleConns    = 256
	idleConnTimeout = time.Minute

	maxResponseHeader = 256 << 10
)

// A Transport sends HTTP requests to one origin.
type Transport interface {
	http.RoundTripper
	CloseIdleConnections()
	// NoteDial takes the result of any dial to the origin, such as that of a probe.
	NoteDial(err error)
	// KeepReady makes the transport dial ahead from now on.
	KeepReady(Spares)
}

// NewTransport returns the transport for the one origin that dial connects to, so that origins never share idle
// connections. It sets no response timeout, because LL-HLS playlist requests block and radio streams never end.
func NewTransport(dial func(context.Context) (net.Conn, error), log *zap.Logger) Transport {
	t := &syncTransport{dial: dial, log: log, dials: map[*pendingDial]struct{}{}, open: map[*httpConn]struct{}{}}
	dialICY := func(ctx context.Context, _, _ string) (net.Conn, error) {
		c, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return &forward.ICYConn{Conn: c}, nil
	}
	t.duplex = &http.Transport{
		DialContext: dialICY, DialTLSContext: dialICY, Protocols: new(http.Protocols),
		DisableCompression: true, // pass bodies through unchanged
		// Send the body anyway if the origin ignores Expect: 100-continue.
		ExpectContinueTimeout:  time.Second,
		MaxResponseHeaderBytes: maxResponseHeader,
		MaxIdleConnsPerHost:    maxIdleConns,
		IdleConnTimeout:        idleConnTimeout,
	}
	t.duplex.Protocols.SetHTTP1(true)
	return t
}

// A syncTransport sends GET and HEAD requests on the caller's goroutine. [http.Transport] passes each request through
// two more goroutines, which cost a fifth of the CPU of a small miss, and hides the socket from splice(2). It is still
// used for requests with a body or an upgrade, which have to write and read at the same time.
type syncTransport struct {
	duplex *http.Transport
	dial   func(context.Context) (net.Conn, error)
	log    *zap.Logger
	spares atomic.Pointer[sparePool] // nil before KeepReady

	mu         sync.Mutex
	idle       []*httpConn // the oldest first
	dials      map[*pendingDial]struct{}
	open       map[*httpConn]struct{}
	lostAt     time.Time // when a dial first went unanswered; zero after one has succeeded
	sweeping   bool      // a call of sweep is scheduled
	unused     bool      // no request has begun since CloseIdleConnections
	keepsAlive bool      // the origin has left a connection open after a response
}

// RoundTrip implements [http.RoundTripper].
func (t *syncTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	return roundTrip(t, req, req.Context, nil)
}

// roundTrip sends req through transport. If a reused connection fails before the first byte of the response, the origin
// has probably just closed it, and the request is repeated (RFC 9112 §9.3.1). That happens once, on a new connection,
// because the request itself may be what makes the origin close it (RFC 9110 §9.2.2).
func roundTrip(transport Transport, req *http.Request, arm armFunc, budget *search.Attempts) (*http.Response, error) {
	t, ok := transport.(*syncTransport)
	if !ok {
		return transport.RoundTrip(req.WithContext(arm()))
	}
	if forward.IsIcecastSource(req) {
		return t.openIcecastSource(arm(), req)
	}
	isSafe := req.Method == http.MethodGet || req.Method == http.MethodHead
	needsDuplex := !isSafe || req.Body != nil || req.Header["Upgrade"] != nil
	if needsDuplex || runtime.GOOS == "windows" { // see tcp.SendIfQuiet
		return t.duplex.RoundTrip(req.WithContext(arm()))
	}
	if req.Context().Err() != nil {
		return nil, context.Cause(req.Context())
	}
	if c := t.takeIdle(); c != nil {
		c.endIdleWatch()
		t.prepareFor(req)
		res, err := c.roundTrip(req, arm)
		if !errors.Is(err, errStaleConn) || !budget.Spend() {
			return res, err
		}
		req = req.WithContext(arm()) // the attempt may have started the timeouts
	}
	c, err := t.newConn(arm())
	if err != nil {
		return nil, err
	}
	return c.roundTrip(req, arm)
}

// newConn opens a connection for the request with the context ctx.
func (t *syncTransport) newConn(ctx context.Context) (*httpConn, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	d := &pendingDial{request: ctx, cancel: cancel, dialed: make(chan *httpConn), failed: make(chan error, 1)}
	t.setPending(d, true)
	go t.runDial(detached, d)
	select {
	case c := <-d.dialed:
		return c, nil
	case err := <-d.failed:
		return nil, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// A pendingDial opens a connection for one request. If that request is canceled, such as by a hedge, the dial continues
// until its timeout, so that an origin that drops packets is still marked as down.
type pendingDial struct {
	request context.Context
	cancel  context.CancelFunc
	dialed  chan *httpConn
	failed  chan error // capacity 1
}

func (t *syncTransport) runDial(ctx context.Context, d *pendingDial) {
	defer proxy.Recover(t.log, proxy.ScopeHTTP, func(err error) { d.failed <- err })
	defer t.setPending(d, false)
	defer d.cancel()
	c := t.claimSpare(ctx)
	if c == nil {
		nc, err := t.dial(ctx)
		if err != nil {
			d.failed <- err
			return
		}
		c = newHTTPConn(t, nc)
	}
	select {
	case d.dialed <- c:
	case <-d.request.Done():
		t.putIdle(c)
	}
}

func (t *syncTransport) setPending(d *pendingDial, isPending bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if isPending {
		t.dials[d] = struct{}{}
	} else {
		delete(t.dials, d)
	}
}

// takeIdle returns the most recently used idle connection, or nil.
func (t *syncTransport) takeIdle() *httpConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unused = false
	last := len(t.idle) - 1
	if last < 0 {
		return nil
	}
	for last > 0 && !t.idle[last].isUsed { // the origin knows the path's capacity only on a used one
		last--
	}
	c := t.idle[last]
	t.idle = slices.Delete(t.idle, last, last+1)
	return c
}

// putIdle keeps c for a later request, or closes it.
func (t *syncTransport) putIdle(c *httpConn) {
	c.idleSince = time.Now()
	t.mu.Lock()
	keep := !t.unused && len(t.idle) < maxIdleConns && c.r.Buffered() == 0
	if keep {
		t.idle = append(t.idle, c)
		t.scheduleSweep()
		t.keepsAlive = t.keepsAlive || c.isUsed
		if t.spares.Load() != nil {
			t.watchIdle(c)
		}
	}
	t.mu.Unlock()
	if !keep {
		c.close()
	}
}

// scheduleSweep arranges for sweep to run when the oldest idle connection times out. t.mu must be held.
func (t *syncTransport) scheduleSweep() {
	if !t.sweeping && len(t.idle) > 0 {
		t.sweeping = true
		time.AfterFunc(idleConnTimeout-time.Since(t.idle[0].idleSince), t.sweep)
	}
}

// sweep closes the connections that have been idle for idleConnTimeout.
func (t *syncTransport) sweep() {
	t.mu.Lock()
	n := 0
	for n < len(t.idle) && time.Since(t.idle[n].idleSince) >= idleConnTimeout {
		n++
	}
	expired := t.idle[:n]
	t.idle, t.sweeping = slices.Clone(t.idle[n:]), false
	t.scheduleSweep()
	t.mu.Unlock()
	for _, c := range expired {
		c.close()
	}
}

// CloseIdleConnections closes the idle connections, and those that become idle before the next request. It also
// cancels the dials that no request waits for.
func (t *syncTransport) CloseIdleConnections() {
	t.duplex.CloseIdleConnections()
	t.mu.Lock()
	for d := range t.dials {
		if d.request.Err() != nil {
			d.cancel()
		}
	}
	t.cancelSpares()
	idle := t.idle
	t.idle, t.unused = nil, true
	t.mu.Unlock()
	for _, c := range idle {
		c.close()
	}
}

// minSilence is how long a read must have been blocked to count as a victim of an outage. On a congested link, one dial
// may time out and the next succeed at once, while transfers go on.
const minSilence = 3 * time.Second

// NoteDial replaces the connections that an outage of the link has caught. TCP doubles its retransmission timeout
// (RFC 6298 §5.5), so they could stay silent for as long again as the outage has lasted.
func (t *syncTransport) NoteDial(err error) {
	isUnanswered := os.IsTimeout(err) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
	t.mu.Lock()
	var dead []*httpConn
	switch {
	case isUnanswered && t.lostAt.IsZero():
		dead, t.idle, t.lostAt = t.idle, nil, time.Now()
	case err == nil && !t.lostAt.IsZero():
		for c := range t.open {
			since := c.blockedSince.Load()
			if !since.IsZero() && since.Before(t.lostAt) && time.Since(since) >= minSilence {
				dead = append(dead, c)
			}
		}
		t.lostAt = time.Time{}
	}
	t.mu.Unlock()
	for _, c := range dead {
		c.close()
	}
	if err == nil {
		t.replenish(minReady)
	}
}
