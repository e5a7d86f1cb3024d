package httpclient

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"weir/proxy/protocol/forward"
	"weir/proxy/sys/moment"
	"weir/proxy/sys/tcp"
)

const (
	// quickWait is how long a request on a reused connection waits for its response before anything watches its
	// context and its timeouts. Most responses take less, and arming those is 6% of the CPU of a small one.
	quickWait = 50 * time.Millisecond
	// maxQuickRequest is the size of a request that fits into any socket buffer, so that sending it cannot block.
	maxQuickRequest = 4 << 10
)

// An armFunc starts the timeouts of a request, and returns a context that they cancel. A transport calls it before any
// wait that may be long, and may call it again.
type armFunc func() context.Context

// errStaleConn means that a reused connection failed before the origin responded.
var errStaleConn = errors.New("the origin has closed the connection")

// An httpConn is an HTTP/1.1 connection of a syncTransport. It carries one request at a time.
type httpConn struct {
	transport    *syncTransport
	stream       net.Conn
	socket       net.Conn        // below TLS
	raw          syscall.RawConn // of socket; nil if it has none
	isTLS        bool
	limited      io.LimitedReader // of stream; limits a response header
	r            *bufio.Reader    // of limited
	request      bytes.Buffer
	idleSince    time.Time     // zero for a new connection
	idleWatch    chan struct{} // see watchIdle
	isUsed       bool          // it has carried a request
	blockedSince moment.Time   // when the running read began; zero if there is none
}

