package front

import (
	"errors"
	"os"
	"time"

	"weir/proxy"
	"weir/proxy/tcp"
)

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
