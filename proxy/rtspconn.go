package proxy

import (
	"net"
	"net/netip"
	"sync/atomic"

	"weir/proxy/wire"
)

// RTSPMethods is what Public says to those who ask with OPTIONS (RFC 2326 §12.28).
const RTSPMethods = "OPTIONS, DESCRIBE, SETUP, PLAY, PAUSE, GET_PARAMETER, SET_PARAMETER, TEARDOWN"

// An RTSPConn is a viewer's connection whose first request other than OPTIONS
// has been read, and will be read again: Read returns the bytes of First and
// then all that follows. RemoteAddr is a *net.TCPAddr, the viewer's. Whoever is
// given an RTSPConn closes it.
type RTSPConn struct {
	net.Conn
	First  *wire.Request
	Viewer *Viewer

	tcp       *net.TCPConn
	onSent    func(n int)
	described *atomic.Pointer[DescribeResult] // a pointer, because Close has a value receiver; nil without NewRTSPConn
}

// A Found is what a rung has found out about a stream that it leaves to the next one: an origin that has it, and
// the connection on which that was asked. Whoever takes it goes on there.
type DescribeResult struct {
	Link   *Link
	Conn   net.Conn       // the link, or TLS over it
	Query  string         // of viewers, that the origin was asked with
	Answer *wire.Response // to DESCRIBE
	CSeq   int            // of the last request
}

// Close closes the connection; a nil Found has none.
func (f *DescribeResult) Close() {
	if f != nil {
		f.Conn.Close()
		f.Link.Close()
	}
}

// Leave notes what was found, for the next rung. It is closed with the viewer's connection if nobody takes it.
func (c *RTSPConn) SetDescribeResult(f *DescribeResult) {
	if c.described == nil {
		c.described = new(atomic.Pointer[DescribeResult])
	}
	c.described.Swap(f).Close()
}

// Found returns what an earlier rung has left, once; nil for nothing.
func (c *RTSPConn) TakeDescribeResult() *DescribeResult {
	if c.described == nil {
		return nil
	}
	return c.described.Swap(nil)
}

// Close implements net.Conn.
func (c RTSPConn) Close() error {
	c.TakeDescribeResult().Close()
	return c.Conn.Close()
}

// NewRTSPConn wraps c. tcp is the socket below c, nil where there is none to
// write to directly (TLS); count is told of bytes written past c, nil if nobody
// wants to know.
func NewRTSPConn(c net.Conn, first *wire.Request, v *Viewer, tcp *net.TCPConn, count func(n int)) *RTSPConn {
	if count == nil {
		count = func(int) {}
	}
	return &RTSPConn{Conn: c, First: first, Viewer: v, tcp: tcp, onSent: count, described: new(atomic.Pointer[DescribeResult])}
}

// TCP returns the socket below the connection, for raw writes; nil under TLS.
// Reading from it loses what Conn has buffered.
func (c *RTSPConn) TCP() *net.TCPConn { return c.tcp }

// DialedAddr returns the local address that the client connected to. Clients drop UDP media from any other source.
// It is zero if the client came through a load balancer (PROXY protocol), because the client then never saw it.
func (c *RTSPConn) DialedAddr() netip.Addr {
	local, ok := c.LocalAddr().(*net.TCPAddr)
	if !ok || c.tcp != nil && c.tcp.RemoteAddr().String() != c.RemoteAddr().String() {
		return netip.Addr{}
	}
	return local.AddrPort().Addr().Unmap()
}

// Sent reports n bytes written past Conn: by TCP, or by UDP for a session of
// this connection. They are counted as the connection's, and keep it from being
// closed as idle.
func (c *RTSPConn) Sent(n int) { c.onSent(n) }
