package rtsp

import (
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
	"weak"

	"weir/proxy"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/internal/netio"
)

// Bounds of what a connection writes and keeps, in bytes.
const (
	maxWrite         = 256 << 10 // one write
	maxBlockingWrite = 16 << 10  // one write that waits: each has the whole lag
	maxResponseBytes = 64 << 10  // answers waiting for a viewer who does not read; more closes
	maxCopyBytes     = 64 << 10  // about that much is copied at once for a viewer who gets other bytes than stand in the ring
)

var errSlow = errors.New("viewer took nothing for too long")

// A conn is the way to a viewer: answers, and while a session plays over TCP its media, which flush
// writes from the ring.
//
// All goes through pump, with mu held, by one goroutine at a time (the
// one that set busy). out goes first: answers, and the rest of a packet that a
// short write has cut. A viewer who takes no more stays busy and gets a
// goroutine of its own until it has caught up; workers pass it by. Nobody else
// may write to the socket meanwhile, answers included.
type conn struct {
	*proxy.RTSPConn
	s   *Server
	lag time.Duration
	raw syscall.RawConn // nil: no writes without waiting (TLS, not unix)

	waitWritable ackProgress             // only endStuck uses it
	described    live.Key                // what DESCRIBE was last answered for; the reading goroutine's
	lastAsset    weak.Pointer[vodStream] // that was last asked for; likewise. Only sessions keep it

	mu       sync.Mutex
	out      []byte
	pooled   *[]byte  // what out began in, if it was lent by the splitter
	playing  *session // plays over this connection; nil for none
	busy     bool     // somebody is in pump, or waits for the socket
	err      error
	tryFunc  func(fd uintptr) bool // c.tryPump, made once
	waitFunc func(fd uintptr) bool // c.waitPump

	work sync.WaitGroup // what writes to the viewer, and the pacing of sessions made here
}

func newConn(s *Server, rc *proxy.RTSPConn) *conn {
	c := &conn{RTSPConn: rc, s: s, lag: s.cfg.Lag}
	c.tryFunc, c.waitFunc = c.tryPump, c.waitPump
	c.raw = netio.RawConn(rc.TCP())
	return c
}

// Write takes an answer. It does not wait for the viewer.
func (c *conn) Write(b []byte) (int, error) { return c.queueResponse(b, nil, nil) }

// begin takes PLAY's 200, behind which the media of a session begins.
func (c *conn) startPlay(response []byte, s *session, o *flow.StartPoint) {
	if _, err := c.queueResponse(response, s, o); err == nil {
		s.start(o)
	}
}

// say takes an answer, and a session that plays over this connection from there on; nil for none.
func (c *conn) queueResponse(b []byte, s *session, o *flow.StartPoint) (int, error) {
	if err := c.enqueue(b, s, o); err != nil {
		if errors.Is(err, errSlow) {
			c.fail(err)
		}
		return 0, err
	}
	c.flush()
	return len(b), nil
}

func (c *conn) enqueue(b []byte, s *session, o *flow.StartPoint) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.err
	}
	if len(c.out)+len(b) > maxResponseBytes+maxWrite {
		return errSlow
	}
	if c.out == nil {
		c.getBuffer()
	}
	c.out = append(c.out, b...)
	if s != nil && s.udp == nil {
		c.out = s.appendReports(c.out, o.Reports())
		c.playing = s
		s.Start(o)
		if s.isVerbatim { // copies have the ring's channels
			s.ShareFastStart()
		}
		c.out = s.appendFirst(c.out)
	}
	return nil
}

// write takes what is neither an answer nor stands in the ring, behind a whole packet.
func (c *conn) queueFrames(b []byte) {
	c.mu.Lock()
	c.out = append(c.out, b...)
	c.mu.Unlock()
	c.flush()
}

// rest stops a session's media. The rest of a packet that is under way follows.
func (c *conn) stopPlay(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.playing == s {
		c.playing = nil
		s.Stop()
	}
}

// Flush implements flow.Receiver. What a viewer does not take is left to a goroutine of
// his own.
func (c *conn) Flush(flow.Batch) (left bool) {
	c.flush()
	return false
}

// kick writes what there is, unless somebody does already: he will see it.
func (c *conn) flush() {
	if !c.claim() {
		return
	}
	if err := c.raw.Write(c.tryFunc); err != nil {
		c.fail(err)
	}
}

// claim reports whether there is data to write and the caller must write it to c.raw.
func (c *conn) claim() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy && c.playing != nil {
		c.playing.catchUp() // he may take long over what is in out
	}
	if c.busy || c.err != nil || !c.hasData() {
		return false
	}
	c.busy = true
	if c.raw == nil {
		c.spawn(c.waitBlocking) // with mu held: nobody may begin after Close
	}
	return c.raw != nil
}

// spawn runs f on a goroutine that ServeRTSP waits for. A panic closes the connection.
func (c *conn) spawn(f func()) {
	c.work.Go(func() {
		defer proxy.Recover(c.s.cfg.Log, proxy.ScopeRTSP, c.fail)
		f()
	})
}

// Abort implements flow.Aborter.
func (c *conn) Abort(cause error) { c.fail(cause) }

