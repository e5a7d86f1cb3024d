package front

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/tcp"
)

// quick makes the connections of l, in the clear, answer plain requests by
// themselves where the handler has the answer at hand. ctx is that of net/http's
// requests.
func (f *Front) withFastPath(ctx context.Context, l *listener) net.Listener {
	h, ok := f.cfg.Handler.(proxy.FastHandler)
	if !ok {
		return l
	}
	return &fastListener{listener: l, f: f, hitter: h, check: func(v *proxy.Viewer) error { return f.cfg.Gate.Check(ctx, v) }}
}

type fastListener struct {
	*listener
	f      *Front
	hitter proxy.FastHandler
	check  func(*proxy.Viewer) error // the gate's; ends with the front, not when the viewer leaves
}

// Accept implements net.Listener; the connections are *quickConn.
func (l *fastListener) Accept() (net.Conn, error) {
	c, err := l.listener.Accept()
	if err != nil {
		return nil, err
	}
	return &fastConn{conn: c.(*conn), l: l, addr: addrPort(c.RemoteAddr())}, nil
}

// A quickConn is a connection that net/http serves. When net/http waits in vain
// for the next request, it has nothing to lose: a Read that it then calls answers
// plain requests by itself and returns only when something else comes. The first
// request of a connection is always net/http's, whose states then are what
// Shutdown needs: a connection that answers quickly is an idle one.
//
// Between requests means that net/http says it is idle and was given exactly one
// header block since it last was. A connection on which it ever gets more than
// that and a byte, such as a body or requests before their turn, is left to it
// for good: how much of that it has used is not to be known from outside.
//
// All that is said of net/http here is so in Go 1.26 (server.go), and tests would
// tell if it were no longer.
//
// Fields that no comment gives to mu belong to the goroutine that net/http reads
// on; where it uses two, in turn, it orders them.
type fastConn struct {
	*conn
	l    *fastListener
	addr netip.AddrPort

	state           parseState    // where what net/http was given ends
	betweenRequests bool          // requests; Read is to be quick
	lastResponse    time.Time     // when the last quick answer had been sent; zero for none since net/http waits
	stallDeadline   time.Time     // the write deadline; zero for none
	checked         *proxy.Viewer // of the request that net/http was given last, if the gate was asked
	refusal         error         // what it said
	vec, out        net.Buffers   // of the answer being written; out is what is left of vec

	mu         sync.Mutex // before Front.mu
	busy       bool       // a request has come and is not answered yet: to close is to wait for that
	closing    bool       // Close was called meanwhile; the connection is one of Front.viewers
	cancelWait func()     // ends the wait for an answer that is about to come; nil: nobody waits
	aborted    bool       // it is not to be waited for any more
}

var _ interface { // what net/http looks for
	net.Conn
	io.ReaderFrom
	CloseWrite() error
} = (*fastConn)(nil)

// connState is http.Server.ConnState.
func connState(nc net.Conn, s http.ConnState) {
	c, ok := nc.(*fastConn)
	switch {
	case !ok:
	case s == http.StateHijacked:
		c.state = untracked
	case s == http.StateIdle && c.state == atHeaderEnd:
		c.betweenRequests = true
	case s == http.StateIdle && c.state == oneByteAhead:
		c.state = inLine
	case s == http.StateIdle:
		c.state = untracked
	}
}

// Read implements net.Conn.
func (c *fastConn) Read(b []byte) (int, error) {
	if c.betweenRequests {
		return c.readFast(b)
	}
	n, err := c.conn.Read(b)
	if n > 0 && c.state != untracked {
		c.trackRead(b, n)
	}
	return n, err
}

// follow notes that n bytes of b are given to net/http. While a handler works,
// it reads one byte to see whether the viewer has left: one who is quick to ask
// again often hits that. It reads single bytes for nothing else then: all it
// reads besides goes into an empty buffer.
func (c *fastConn) trackRead(b []byte, n int) {
	if c.state == atHeaderEnd && len(b) == 1 && b[0] > ' ' {
		c.state = oneByteAhead
		return
	}
	c.state = c.state.advance(b[:n])
}

// readQuickly returns what is not to be answered here. net/http reads into a
// buffer of 4 KiB, more than most viewers' requests need.
func (c *fastConn) readFast(b []byte) (int, error) {
	for {
		n, err := c.conn.Read(b)
		if n == 0 && c.extendIdle(err) {
			continue
		}
		if n == 0 || err != nil {
			return c.passToNetHTTP(b, b[:n]), err
		}
		done, err := c.serveAll(b[:n])
		if err != nil {
			return 0, err
		}
		if done < n {
			return c.passToNetHTTP(b, b[done:n]), nil
		}
	}
}

// mayStay reports whether a read has ended before the viewer was idle for long
// enough: net/http's deadline knows nothing of quick answers, and to move it at
// each of them would cost more than to do so when it comes.
func (c *fastConn) extendIdle(err error) bool {
	if c.lastResponse.IsZero() || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	deadline := c.lastResponse.Add(c.l.f.cfg.Idle)
	return time.Now().Before(deadline) && c.SetReadDeadline(deadline) == nil
}

// handOver gives rest, part of b, to net/http, with the deadlines as they would
// be had it sent the answers.
func (c *fastConn) passToNetHTTP(b, rest []byte) int {
	c.betweenRequests, c.state = false, inLine.advance(rest)
	if !c.lastResponse.IsZero() {
		c.SetReadDeadline(c.lastResponse.Add(c.l.f.cfg.Idle)) //nolint:errcheck // the next read says it
		c.SetWriteDeadline(time.Time{})                       //nolint:errcheck // the next write says it
		c.lastResponse, c.stallDeadline = time.Time{}, time.Time{}
	}
	return copy(b, rest)
}

