package rtspclient

import (
	"bufio"
	"net"
	"sync"
	"time"

	"weir/proxy/wire"
)

// A connection is the one to the server, and its end. Whoever ends it calls fail, not Close, so that all hear of it.
type connection struct {
	net.Conn
	secure bool          // under TLS
	br     *bufio.Reader // for whoever holds reading
	msgs   *wire.Reader  // on br

	reading chan struct{} // holds a token while somebody reads
	dead    chan struct{} // closed when the connection has ended
	cause   error         // why; read it after dead or fail
	once    sync.Once     // of fail
}

// write writes one message by one call, which net.Conn keeps in one piece. A
// message cut short leaves the server out of step, so it ends the viewer.
func (c *connection) write(b []byte, deadline time.Time) error {
	err := c.SetWriteDeadline(deadline)
	if err == nil {
		_, err = c.Write(b)
	}
	if err != nil {
		c.fail(err)
		return c.cause
	}
	return nil
}

// fail closes the connection. The first cause is the one that counts, and may
// be read when fail has returned.
func (c *connection) fail(cause error) {
	c.once.Do(func() {
		c.cause = cause
		close(c.dead)
		c.Close()
	})
}

// release is fail for who hands the connection on: it is nil if that has ended, or something has come that nobody would read.
func (c *connection) hijack() (conn net.Conn) {
	c.once.Do(func() {
		c.cause = net.ErrClosed
		close(c.dead)
		if c.br.Buffered() == 0 && c.SetDeadline(time.Time{}) == nil {
			conn = c.Conn
			return
		}
		c.Close()
	})
	return conn
}
