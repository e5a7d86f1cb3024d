package forward

import (
	"bytes"
	"net"
	"net/http"
	"sync/atomic"
)

// icy is how a SHOUTcast server begins the answer that net/http knows as HTTP/1.0.
var icy = []byte("ICY ")

// An ICYConn is a connection to an origin over HTTP, whose answers may begin with ICY: they
// are read as HTTP/1.0. It takes the first bytes after a GET or HEAD for the beginning of an
// answer.
type ICYConn struct {
	net.Conn
	awaitingResponse atomic.Bool // and nothing of the answer has been read
	rest             []byte      // of what was read to see how it begins
}

// Write implements net.Conn. A request's header begins a write of its own.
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
	return n, nil // an error comes again
}

// translated returns the beginning of an answer as net/http reads it; it may come byte by byte.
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

// CloseWrite is for connections that have changed to another protocol.
func (c *ICYConn) CloseWrite() error {
	if w, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return w.CloseWrite()
	}
	return http.ErrNotSupported
}
