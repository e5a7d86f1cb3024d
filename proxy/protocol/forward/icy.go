package forward

import (
	"bytes"
	"net"
	"sync/atomic"

	"weir/proxy/sys/tcp"
)

// icy starts the status line of a SHOUTcast response, which is otherwise HTTP/1.0.
var icy = []byte("ICY ")

// An ICYConn wraps a connection to an HTTP origin, and rewrites a SHOUTcast "ICY" status line to HTTP/1.0 so that
// net/http can parse it. It assumes that the first bytes read after a GET or HEAD request start the response.
type ICYConn struct {
	net.Conn
	awaitingResponse atomic.Bool // a request was written, and none of its response has been read
	rest             []byte      // bytes that were read ahead and not yet returned
}

// Write implements net.Conn. It assumes that each request starts with a new Write.
func (c *ICYConn) Write(b []byte) (int, error) {
	if bytes.HasPrefix(b, []byte("GET ")) || bytes.HasPrefix(b, []byte("HEAD ")) {
		c.awaitingResponse.Store(true)
	}
	return c.Conn.Write(b)
}

// Read implements net.Conn.
func (c *ICYConn) Read(b []byte) (int, error) {
	if len(c.rest) == 0 {
		n, err := c.Conn.Read(b)
		if n == 0 || !c.awaitingResponse.Load() {
			return n, err
		}
		c.awaitingResponse.Store(false)
		if b[0] != icy[0] {
			return n, err
		}
		c.rest = c.translate(bytes.Clone(b[:n]))
	}
	n := copy(b, c.rest)
	c.rest = c.rest[n:]
	return n, nil // a read error will recur on the next read
}

// translate reads until it can recognize an ICY status line, which may arrive byte by byte. It returns the bytes read,
// with "ICY" replaced.
func (c *ICYConn) translate(head []byte) []byte {
	for len(head) < len(icy) && bytes.HasPrefix(icy, head) {
		var more [64]byte
		n, err := c.Conn.Read(more[:])
		if head = append(head, more[:n]...); err != nil {
			break
		}
	}
	if rest, ok := bytes.CutPrefix(head, icy); ok {
		return append([]byte("HTTP/1.0 "), rest...)
	}
	return head
}

// CloseWrite half-closes the connection, for upgraded protocols.
func (c *ICYConn) CloseWrite() error { return tcp.CloseWrite(c.Conn) }
