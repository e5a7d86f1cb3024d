package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"

	"weir/proxy"
	"weir/proxy/sys/tcp"
)

// A gossipConn is a TCP connection that the transport counts and tracks.
type gossipConn struct {
	net.Conn
	t        *transport
	inbound  bool
	received int // counted in connections.received, and guarded like it
}

// A connSet tracks the transport's open connections and pending dials.
type connSet struct {
	dialCtx     context.Context // memberlist's dial methods take no context
	cancelDials context.CancelFunc
	inbound     tcp.Limiter

	mu       sync.Mutex
	streams  map[*gossipConn]struct{}
	received int // bytes read from the open inbound streams
}

// track registers a connection. It returns nil if the transport is shutting down.
func (t *transport) track(conn net.Conn, inbound bool) *gossipConn {
	t.conns.mu.Lock()
	defer t.conns.mu.Unlock()
	canDial := t.conns.dialCtx.Err() == nil
	if proxy.IsClosed(t.done) || !inbound && !canDial {
		return nil
	}
	s := &gossipConn{Conn: conn, t: t, inbound: inbound}
	t.conns.streams[s] = struct{}{}
	return s
}

// remove unregisters a connection. It may be called more than once.
func (c *connSet) remove(s *gossipConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.streams[s]; ok {
		delete(c.streams, s)
		c.received -= s.received
	}
}

// charge counts n bytes read from an inbound stream, and reports whether they fit in maxInboundBytes.
func (c *connSet) charge(s *gossipConn, n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, isOpen := c.streams[s]; !isOpen || c.received+n > maxInboundBytes {
		return false
	}
	s.received += n
	c.received += n
	return true
}

var errInboundLimit = errors.New("too much gossip is being received at once")

// closeConns closes the outbound connections, and the inbound ones too if all is set.
func (c *connSet) closeConns(all bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.streams {
		if all || !s.inbound {
			s.Conn.Close() //nolint:errcheck // its user gets an error
		}
	}
}

// Read implements net.Conn.
func (c *gossipConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.t.traffic.tcpIn.Add(uint64(n))
	if c.inbound && n > 0 && !c.t.conns.charge(c, n) {
		c.t.reject(rejectOversize)
		return 0, errInboundLimit
	}
	return n, err
}

// Write implements net.Conn.
func (c *gossipConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.t.traffic.tcpOut.Add(uint64(n))
	return n, err
}

// Close implements net.Conn.
func (c *gossipConn) Close() error {
	c.t.conns.inbound.Remove(c)
	c.t.conns.remove(c)
	return c.Conn.Close()
}

// A peekedConn is a connection whose first byte has been read, and is returned again.
type peekedConn struct {
	net.Conn
	first []byte
}

// peekFirstByte waits for the first byte of c. It closes c if ctx is done first.
func peekFirstByte(ctx context.Context, c net.Conn) (*peekedConn, error) {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	p := &peekedConn{c, make([]byte, 1)}
	_, err := io.ReadFull(c, p.first)
	return p, err
}

// Read implements net.Conn.
func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.first)
	c.first = c.first[n:]
	return n, nil
}
