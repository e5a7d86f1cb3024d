package cluster

import (
	"context"
	"net"
	"sync"
)

// PeerListeners returns the listeners for the RTSP and HTTP connections of other edges, which arrive authenticated and
// decrypted, and announces that this node accepts them. Both are nil in a cluster without keys. Call it once, before
// Run.
func (c *Cluster) PeerListeners() (rtsp, http net.Listener) {
	if len(c.keys()) == 0 {
		return nil, nil
	}
	c.announce(featureTLS)
	return c.listen(alpnRTSP), c.listen(alpnHTTP)
}

// announce adds a feature to the identity of this node.
func (c *Cluster) announce(f feature) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.self.features |= f
	c.self.meta, _ = c.self.encode() // it has been encoded before, and features cannot make that fail
	c.views.invalidate()
}

// listen returns the listener for one service between edges.
func (c *Cluster) listen(protocol string) *peerListener {
	l := &peerListener{addr: c.transport.tcp.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	c.listeners[protocol], c.transport.serveTLS = l, c.acceptTLS
	return l
}

// A peerListener yields the connections to one service between edges.
type peerListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// offer passes c to Accept, and reports whether it was taken.
func (l *peerListener) offer(ctx context.Context, c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.closed:
	case <-ctx.Done():
	}
	return false
}

// Accept implements net.Listener.
func (l *peerListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *peerListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *peerListener) Addr() net.Addr { return l.addr }
