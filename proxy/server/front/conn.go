package front

import (
	"errors"
	"io"
	"math"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/sys/tcp"
)

// A conn is a client connection that counts its bytes and gives each write a deadline.
type conn struct {
	net.Conn
	tcp       *net.TCPConn // the underlying socket; nil if it is not TCP
	l         *listener
	remote    net.Addr // the client's address, which may come from a proxy
	peeked    []byte   // read with the PROXY header; owned by the reading goroutine
	release   func()
	records   *recordBatcher // between TLS and this connection; only for HTTPS
	certName  string         // the name in the client's certificate; not set for net/http's HTTP/2
	tunnel    *rtsp.Tunnel   // the tunnel whose GET this connection carries, or nil
	inTunnel  bool           // a tunnel owns this connection as its POST
	isProxied bool           // it began with a PROXY header
	hadTLS    bool           // its PROXY header says that the balancer has terminated TLS

	precedesFile bool // what is written shares its packet with the file that follows; owned by the writing goroutine

	transferred atomic.Uint64 // bytes read and written
	written     atomic.Int64  // bytes written
	closed      atomic.Bool
	hasServed   atomic.Bool // an HTTP request has succeeded
	isRefused   atomic.Bool // it counts toward maxRefusedConns
	resets      atomic.Bool // see setResetOnClose

	deadline writeDeadlineState
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) Read(b []byte) (int, error) {
	if len(c.peeked) > 0 && len(b) > 0 {
		n := copy(b, c.peeked)
		c.peeked = c.peeked[n:]
		return n, nil
	}
	n, err := c.Conn.Read(b)
	c.countReceived(n)
	return n, err
}

func (c *conn) countReceived(n int) {
	c.l.in.Add(uint64(n))
	c.transferred.Add(uint64(n))
}

func (c *conn) Write(b []byte) (int, error) {
	if status := netHTTPErrorStatus(b); status != nil && c.l.protocol == "http" {
		c.l.log.Debug("bad request", zap.Stringer("viewer", c.remote), zap.String("said", string(status)))
		c.l.gate.Offend(addrPort(c.remote).Addr(), proxy.BadRequest)
	}
	if err := c.beginWrite(); err != nil {
		return 0, err
	}
	defer c.endWrite()
	n := 0
	if c.precedesFile {
		n = tcp.WriteAhead(c.Conn, b)
		c.Sent(n)
		if n == len(b) {
			return n, nil
		}
	}
	for {
		m, err := c.Conn.Write(b[n:])
		c.Sent(m)
		if n += m; !c.extendDeadline(int64(m), err) {
			return n, err
		}
	}
}

// ReadFrom implements [io.ReaderFrom], so that net/http can use sendfile and splice. Anything but a file or a pipe goes
// through Write, where time spent waiting for r does not count against the client.
func (c *conn) ReadFrom(r io.Reader) (n int64, err error) {
	if p, ok := r.(*tcp.Pipe); ok && c.tcp != nil {
		return c.writePipe(p)
	}
	limited, ok := r.(*io.LimitedReader)
	if !ok {
		limited = &io.LimitedReader{R: r, N: math.MaxInt64}
	}
	socket, hasSendfile := c.Conn.(io.ReaderFrom)
	if !isFile(r) || !hasSendfile {
		return io.Copy(struct{ io.Writer }{c}, r)
	}
	if err := c.beginWrite(); err != nil {
		return 0, err
	}
	defer c.endWrite()
	for {
		before := limited.N
		m, err := socket.ReadFrom(limited)
		c.Sent(int(m))
		n += m
		// Retry after a timeout only if every byte read from the file was sent. If the system copied instead of using
		// sendfile, the unsent bytes are lost.
		if before-limited.N != m || !c.extendDeadline(m, err) {
			return n, err
		}
	}
}

// isFile reports whether r is a file, or a part of one.
func isFile(r io.Reader) bool {
	if limited, ok := r.(*io.LimitedReader); ok {
		r = limited.R
	}
	_, ok := r.(sendfileSource)
	return ok
}

func (c *conn) writePipe(p *tcp.Pipe) (n int64, err error) {
	if err := c.beginWrite(); err != nil {
		return 0, err
	}
	defer c.endWrite()
	for {
		m, err := p.Send(c.tcp)
		c.Sent(m)
		if n += int64(m); !c.extendDeadline(int64(m), err) {
			return n, err
		}
	}
}

// A sendfileSource is an [os.File], or the wrapper that its WriteTo method passes on.
type sendfileSource interface {
	syscall.Conn
	io.Seeker
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// CloseWrite lets net/http half-close a connection with unread input, so that the last response is not lost to a TCP
// reset.
func (c *conn) CloseWrite() error {
	if c.tcp == nil {
		return errors.ErrUnsupported
	}
	return c.tcp.CloseWrite()
}

// Sent counts n bytes as sent. Handlers call it when they write to the socket directly; see [proxy.RTSPConn].
func (c *conn) Sent(n int) {
	c.l.out.Add(uint64(n))
	c.transferred.Add(uint64(n))
	c.written.Add(int64(n))
}

// Close closes the connection and releases its admission slot. It may be called more than once.
func (c *conn) Close() error {
	err := c.Conn.Close()
	if !c.closed.Swap(true) {
		c.l.open.Add(-1)
		c.clearRefused()
		c.release()
	}
	return err
}
