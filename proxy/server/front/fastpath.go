package front

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/tcp"
)

// A fastPathListener accepts unencrypted connections that can serve simple requests without net/http.
type fastPathListener struct {
	*listener
	wrap func(*conn) *fastPathConn
}

// Accept implements [net.Listener]. It returns a *fastPathConn.
func (l fastPathListener) Accept() (net.Conn, error) {
	c, err := l.listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(c.(*conn)), nil
}

// newFastPathConn returns a connection that reads requests from stream, which is c or TLS over c. It takes the fast
// path only if the handler is a [proxy.FastHandler].
func (f *Front) newFastPathConn(c *conn, stream net.Conn) *fastPathConn {
	fast := &fastPathConn{conn: c, stream: stream, wire: stream, f: f, addr: addrPort(c.RemoteAddr())}
	if f.fastHandler == nil {
		fast.state = untracked
	}
	return fast
}

// A fastPathConn serves simple requests on a connection that belongs to net/http. While net/http waits for the next
// request, Read serves them itself, as a hit or inline, and returns only when another kind arrives. The first request
// always goes to net/http, so that Shutdown sees a connection on the fast path as idle.
//
// A connection is between requests if net/http reports it idle and has read exactly one header block since it was last
// idle. Once net/http has read more than that plus one byte, such as a body or a pipelined request, the connection
// stays with net/http: how much of its buffer it has consumed cannot be seen from outside.
//
// This relies on the behavior of net/http in Go 1.26 (server.go), which the tests verify.
//
// The fields above mu belong to net/http's reading goroutine. Where net/http uses two in turn, it synchronizes them.
type fastPathConn struct {
	*conn
	stream net.Conn // conn, or TLS over it
	wire   net.Conn // stream, with the records of each write joined
	f      *Front
	addr   netip.AddrPort

	// What net/http would put into a request.
	requestCtx context.Context // canceled by the watcher, and by End
	remoteAddr string
	tlsState   *tls.ConnectionState
	watcher    disconnectWatcher
	header     http.Header // of the inline response; the map is reused

	state           requestParseState // how far net/http has read
	betweenRequests bool              // Read takes the fast path
	lastResponse    time.Time         // end of the last fast-path response; zero after passToNetHTTP
	stallDeadline   time.Time         // current write deadline, or zero
	pipelined       []byte            // read after the current request

	mu       sync.Mutex // acquired before Front.mu
	busy     bool       // a request is in progress; Close is deferred
	closing  bool       // Close was deferred; the connection is in Front.viewers
	hijacked bool       // by an inline request; the reading goroutine may read it without mu
}

// setContext sets the context of the requests that c serves itself. ctx is that of the connection.
func (c *fastPathConn) setContext(ctx context.Context) {
	c.remoteAddr, c.watcher.c = c.RemoteAddr().String(), c
	c.requestCtx, c.watcher.cancel = context.WithCancel(context.WithValue(ctx, http.LocalAddrContextKey, c.LocalAddr()))
}

var _ interface { // optional interfaces that net/http uses
	net.Conn
	io.ReaderFrom
	CloseWrite() error
} = (*fastPathConn)(nil)

// connState tracks whether a fastPathConn is between requests. It is the server's ConnState.
func connState(nc net.Conn, s http.ConnState) {
	if secure, ok := nc.(secureFastPathConn); ok {
		nc = secure.fastPathConn
	}
	c, ok := nc.(*fastPathConn)
	switch {
	case !ok:
	case s == http.StateHijacked, s == http.StateClosed:
		c.state = untracked
		c.watcher.cancel()
	case s == http.StateIdle && c.state == atHeaderEnd:
		c.betweenRequests = true
	case s == http.StateIdle && c.state == oneByteAhead:
		c.state = inLine
	case s == http.StateIdle:
		c.state = untracked
	}
}

// Read implements net.Conn.
func (c *fastPathConn) Read(b []byte) (int, error) {
	if c.betweenRequests {
		return c.readFast(b)
	}
	n, err := c.readStream(b)
	if n > 0 && c.state != untracked {
		c.trackRead(b, n)
	}
	return n, err
}

// readStream returns what the watcher has read, or else reads from the stream.
func (c *fastPathConn) readStream(b []byte) (int, error) {
	if len(c.watcher.ahead) == 0 {
		return c.stream.Read(b)
	}
	n := copy(b, c.watcher.ahead)
	c.watcher.ahead = c.watcher.ahead[n:]
	return n, nil
}

// trackRead updates c.state, the position within the HTTP request, after net/http has read n bytes into b. A one-byte
// buffer identifies the read with which net/http detects a disconnect while a handler runs; all its other reads use a
// larger buffer. That read often returns the first byte of the next request.
func (c *fastPathConn) trackRead(b []byte, n int) {
	if c.state == atHeaderEnd && len(b) == 1 && b[0] > ' ' {
		c.state = oneByteAhead
		return
	}
	c.state = c.state.advance(b[:n])
}

