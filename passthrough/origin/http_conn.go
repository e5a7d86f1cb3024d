package origin

import (
	"bufio"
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

	"weir/proxy/forward"
	"weir/proxy/tcp"
)

// errStaleConn means that a reused connection failed before the origin responded.
var errStaleConn = errors.New("the origin has closed the connection")

// An httpConn is an HTTP/1.1 connection of a syncTransport. It carries one request at a time. net/http writes the
// request and parses the response, so both transports agree on where a message ends.
type httpConn struct {
	transport *syncTransport
	stream    net.Conn
	socket    net.Conn        // below TLS
	raw       syscall.RawConn // of socket; nil if it has none
	isTLS     bool
	limited   io.LimitedReader // of stream; limits a response header
	r         *bufio.Reader    // of limited
	w         *bufio.Writer
	idleSince time.Time // zero for a new connection
}

func newHTTPConn(t *syncTransport, stream net.Conn) *httpConn {
	c := &httpConn{transport: t, stream: stream, socket: stream.(*forward.ICYConn).Conn, w: bufio.NewWriter(stream)}
	c.limited = io.LimitedReader{R: stream, N: math.MaxInt64}
	c.r = bufio.NewReader(&c.limited)
	if secure, ok := c.socket.(*tls.Conn); ok {
		c.socket, c.isTLS = secure.NetConn(), true
	}
	if socket, ok := c.socket.(syscall.Conn); ok {
		c.raw, _ = socket.SyscallConn() // fails only after Close
	}
	return c
}

// close closes the socket. It skips the close_notify alert of TLS, which could block.
func (c *httpConn) close() {
	c.socket.Close() //nolint:errcheck // nothing is waiting to be sent
}

// isQuiet reports whether the idle connection is open and has received nothing since the last response. Such bytes
// would be taken for the response to the next request.
func (c *httpConn) isQuiet() bool {
	if c.r.Buffered() > 0 || c.raw != nil && !tcp.IsQuiet(c.raw) {
		return false
	}
	if !c.isTLS && c.raw != nil {
		return true
	}
	// TLS has a buffer of its own. An expired deadline reads only that.
	c.stream.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // the read reports it
	_, err := c.r.Peek(1)
	return errors.Is(err, os.ErrDeadlineExceeded) && c.stream.SetReadDeadline(time.Time{}) == nil
}

// roundTrip sends req and reads the response header. The response body then owns the connection. After an error, the
// connection is closed.
func (c *httpConn) roundTrip(req *http.Request) (*http.Response, error) {
	b := &httpConnBody{conn: c, ctx: req.Context()}
	b.stopWatching = context.AfterFunc(b.ctx, c.close)
	res, err := c.exchange(req)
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
	// An ICYConn may hold bytes of a response that it has changed to HTTP/1.0.
	b.left, b.canSplice = res.ContentLength, b.decoded == nil && c.raw != nil && !c.isTLS && res.ProtoAtLeast(1, 1)
	res.Body = b
	return res, nil
}

func (c *httpConn) exchange(req *http.Request) (*http.Response, error) {
	c.limited.N = maxResponseHeader
	if err := req.Write(c.w); err != nil && c.w.Flush() == nil { // the request is at fault, and not the connection
		return nil, err
	}
	err := c.w.Flush()
	if err == nil {
		_, err = c.r.Peek(1)
	}
	switch {
	case err != nil && !c.idleSince.IsZero():
		return nil, errStaleConn
	case err != nil:
		return nil, err
	}
	res, err := c.readFinalResponse(req)
	if err != nil && c.limited.N == 0 {
		err = fmt.Errorf("response header exceeds %d bytes", maxResponseHeader)
	}
	c.limited.N = math.MaxInt64
	return res, err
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
	stopWatching func() bool     // stops closing the connection when ctx is done
	isReusable   bool
	canSplice    bool

	left    int64     // unread bytes of a body with a Content-Length
	decoded io.Reader // any other body
	err     error     // has ended the body
	ended   atomic.Bool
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
	return b.advance(p.Receive(b.conn.raw, b.left))
}

// advance accounts for a read from a body with a Content-Length. It returns io.EOF together with the last bytes.
func (b *httpConnBody) advance(n int, err error) (int, error) {
	switch b.left -= int64(n); {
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
	case b.stopWatching() && err == io.EOF && b.isReusable:
		b.conn.transport.putIdle(b.conn)
	default:
		b.conn.close()
	}
	if err != io.EOF && b.ctx.Err() != nil {
		return context.Cause(b.ctx)
	}
	return err
}
