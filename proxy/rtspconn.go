package proxy

import (
	"net"
	"net/netip"
	"sync/atomic"

	"weir/proxy/format/wire"
)

// RTSPMethods is the Public header of a response to OPTIONS (RFC 2326 §12.28).
const RTSPMethods = "OPTIONS, DESCRIBE, SETUP, PLAY, PAUSE, GET_PARAMETER, SET_PARAMETER, TEARDOWN"

// An RTSPConn is a viewer's connection whose first request other than OPTIONS has been parsed into First. Read returns
// the bytes of that request again, and then the rest. RemoteAddr returns the viewer's *net.TCPAddr. The receiver of an
// RTSPConn must close it.
type RTSPConn struct {
	net.Conn
	First    *wire.Request
	Viewer   *Viewer
	Replayer Replayer // may be nil

	tcp       *net.TCPConn
	onSent    func(n int)
	described *atomic.Pointer[DescribeResult] // a pointer, because Close has a value receiver; nil without NewRTSPConn
}

// A Replayer lets a mode give up an RTSPConn before it has answered the first request. After Replay, Close leaves the
// connection open. Once the mode has returned, the handler chain gets the same viewer again, with first in place of
// that request.
type Replayer interface{ Replay(first *wire.Request) }

// A DescribeResult is an origin's DESCRIBE response with its open connection. A mode that passes a stream to the next
// mode attaches it to the RTSPConn, so that the next mode need not dial again.
type DescribeResult struct {
	Link   *Link
	Conn   net.Conn       // Link itself, or a TLS connection over it
	Query  string         // the viewer's query that was sent to the origin
	Answer *wire.Response // the response to DESCRIBE
	CSeq   int            // last CSeq used
}

// Close closes the origin connection. It does nothing on a nil DescribeResult.
func (r *DescribeResult) Close() {
	if r != nil {
		r.Conn.Close()
		r.Link.Close()
	}
}

// SetDescribeResult stores an origin's DESCRIBE result for the next mode in the chain. If no mode takes the result,
// closing c closes it too.
func (c *RTSPConn) SetDescribeResult(f *DescribeResult) {
	if c.described == nil {
		c.described = new(atomic.Pointer[DescribeResult])
	}
	c.described.Swap(f).Close()
}

// TakeDescribeResult removes and returns the result that an earlier mode stored, or nil.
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

// NewRTSPConn wraps c. tcp is the underlying socket, or nil if it cannot be written to directly, as under TLS. count,
// which may be nil, receives the byte counts that are passed to Sent.
func NewRTSPConn(c net.Conn, first *wire.Request, v *Viewer, tcp *net.TCPConn, count func(n int)) *RTSPConn {
	if count == nil {
		count = func(int) {}
	}
	return &RTSPConn{
		Conn: c, First: first, Viewer: v, tcp: tcp, onSent: count, described: new(atomic.Pointer[DescribeResult]),
	}
}

// TCP returns the underlying socket for raw writes, or nil under TLS. Reading from it would skip buffered input.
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

// Sent reports n bytes that bypassed c.Write, through the raw socket or over UDP. They count as the connection's
// traffic, and reset its idle timeout.
func (c *RTSPConn) Sent(n int) { c.onSent(n) }