// Close implements net.Conn. net/http calls it during a drain, as it takes the
// connection for idle: an answer that is under way then becomes a viewer's
// like others, to be waited for and told to go.
func (c *fastConn) Close() error {
	if c.deferClose() {
		return nil
	}
	return c.conn.Close()
}

func (c *fastConn) deferClose() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy && !c.closing {
		c.closing = true
		c.l.f.track(c, c.abort)
	}
	return c.busy
}

// End implements proxy.Served, for a quick answer.
func (c *fastConn) End() {
	c.resetOnClose()
	c.abort()
}

// breakOff closes the connection whatever is being answered.
func (c *fastConn) abort() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.aborted = true
	c.conn.Close() //nolint:errcheck // the write finds out
	if c.cancelWait != nil {
		c.cancelWait()
	}
}

// await returns when an answer is there that was about to come. A viewer who leaves meanwhile is noticed after that.
func (c *fastConn) waitForHit(h *proxy.FastResponse) {
	ctx, cancel := context.WithCancel(context.Background()) // what net/http gives its requests ends too late
	defer cancel()
	c.setCancelWait(cancel)
	h.Wait(ctx)
	c.setCancelWait(nil)
}

func (c *fastConn) setCancelWait(hurry func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancelWait = hurry; c.aborted && hurry != nil {
		hurry()
	}
}

func (c *fastConn) beginRequest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = true
}

// end also closes, if that had to wait: the next read finds out.
func (c *fastConn) endRequest() {
	c.mu.Lock()
	closing := c.closing
	c.busy = false
	c.mu.Unlock()
	if closing {
		c.conn.Close() //nolint:errcheck // nothing is left to be sent
		c.l.f.untrack(c)
	}
}

// maxStall is how long a viewer of a quick answer may take none of it, at most:
// net/http has no such limit, handlers have theirs.
const stallTimeout = 30 * time.Second

// minTaken is how many bytes a viewer has to take until such a deadline, the first of
// which leaves half of maxStall: about 1 KB/s, less than any media has.
const minProgress = 16 << 10

// answerAll answers the requests that b begins with, up to the first one that
// net/http is to have. An error is the end of the connection.
func (c *fastConn) serveAll(b []byte) (done int, err error) {
	for done < len(b) {
		n, err := c.serveOne(b[done:])
		if err != nil || n == 0 {
			return done, err
		}
		done += n
	}
	return done, nil
}

// answer answers the request that b begins with and returns its length; 0 if
// net/http is to have it.
func (c *fastConn) serveOne(b []byte) (n int, err error) {
	if c.l.f.draining.Load() {
		return 0, nil // net/http knows how to leave
	}
	r, n := parseFastRequest(b)
	if n == 0 {
		return 0, nil
	}
	c.beginRequest()
	defer c.endRequest()
	q := r.newHitQuery(c.l.f.clientAddr(c.addr, r.get))
	if c.refusal = c.l.check(&q.viewer); c.refusal != nil {
		c.checked = &q.viewer
		return 0, nil
	}
	q.plain.Served = c
	q.plain.Query = q.viewer.Query // without what the gate has taken
	var h *proxy.FastResponse
	if !needsSlashGuard(&q.viewer, r.target) { // else it is another path that goes upstream
		h = c.l.hitter.Hit(&q.plain)
	}
	if h == nil {
		c.checked = &q.viewer
		return 0, nil
	}
	return n, c.writeHit(h)
}

// write sends an answer. It fails when the viewer takes next to nothing for too
// long; not when it is slow.
func (c *fastConn) writeHit(h *proxy.FastResponse) (err error) {
	var sent int64
	defer func() { h.Done(max(sent, 0)) }() // also if Wait panics
	if h.Wait != nil {
		c.waitForHit(h)
	}
	c.vec = append(append(c.vec[:0], h.Header), h.Body...)
	c.out = c.vec
	var taken ackProgress
	sent = int64(-len(h.Header))
	for more := true; more; {
		c.refreshDeadline()
		var n int64
		n, err = tcp.WriteBuffers(c.Conn, &c.out)
		c.Sent(int(n))
		sent += n
		more = errors.Is(err, os.ErrDeadlineExceeded) && (n >= minProgress || taken.hasAdvanced(c.tcp, c.written.Load()))
	}
	c.lastResponse = time.Now()
	return err
}

// limitStall leaves the viewer at least half of the time there is: to move the
// deadline costs more than to read the clock.
func (c *fastConn) refreshDeadline() {
	d := min(stallTimeout, c.l.f.cfg.Idle)
	if now := time.Now(); c.stallDeadline.Sub(now) < d/2 {
		c.stallDeadline = now.Add(d)
		c.SetWriteDeadline(c.stallDeadline) //nolint:errcheck // the write says it
	}
}

// recall returns the viewer and what the gate said if it was asked about the
// request for this target already; nil if not. It is for the handler of the
// request.
func (c *fastConn) takeCheckResult(target string) (v *proxy.Viewer, refusal error) {
	v, refusal = c.checked, c.refusal
	c.checked, c.refusal = nil, nil
	if v == nil || v.Target != target {
		return nil, nil
	}
	return v, refusal
}
