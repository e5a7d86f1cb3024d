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
	"weir/proxy/sys/poison"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/transport/netio"
)

// The limits of a connection's writes and buffers, in bytes.
const (
	maxWrite         = 256 << 10 // one non-blocking write
	maxBlockingWrite = 16 << 10  // one blocking write, each of which may take the whole lag
	// responses queued for a client that does not read; beyond it, the connection is closed
	maxResponseBytes = 64 << 10
	// roughly the most that is copied at once for a session whose packets must be rewritten
	maxCopyBytes = 64 << 10
)

var errSlow = errors.New("the viewer accepted no data for -splitter.write-timeout")

// A connWriter writes to one RTSP connection: responses, and the interleaved media of a session that plays over TCP,
// straight from the ring.
//
// Only the goroutine that has set busy writes, in pump, with mu held unless the write can block (TLS). It sends out
// first, which holds responses and the rest of a packet that a short write has split. If the socket is full, the
// connection stays busy and gets its own goroutine until it has caught up. The workers skip it meanwhile, and responses
// wait in out.
type connWriter struct {
	*proxy.RTSPConn
	s   *Server
	lag time.Duration
	raw syscall.RawConn // nil if only blocking writes are possible: under TLS, or not on Unix

	progress  tcpAckProgress // used only by closeStalled
	described live.StreamKey // of the last successful DESCRIBE; used only by the reading goroutine
	describer *proxy.Viewer  // of that DESCRIBE, if its feed has a credential; likewise
	// the VOD asset of the last request; used only by the reading goroutine. The pointer is weak, so that only sessions
	// keep the asset's index in memory.
	lastAsset weak.Pointer[vodStream]
	past      *vodStream // of the last DESCRIBE, if that has asked for the past; used only by the reading goroutine

	mu       sync.Mutex
	out      []byte
	pooled   *[]byte      // the pooled buffer that backs out, or nil
	playing  *liveSession // the session that plays over this connection, or nil
	busy     bool         // a goroutine is in pump, or waits for the socket
	err      error
	tryFunc  func(fd uintptr) bool // tryPump, bound once to avoid an allocation per write
	waitFunc func(fd uintptr) bool // waitPump, likewise

	work sync.WaitGroup // the connection's writers, and the pacing goroutines of its sessions
}

func newConnWriter(s *Server, rc *proxy.RTSPConn) *connWriter {
	c := &connWriter{RTSPConn: rc, s: s, lag: s.cfg.WriteTimeout}
	c.tryFunc, c.waitFunc = c.tryPump, c.waitPump
	c.raw = netio.RawConn(rc.TCP())
	return c
}

// Write queues an RTSP response. It never blocks.
func (c *connWriter) Write(b []byte) (int, error) { return c.queueResponse(b, nil, nil) }

// startPlay queues the response to PLAY, and starts the session's media after it.
func (c *connWriter) startPlay(response []byte, s *liveSession, o *flow.StartPoint) {
	if _, err := c.queueResponse(response, s, o); err == nil {
		s.start(o)
	}
}

// queueResponse queues the RTSP response b. If s is not nil, the media of that session is sent after it, starting at o.
func (c *connWriter) queueResponse(b []byte, s *liveSession, o *flow.StartPoint) (int, error) {
	if err := c.enqueue(b, s, o); err != nil {
		if errors.Is(err, errSlow) {
			c.fail(err)
		}
		return 0, err
	}
	c.flush()
	return len(b), nil
}

func (c *connWriter) enqueue(b []byte, s *liveSession, o *flow.StartPoint) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.err
	}
	if len(c.out)+len(b) > maxResponseBytes+maxWrite {
		return errSlow
	}
	startsMedia := s != nil && s.udp == nil
	if startsMedia && c.out == nil {
		c.getBuffer()
	}
	c.out = append(c.out, b...)
	if startsMedia {
		c.out = s.appendReports(c.out, o.Reports())
		c.playing = s
		s.Start(o)
		s.Borrow()
		if s.isVerbatim { // the shared fast-start copies use the ring's channel numbers
			s.ShareFastStart()
		}
		c.out = s.appendFirst(c.out)
	}
	return nil
}

// queueFrames queues interleaved frames that do not come from the feed's ring buffer, such as an RTCP BYE.
func (c *connWriter) queueFrames(b []byte) {
	c.mu.Lock()
	c.out = append(c.out, b...)
	c.mu.Unlock()
	c.flush()
}

// stopPlay stops a session's media. A partly written packet is still completed.
func (c *connWriter) stopPlay(s *liveSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.playing == s {
		c.playing = nil
		s.Stop()
	}
}

// Flush implements flow.Receiver. What the socket does not accept is left to the connection's own goroutine.
func (c *connWriter) Flush(flow.DatagramBatch) (left bool) {
	c.flush()
	return false
}

// flush writes what is pending, unless another goroutine is already writing.
func (c *connWriter) flush() {
	if !c.claim() {
		return
	}
	if err := c.raw.Write(c.tryFunc); err != nil {
		c.fail(err)
	}
}