// more reports whether there is anything to write; mu is held.
func (c *conn) hasData() bool {
	if len(c.out) > 0 {
		return true
	}
	return c.playing != nil && c.playing.Ready() && c.playing.More()
}

// served reports whether all that the ring has for a session is written.
func (c *conn) isCaughtUp(s *session) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err != nil || c.playing != s || !c.busy && !c.hasData()
}

// told reports whether all that does not stand in the ring is written.
func (c *conn) isDrained() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err != nil || !c.busy && len(c.out) == 0
}

// closeSocket closes the connection after pump has found it dead.
func (c *conn) closeSocket() {
	c.mu.Lock()
	err := c.err
	c.mu.Unlock()
	c.countIfSlow(err)
	c.RTSPConn.Close()
}

// ending takes note of a viewer who is too slow.
func (c *conn) countIfSlow(err error) {
	if !errors.Is(err, errSlow) {
		return
	}
	c.s.cfg.Feeds.Metrics.Slow.Inc()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.playing != nil {
		c.playing.setReason("too slow")
	}
}

// fail closes the connection for a reason.
func (c *conn) fail(err error) {
	c.mu.Lock()
	first := c.err == nil
	if first {
		c.err = err
	}
	c.busy = false
	c.mu.Unlock()
	if first {
		c.countIfSlow(err)
	}
	c.RTSPConn.Close()
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.fail(net.ErrClosed)
	return nil
}

// tryPump writes without waiting, and leaves a full socket to a goroutine.
func (c *conn) tryPump(fd uintptr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, done := c.pump(fd); !done {
		c.spawn(c.waitSocket)
	}
	return true
}

// waitSocket serves a viewer whose socket is full until it has caught up.
func (c *conn) waitSocket() {
	c.extendDeadline()
	if err := c.raw.Write(c.waitFunc); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = errSlow
		}
		c.fail(err)
	}
}

// waitPump is called whenever the socket takes more, and returns false to wait.
func (c *conn) waitPump(fd uintptr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, done := c.pump(fd)
	switch {
	case done:
		c.RTSPConn.SetWriteDeadline(time.Time{}) //nolint:errcheck // a dead socket shows at the next write
	case n > 0:
		c.extendDeadline()
	}
	return done
}

func (c *conn) extendDeadline() {
	c.RTSPConn.SetWriteDeadline(time.Now().Add(c.lag)) //nolint:errcheck // as above
}

// pump writes until nothing is left (done: busy is off then), or the socket is
// full. mu is held.
func (c *conn) pump(fd uintptr) (total int, done bool) {
	for c.err == nil {
		b := c.nextChunk()
		if len(b) == 0 {
			break
		}
		n, err := netio.WriteSocket(fd, b)
		if n > 0 {
			total += n
			c.Sent(n) // it has gone past the connection that counts
			c.advance(n)
		}
		if err != nil {
			c.err = err
			c.spawn(c.closeSocket) // not here: the caller holds the socket
			break
		}
		if n < len(b) {
			return total, false
		}
	}
	c.busy = false
	return total, true
}

// chunk is the next bytes to write: out, else a piece of the ring.
func (c *conn) nextChunk() []byte {
	if len(c.out) > 0 {
		return c.out
	}
	if c.playing == nil || !c.playing.Ready() {
		return nil
	}
	c.playing.catchUp()
	if !c.playing.Ready() {
		return nil
	}
	if c.playing.needsCopy() {
		c.getBuffer()
		c.out = c.playing.appendCopies(c.out)
		if len(c.out) > 0 {
			c.playing.meter.Sent(len(c.out))
			return c.out
		}
		c.putBuffer()
		if c.playing.needsCopy() {
			return nil
		}
	}
	return c.playing.Peek(maxWrite)
}

// took notes that n bytes of the last chunk have been written.
func (c *conn) advance(n int) {
	if len(c.out) > 0 {
		if c.out = c.out[n:]; len(c.out) == 0 {
			c.putBuffer()
		}
		return
	}
	rest := c.playing.Advance(n)
	c.playing.meter.Sent(n + len(rest)) // what has left the ring goes out, whatever happens
	c.out = append(c.out, rest...)
}

// borrow makes room in out, which is nil.
func (c *conn) getBuffer() {
	c.pooled = c.s.scratch.Get().(*[]byte)
	c.out = (*c.pooled)[:0]
}

// giveBack returns what was borrowed; out is empty.
func (c *conn) putBuffer() {
	c.out = nil
	if c.pooled != nil {
		c.s.scratch.Put(c.pooled)
		c.pooled = nil
	}
}

// waitBlocking is pump for connections that can only wait: one piece at a time,
// each with a deadline.
func (c *conn) waitBlocking() {
	var buf []byte
	for {
		if buf = c.takeChunk(buf[:0]); len(buf) == 0 {
			return
		}
		c.extendDeadline()
		if _, err := c.RTSPConn.Write(buf); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				err = errSlow
			}
			c.fail(err)
			return
		}
	}
}

// takeChunk appends the next bytes to write to buf. If there are none, the connection stops being busy.
func (c *conn) takeChunk(buf []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.nextChunk()
	if len(b) == 0 || c.err != nil {
		c.busy = false
		return buf
	}
	buf = append(buf, b[:min(len(b), maxBlockingWrite)]...)
	c.advance(len(buf))
	return buf
}