// readFast serves requests until one needs net/http, and returns that one's bytes. b is net/http's 4 KiB buffer, which
// fits most requests.
func (c *fastPathConn) readFast(b []byte) (int, error) {
	for {
		n, err := c.readStream(b)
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

// extendIdle extends the read deadline and returns true if err is an idle timeout on a connection that was not really
// idle. This happens because net/http sets the deadline and does not see responses sent by the fast path. Extending the
// deadline when it expires is cheaper than doing so after each response.
func (c *fastPathConn) extendIdle(err error) bool {
	if c.lastResponse.IsZero() || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	deadline := c.lastResponse.Add(c.f.cfg.IdleTimeout)
	return time.Now().Before(deadline) && c.SetReadDeadline(deadline) == nil
}

// passToNetHTTP copies the unserved request bytes in rest to b, net/http's read buffer, and returns their number. It
// sets the deadlines as if net/http had sent the previous responses itself.
func (c *fastPathConn) passToNetHTTP(b, rest []byte) int {
	c.betweenRequests, c.state = false, inLine.advance(rest)
	if !c.lastResponse.IsZero() {
		c.SetReadDeadline(c.lastResponse.Add(c.f.cfg.IdleTimeout)) //nolint:errcheck // the next read reports it
		c.SetWriteDeadline(time.Time{})                            //nolint:errcheck // the next write reports it
		c.lastResponse, c.stallDeadline = time.Time{}, time.Time{}
	}
	return copy(b, rest)
}

// Close implements [net.Conn]. During a drain, net/http calls it because it considers the connection idle. If a
// response is in progress, the connection is instead drained like any other viewer.
func (c *fastPathConn) Close() error {
	if c.deferClose() {
		return nil
	}
	// The close_notify alert would wait for a stalled client, or make an aborted response look complete.
	if c.records != nil && (c.records.isWriting() || c.resets.Load()) {
		return c.conn.Close()
	}
	return c.stream.Close()
}

func (c *fastPathConn) deferClose() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy && !c.closing {
		c.closing = true
		c.f.track(c, c.End)
	}
	return c.busy || c.hijacked
}

func (c *fastPathConn) isClosing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closing
}

// setHijacked keeps net/http from closing the connection.
func (c *fastPathConn) setHijacked() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hijacked = true
}

// End implements [proxy.Stopper] for a fast-path response. It resets the connection, even in the middle of one.
func (c *fastPathConn) End() {
	c.setResetOnClose(true)
	c.conn.Close() //nolint:errcheck // the pending write fails
	c.watcher.cancel()
}

func (c *fastPathConn) beginRequest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = true
}

// endRequest marks the connection as no longer serving a fast-path request. If Close was called during the request,
// endRequest now closes the connection, and the next read fails.
func (c *fastPathConn) endRequest() {
	c.mu.Lock()
	closing := c.closing
	c.busy = false
	c.mu.Unlock()
	if closing {
		c.Close() //nolint:errcheck // the response is complete
		c.f.untrack(c)
	}
}

// stallTimeout is the longest time for which a client may read nothing of a fast-path response, or take to send an
// unread request body.
const stallTimeout = 30 * time.Second

// minProgress is the number of bytes that a client must read within each write timeout to stay connected. With the fast
// path's timeout that is about 1 KB/s, less than the bit rate of any media.
const minProgress = 16 << 10

// serveAll serves the requests in b up to the first that needs net/http, and returns the number of bytes consumed. An
// error ends the connection.
func (c *fastPathConn) serveAll(b []byte) (done int, err error) {
	for done < len(b) {
		n, err := c.serveOne(b[done:])
		if err != nil || n == 0 {
			return done, err
		}
		done += n
	}
	return done, nil
}

// serveOne serves the request at the start of b and returns its length, or 0 if it needs net/http.
func (c *fastPathConn) serveOne(b []byte) (n int, err error) {
	if c.f.draining.Load() {
		return 0, nil // net/http handles graceful shutdown
	}
	x := newExchange(c.addr, c.conn)
	defer x.release()
	x.takesPathTokens = c.f.takesPathTokens()
	n = x.parse(b)
	if n == 0 || x.path == readyPath { // a health check bypasses admission control
		return 0, nil
	}
	c.pipelined = b[n:]
	c.beginRequest()
	defer c.endRequest()
	x.viewer = c.f.newViewer(x, x.method())
	x.viewer.Secure, x.viewer.Certificate = c.records != nil, c.certName
	x.viewer.Request = (*headerLines)(&x.fields)
	if h := c.f.findHit(c.requestCtx, x, c); h != nil {
		x.record.Protocol = "HTTP/1.1"
		if err := c.f.sendHit(c.requestCtx, x, h, c); x.deferred == nil {
			return n, err
		}
	}
	u, err := url.ParseRequestURI(x.target)
	if err != nil {
		return 0, nil
	}
	return n, c.serveInline(x, u)
}