// claim makes the caller the connection's writer if data is pending and no other goroutine is writing. It reports
// whether the caller must now write to c.raw. If only blocking writes are possible, it starts a goroutine for them
// instead.
func (c *connWriter) claim() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy && c.playing != nil {
		c.playing.catchUp() // a stalled writer must not pin old packets in the ring
	}
	if c.busy || c.err != nil || !c.hasData() {
		return false
	}
	c.busy = true
	if c.raw == nil {
		c.spawn(c.waitBlocking) // under mu, so that no goroutine starts after Close
	}
	return c.raw != nil
}

// spawn runs f on a goroutine that ServeRTSP waits for. A panic closes the connection.
func (c *connWriter) spawn(f func()) {
	c.work.Go(func() {
		defer proxy.Recover(c.s.cfg.Log, proxy.ScopeRTSP, c.fail)
		f()
	})
}

// Abort implements flow.AbortableReceiver.
func (c *connWriter) Abort(cause error) { c.fail(cause) }

// hasData reports whether there is anything to write. c.mu must be held.
func (c *connWriter) hasData() bool {
	if len(c.out) > 0 {
		return true
	}
	return c.playing != nil && c.playing.Ready() && c.playing.More()
}

// isCaughtUp reports whether the connection has written all of the session's packets from the feed's ring buffer, or
// will never write them.
func (c *connWriter) isCaughtUp(s *liveSession) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err != nil || c.playing != s || !c.busy && !c.hasData()
}

// isDrained reports whether all queued responses and frames have been written, or never will be.
func (c *connWriter) isDrained() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err != nil || !c.busy && len(c.out) == 0
}

// closeSocket closes the connection after a write error in pump.
func (c *connWriter) closeSocket() {
	c.mu.Lock()
	err := c.err
	c.mu.Unlock()
	c.countIfSlow(err)
	c.RTSPConn.Close()
}

// countIfSlow records that the viewer was disconnected for reading too slowly, if err is errSlow.
func (c *connWriter) countIfSlow(err error) {
	if !errors.Is(err, errSlow) {
		return
	}
	c.s.cfg.Feeds.Metrics.Slow.Inc()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.playing != nil {
		c.playing.wasSlow.Store(true)
	}
}

// fail closes the connection. The first cause is kept.
func (c *connWriter) fail(err error) {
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
func (c *connWriter) Close() error {
	c.fail(net.ErrClosed)
	return nil
}

// tryPump writes without blocking. If the socket fills up, it starts waitSocket.
func (c *connWriter) tryPump(fd uintptr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, done := c.pump(fd); !done {
		c.spawn(c.waitSocket)
	}
	return true
}

// waitSocket writes to a full socket until the connection has caught up.
func (c *connWriter) waitSocket() {
	c.extendDeadline()
	if err := c.raw.Write(c.waitFunc); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = errSlow
		}
		c.fail(err)
	}
}

// waitPump is called whenever the socket is writable. It returns false to wait again.
func (c *connWriter) waitPump(fd uintptr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, done := c.pump(fd)
	switch {
	case done:
		c.RTSPConn.SetWriteDeadline(time.Time{}) //nolint:errcheck // the next write reports the error
	case n > 0:
		c.extendDeadline()
	}
	return done
}

func (c *connWriter) extendDeadline() {
	c.RTSPConn.SetWriteDeadline(time.Now().Add(c.lag)) //nolint:errcheck // the next write reports the error
}

// pump writes until the socket is full or nothing is left to write. In the second case, or after an error, it clears
// c.busy and returns done as true. c.mu must be held.
func (c *connWriter) pump(fd uintptr) (total int, done bool) {
	for c.err == nil {
		b := c.nextChunk()
		if len(b) == 0 {
			break
		}
		n, err := netio.WriteSocket(fd, b)
		if n > 0 {
			total += n
			c.Sent(n) // the raw write bypasses the front's byte counter
			c.advance(n)
		}
		if err != nil {
			c.err = err
			c.spawn(c.closeSocket) // closing here would deadlock, since the caller holds the socket's write lock
			break
		}
		if n < len(b) {
			return total, false
		}
	}
	c.busy = false
	return total, true
}

// nextChunk returns the next bytes to write: those queued in c.out, or else the playing session's next packets from the
// feed's ring buffer.
func (c *connWriter) nextChunk() []byte {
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

// advance records that the socket has accepted the first n bytes of what nextChunk returned.
func (c *connWriter) advance(n int) {
	if len(c.out) > 0 {
		if c.out = c.out[n:]; len(c.out) == 0 {
			c.putBuffer()
		}
		return
	}
	rest := c.playing.Advance(n)
	c.playing.meter.Sent(n + len(rest)) // a packet that has been started is always completed
	c.out = append(c.out, rest...)
}

// getBuffer takes a buffer from the pool for c.out, which must be nil.
func (c *connWriter) getBuffer() {
	c.pooled = c.s.scratch.Get().(*[]byte)
	c.out = (*c.pooled)[:0]
}

// putBuffer returns the buffer behind c.out to the pool. c.out must be empty.
func (c *connWriter) putBuffer() {
	c.out = nil
	if c.pooled != nil {
		poison.Fill(*c.pooled)
		c.s.scratch.Put(c.pooled)
		c.pooled = nil
	}
}

// waitBlocking replaces pump for connections that support only blocking writes. Each write has its own deadline.
func (c *connWriter) waitBlocking() {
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
func (c *connWriter) takeChunk(buf []byte) []byte {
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