func newHTTPConn(t *syncTransport, conn net.Conn) *httpConn {
	stream := &forward.ICYConn{Conn: conn}
	c := &httpConn{transport: t, stream: stream, socket: conn}
	c.limited = io.LimitedReader{R: c, N: math.MaxInt64}
	c.r = bufio.NewReader(&c.limited)
	if secure, ok := c.socket.(*tls.Conn); ok {
		c.socket, c.isTLS = secure.NetConn(), true
	}
	if socket, ok := c.socket.(syscall.Conn); ok {
		c.raw, _ = socket.SyscallConn() // fails only after Close
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[c] = struct{}{}
	return c
}

// Read reads from stream, for c.limited.
func (c *httpConn) Read(p []byte) (int, error) {
	c.blockedSince.Store(time.Now())
	defer c.blockedSince.Store(time.Time{})
	return c.stream.Read(p)
}

// close closes the socket. It skips the close_notify alert of TLS, which could block.
func (c *httpConn) close() {
	c.socket.Close() //nolint:errcheck // nothing is waiting to be sent
	c.transport.mu.Lock()
	defer c.transport.mu.Unlock()
	delete(c.transport.open, c)
}

// hasUnreadBytes reports whether the idle connection holds bytes that came after the last response. They would be
// taken for the response to the next request.
func (c *httpConn) hasUnreadBytes() bool {
	if !c.isTLS && c.raw != nil {
		return c.r.Buffered() > 0
	}
	// TLS has a buffer of its own. An expired deadline reads only that.
	c.stream.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // the read reports it
	_, err := c.r.Peek(1)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

// roundTrip sends req and reads the response header. The response body then owns the connection. After an error, the
// connection is closed.
func (c *httpConn) roundTrip(req *http.Request, arm armFunc) (*http.Response, error) {
	c.isUsed = true
	b := &httpConnBody{conn: c, ctx: req.Context()}
	res, err := c.exchange(req, func() { b.watch(arm()) })
	if err != nil {
		return nil, b.end(err)
	}
	b.isReusable = !res.Close && !req.Close
	switch {
	case res.Body == http.NoBody:
		b.end(io.EOF) //nolint:errcheck // it returns its argument
		return res, nil
	case res.ContentLength < 0:
		b.decoded = res.Body
	}
	b.left = res.ContentLength
	isPlainSocket := c.raw != nil && !c.isTLS
	// An ICYConn may hold bytes of a response that it has changed to HTTP/1.0.
	b.canSplice = b.decoded == nil && isPlainSocket && res.ProtoAtLeast(1, 1)
	res.Body = b
	if !b.IsBuffered() {
		b.watch(b.ctx)
	}
	return res, nil
}

// exchange calls watch before any wait that may be longer than quickWait.
func (c *httpConn) exchange(req *http.Request, watch func()) (res *http.Response, err error) {
	if c.request.Cap() > 2*maxQuickRequest {
		c.request = bytes.Buffer{}
	}
	c.request.Reset()
	if err := req.Write(&c.request); err != nil {
		return nil, err
	}
	c.limited.N = maxResponseHeader
	if err := c.send(watch); err != nil && !c.idleSince.IsZero() {
		return nil, errStaleConn
	} else if err != nil {
		return nil, err
	}
	res, err = c.readFinalResponse(req)
	if err != nil && c.limited.N == 0 {
		err = fmt.Errorf("response header exceeds %d bytes", maxResponseHeader)
	}
	c.limited.N = math.MaxInt64
	return res, err
}

// send writes c.request, and waits for the first byte of the response.
func (c *httpConn) send(watch func()) error {
	if err := c.writeRequest(watch); err != nil {
		return err
	}
	_, err := c.r.Peek(1)
	hasFailed := err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	if hasFailed || c.hasFinalHeader() {
		return err
	}
	watch()
	_, err = c.r.Peek(1)
	return err
}

// writeRequest writes c.request, unless a reused connection has been closed or has unread bytes. It either calls watch,
// or sets the read deadline to quickWait.
func (c *httpConn) writeRequest(watch func()) error {
	write := func() error {
		_, err := c.stream.Write(c.request.Bytes())
		return err
	}
	switch isReused := !c.idleSince.IsZero(); {
	case isReused && c.hasUnreadBytes():
		return errStaleConn
	case !isReused || c.raw == nil:
		watch()
		return write()
	case c.request.Len() <= maxQuickRequest:
		c.stream.SetReadDeadline(time.Now().Add(quickWait)) //nolint:errcheck // the read reports it
		// On a busy machine, the deadline may pass before the request is written.
		if err := tcp.SendIfQuiet(c.raw, write); !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
	watch()
	return tcp.SendIfQuiet(c.raw, write)
}

// hasFinalHeader reports whether the whole header of a response other than 1xx is buffered.
func (c *httpConn) hasFinalHeader() bool {
	b, _ := c.r.Peek(c.r.Buffered())
	status, ok := bytes.CutPrefix(b, []byte("HTTP/1.1 "))
	return ok && !bytes.HasPrefix(bytes.TrimLeft(status, " "), []byte("1")) && bytes.Contains(b, []byte("\r\n\r\n"))
}

// readFinalResponse reads responses up to the first that is not 1xx, and passes the others to the request's trace.
func (c *httpConn) readFinalResponse(req *http.Request) (*http.Response, error) {
	for {
		res, err := http.ReadResponse(c.r, req)
		switch {
		case err != nil || res.StatusCode/100 != 1:
			return res, err
		case res.StatusCode == http.StatusSwitchingProtocols:
			return nil, errors.New("status 101 for a request without Upgrade")
		}
		if trace := httptrace.ContextClientTrace(req.Context()); trace != nil && trace.Got1xxResponse != nil {
			if err := trace.Got1xxResponse(res.StatusCode, textproto.MIMEHeader(res.Header)); err != nil {
				return nil, err
			}
			c.limited.N = maxResponseHeader
		}
	}
}

// An httpConnBody is the body of a response on an httpConn. The connection is reused only after the whole body has been
// read. Close may be called concurrently with Read.
type httpConnBody struct {
	conn         *httpConn
	ctx          context.Context // of the request
	stopWatching func() bool     // stops closing the connection when ctx is done; nil before watch
	isReusable   bool
	canSplice    bool

	left    int64     // unread bytes of a body with a Content-Length
	decoded io.Reader // any other body
	err     error     // has ended the body
	ended   atomic.Bool
}

// watch ends the quick wait. From now on, the connection is closed when ctx is done.
func (b *httpConnBody) watch(ctx context.Context) {
	if b.stopWatching == nil {
		b.conn.stream.SetReadDeadline(time.Time{}) //nolint:errcheck // the next read reports it
		b.ctx, b.stopWatching = ctx, context.AfterFunc(ctx, b.conn.close)
	}
}

// IsBuffered is for [forward.IsBuffered].
func (b *httpConnBody) IsBuffered() bool {
	return !b.ended.Load() && b.decoded == nil && b.left <= int64(b.conn.r.Buffered())
}

// Read implements [io.Reader].
func (b *httpConnBody) Read(p []byte) (int, error) {
	switch {
	case b.err != nil:
		return 0, b.err
	case b.ended.Load():
		return 0, http.ErrBodyReadAfterClose
	case b.decoded == nil:
		return b.advance(b.conn.r.Read(p[:min(int64(len(p)), b.left)]))
	}
	n, err := b.decoded.Read(p)
	if err != nil {
		b.err = b.end(err)
	}
	return n, b.err
}

// ReadToPipe implements [tcp.PipeSource].
func (b *httpConnBody) ReadToPipe(p *tcp.Pipe) (int, error) {
	if !b.canSplice || b.ended.Load() || b.conn.r.Buffered() > 0 {
		return 0, errors.ErrUnsupported
	}
	b.conn.blockedSince.Store(time.Now())
	n, err := p.Receive(b.conn.raw, b.left)
	b.conn.blockedSince.Store(time.Time{})
	return b.advance(n, err)
}

// advance accounts for a read from a body with a Content-Length. It returns io.EOF together with the last bytes.
func (b *httpConnBody) advance(n int, err error) (int, error) {
	b.left -= int64(n)
	switch {
	case b.left == 0:
		b.err = b.end(io.EOF)
	case err == io.EOF:
		b.err = b.end(io.ErrUnexpectedEOF)
	case err != nil:
		b.err = b.end(err)
	}
	return n, b.err
}

// Close implements [io.Closer].
func (b *httpConnBody) Close() error {
	b.end(nil) //nolint:errcheck // the caller has no use for it
	return nil
}

// end gives up the connection, which is reused if err is io.EOF. It returns err or, if the request was canceled before
// it was complete, the cause. Only the first call has an effect.
func (b *httpConnBody) end(err error) error {
	switch {
	case b.ended.Swap(true):
	case (b.stopWatching == nil || b.stopWatching()) && err == io.EOF && b.isReusable:
		b.conn.transport.putIdle(b.conn)
		b.conn.transport.replenish(minReady)
	default:
		b.conn.close()
	}
	if err != io.EOF && b.ctx.Err() != nil {
		return context.Cause(b.ctx)
	}
	return err
}
