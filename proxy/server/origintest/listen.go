package origintest

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"

	"weir/proxy/format/rtp"
)

// A listener tracks its connections, so that they can be counted and reset.
type listener struct {
	*net.TCPListener
	tls   *tls.Config // nil for plaintext
	muted *atomic.Bool

	accepted    func()       // called for each connection; may be nil
	patch       func([]byte) // modifies written bytes in place; may be nil
	wholeFrames bool         // see Options

	mu    sync.Mutex
	conns map[*conn]struct{}
	dead  bool
}

// A conn is an accepted connection, after TLS termination.
type conn struct {
	net.Conn
	tcp *net.TCPConn
	l   *listener

	pending []byte // the RTP packets of an incomplete frame, which one goroutine writes
}

func listen(addr string) (*listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	return &listener{TCPListener: l.(*net.TCPListener), conns: map[*conn]struct{}{}}, nil
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	tcp, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: tcp, tcp: tcp, l: l}
	if l.tls != nil {
		c.Conn = tls.Server(tcp, l.tls)
	}
	if !l.add(c) {
		reset(tcp)
		return nil, net.ErrClosed
	}
	if l.accepted != nil {
		l.accepted()
	}
	return c, nil
}

func (l *listener) add(c *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.dead {
		l.conns[c] = struct{}{}
	}
	return !l.dead
}

// open returns the number of open connections.
func (l *listener) open() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns)
}

// kill resets all current and future connections. Call it before Close, after which the server would close them
// gracefully.
func (l *listener) kill() {
	l.mu.Lock()
	l.dead = true
	conns := l.conns
	l.conns = nil
	l.mu.Unlock()
	for c := range conns {
		reset(c.tcp)
	}
}

// reset closes c with a TCP RST, and without a TLS close_notify.
func reset(c *net.TCPConn) {
	c.SetLinger(0) //nolint:errcheck // already closed
	c.Close()
}

// Read discards input while the origin is muted.
func (c *conn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil || !c.l.muted.Load() {
			return n, err
		}
	}
}

func (c *conn) Write(b []byte) (int, error) {
	if c.l.patch != nil {
		c.l.patch(b)
	}
	isRTP := len(b) > 4+rtp.HeaderLen && b[0] == '$' && b[1]%2 == 0
	if !c.l.wholeFrames || !isRTP {
		return c.Conn.Write(b)
	}
	c.pending = append(c.pending, b...)
	if !rtp.Marker(b[4:]) {
		return len(b), nil
	}
	_, err := c.Conn.Write(c.pending)
	c.pending = c.pending[:0]
	return len(b), err
}

func (c *conn) Close() error {
	c.l.mu.Lock()
	delete(c.l.conns, c)
	c.l.mu.Unlock()
	return c.Conn.Close()
}
