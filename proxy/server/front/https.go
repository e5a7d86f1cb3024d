package front

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"weir/proxy"
)

// acceptHTTPS accepts connections until the HTTPS listener is closed. Their handshakes run in wg, and end with ctx.
func (f *Front) acceptHTTPS(ctx context.Context, srv *http.Server, wg *sync.WaitGroup) {
	for f.https != nil {
		c, err := f.https.Accept()
		if err != nil {
			return
		}
		wg.Go(func() { f.serveHTTPS(ctx, srv, c.(*conn), wg) })
	}
}

// serveHTTPS performs the TLS handshake and passes the connection to srv. net/http could do the handshake, but the fast
// path has to sit between it and TLS, and only if ALPN has not selected HTTP/2. Weir's own HTTP/2 server runs in wg.
func (f *Front) serveHTTPS(ctx context.Context, srv *http.Server, c *conn, wg *sync.WaitGroup) {
	defer proxy.Recover(f.log, proxy.ScopeHTTP, func(error) { c.Close() })
	if f.awaitHandshake(ctx, c) != nil {
		c.Close()
		return
	}
	c.records = newRecordBatcher(c)
	secure := tls.Server(c.records, c.l.tls)
	c.SetDeadline(time.Now().Add(f.cfg.RequestTimeout)) //nolint:errcheck // the handshake reports it
	err := secure.HandshakeContext(ctx)
	c.SetDeadline(time.Time{}) //nolint:errcheck // the next read reports it

	state := secure.ConnectionState()
	if err == nil && state.NegotiatedProtocol == "h2" && f.cfg.HTTP2Server != goHTTP2Server {
		wg.Go(func() { f.serveOwnHTTP2(ctx, srv, c, secure) }) // without the large stack of the handshake
		return
	}
	l := &singleConnListener{conn: secure, addr: c.LocalAddr()} // net/http responds to a failed handshake, and logs it
	if p := state.NegotiatedProtocol; err == nil && (p == "" || p == "http/1.1") {
		c.certName = clientCertName(&state)
		c.records.isHTTP1 = true
		fast := f.newFastPathConn(c, secure)
		fast.wire, fast.tlsState = batchingTLSConn{secure, c.records}, &state
		l.conn = secureFastPathConn{fast, secure}
	}
	srv.Serve(l)       //nolint:errcheck // it ends with the listener
	if l.conn != nil { // srv has shut down
		c.Close()
	}
}

// A singleConnListener passes one connection to [http.Server.Serve].
type singleConnListener struct {
	conn net.Conn // nil once accepted
	addr net.Addr
}

func (l *singleConnListener) Accept() (c net.Conn, err error) {
	if c, l.conn = l.conn, nil; c == nil {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l *singleConnListener) Addr() net.Addr { return l.addr }
func (l *singleConnListener) Close() error   { return nil }

// A batchingTLSConn sends the records of one write together.
type batchingTLSConn struct {
	*tls.Conn
	records *recordBatcher
}

// Write implements [net.Conn].
func (c batchingTLSConn) Write(b []byte) (int, error) {
	c.records.expect(len(b))
	return c.Conn.Write(b)
}

// A secureFastPathConn is a fastPathConn over TLS.
type secureFastPathConn struct {
	*fastPathConn
	secure *tls.Conn
}

// ConnectionState is what net/http sets Request.TLS from.
func (c secureFastPathConn) ConnectionState() tls.ConnectionState { return c.secure.ConnectionState() }

// Write implements [net.Conn].
func (c secureFastPathConn) Write(b []byte) (int, error) { return c.wire.Write(b) }

// ReadFrom hides the socket's method, which would bypass TLS.
func (c secureFastPathConn) ReadFrom(r io.Reader) (int64, error) {
	return io.Copy(struct{ io.Writer }{c}, r)
}

// CloseWrite sends the close_notify alert.
func (c secureFastPathConn) CloseWrite() error { return c.secure.CloseWrite() }