// writeHit implements hitWriter. It fails if the client stalls, but not if it is merely slow.
func (c *fastPathConn) writeHit(x *exchange, h *proxy.FastResponse) (sent int64, err error) {
	if h.Wait != nil {
		if err := c.endWait(x, h); err != nil {
			return 0, err
		}
	}
	c.markServed()
	c.l.hits.Add(1)
	if len(x.rules) > 0 && x.record.Status == http.StatusNotModified { // net/http drops what a rule has added
		isContentType := func(name []byte) bool { return string(name) == "Content-Type" }
		h.Header = proxy.EncodedHeader(h.Header).DeleteFunc(isContentType)
	}
	x.vec = append(append(x.usualBuffers[:0], h.Header), h.Body...)
	switch {
	case c.records != nil:
		sent, err = c.writeSecure(x.vec)
	case h.File != nil:
		sent, err = c.writeFile(h.Header, h.File)
	case h.ZeroCopy:
		sent, err = c.writePlain(&x.vec, tcp.WritePages)
	case h.IsShared:
		sent, err = c.writePlain(&x.vec, tcp.BodyWriter(h.Body))
	default:
		sent, err = c.writePlain(&x.vec, tcp.WriteBuffers)
	}
	c.lastResponse = time.Now()
	return max(sent-int64(len(h.Header)), 0), err
}

// endWait applies what has happened to the connection while a response was not ready. Nothing reads from it meanwhile,
// which would take a goroutine. The cache records a viewer that has left a fill, as it does in ServeHTTP.
func (c *fastPathConn) endWait(x *exchange, h *proxy.FastResponse) error {
	hasAwaitedFill := x.record.Cache != "" && h.File == nil
	if hasAwaitedFill && c.tcp != nil && hasHungUp(c.tcp) {
		x.record.Status = outcome.StatusClosed
		return context.Canceled
	}
	if c.isClosing() { // the client must not send its next request here
		h.Header = proxy.EncodedHeader(h.Header).Add("Connection", []byte("close"))
	}
	return nil
}

// writePlain writes vec to the socket, and consumes it.
func (c *fastPathConn) writePlain(
	vec *net.Buffers, write func(net.Conn, *net.Buffers) (int64, error),
) (sent int64, err error) {
	var progress tcpAckProgress
	for more := true; more; {
		c.refreshDeadline()
		var n int64
		n, err = write(c.Conn, vec)
		c.Sent(int(n))
		sent += n
		more = errors.Is(err, os.ErrDeadlineExceeded) &&
			(n >= minProgress || progress.hasAdvanced(c.tcp, c.written.Load()))
	}
	return sent, err
}

// writeFile writes a header and a file to the socket, with sendfile where the system has it.
func (c *fastPathConn) writeFile(header []byte, file *io.LimitedReader) (sent int64, err error) {
	c.refreshDeadline()
	c.precedesFile = true
	n, err := c.conn.Write(header)
	c.precedesFile = false
	if err != nil {
		return int64(n), err
	}
	sent, err = c.conn.ReadFrom(file)
	if err == nil && file.N > 0 {
		err = errShortFile
	}
	return int64(n) + sent, err
}

// writeSecure writes vec through TLS. A timeout is fatal to TLS, so conn extends the deadline below it. That needs
// Linux, so the deadline also moves after each batch.
func (c *fastPathConn) writeSecure(vec net.Buffers) (sent int64, err error) {
	size := 0
	for _, b := range vec {
		size += len(b)
	}
	if c.records.expect(size); size <= maxRecordPayload { // one record costs less than two, even with the copy
		record := recordPool.Get().(*[maxRecordPayload]byte)
		defer recordPool.Put(record)
		joined := record[:0]
		for _, b := range vec {
			joined = append(joined, b...)
		}
		vec = append(vec[:0], joined)
	}
	for _, b := range vec {
		for len(b) > 0 && err == nil {
			c.refreshDeadline()
			var n int
			n, err = c.stream.Write(b[:min(len(b), batchSize)])
			b, sent = b[n:], sent+int64(n)
		}
	}
	return sent, err
}

// refreshDeadline moves the write deadline once less than half of the timeout is left. Reading the clock is cheaper
// than moving the deadline for each write.
func (c *fastPathConn) refreshDeadline() {
	d := min(stallTimeout, c.f.cfg.IdleTimeout)
	if now := time.Now(); c.stallDeadline.Sub(now) < d/2 {
		c.stallDeadline = now.Add(d)
		c.SetWriteDeadline(c.stallDeadline) //nolint:errcheck // the write reports it
	}
}
