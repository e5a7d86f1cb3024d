package rtspclient

import (
	"bufio"
	"net"
	"sync"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/sys/tcp"
)

// A connection is the RTSP connection to the server. End it with fail instead of Close, so that all goroutines learn
// the cause.
type connection struct {
	net.Conn
	secure bool            // uses TLS
	input  tcp.BatchReader // reads from Conn
	br     *bufio.Reader   // reads from input; owned by the holder of reading
	msgs   *wire.Reader    // reads from br

	reading chan struct{} // a semaphore, held by the goroutine that reads
	dead    chan struct{} // closed when the connection has ended
	cause   error         // valid once dead is closed
	once    sync.Once     // guards cause and dead
}

// write sends one message in a single Write, so that concurrent messages do not interleave. A failed write ends the
// connection, because the server may have received part of the message.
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

// fail closes the connection. Only the first cause is kept; c.cause is valid once fail returns.
func (c *connection) fail(cause error) {
	c.once.Do(func() {
		c.cause = cause
		close(c.dead)
		c.Close()
	})
}

// hijack ends the client's use of the connection and returns it. It returns nil if the connection has ended, or if
// unread input is buffered.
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
