package front

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// A tcpAckProgress distinguishes a slow client from a stalled one after a write has timed out. The kernel wakes a
// writer only when a third of the send buffer is free, and that buffer can grow to megabytes. At 300 kbit/s this takes
// longer than the write timeout, although data flows all the time.
type tcpAckProgress struct {
	sampled bool
	acked   int64 // bytes acknowledged at the last sample
}

// hasAdvanced reports whether the client has acknowledged at least minProgress bytes since the last call. The first
// call only takes a sample and returns true. written is the total number of bytes written to the socket.
func (p *tcpAckProgress) hasAdvanced(c *net.TCPConn, written int64) bool {
	if c == nil {
		return false
	}
	q, ok := unackedBytes(c)
	if !ok {
		return false
	}
	first, before := !p.sampled, p.acked
	p.sampled, p.acked = true, written-int64(q)
	return first || p.acked-before >= minProgress
}

// A writeDeadlineState is the state behind a connection's write deadline. While the handler has set none, each write
// gets the idle timeout. That deadline is cleared after the write, because handlers may also write to the socket
// directly.
type writeDeadlineState struct {
	mu       sync.Mutex
	explicit bool          // the handler has set a deadline
	timeout  time.Duration // by which the deadline is extended; 0 or less: not at all
	writers  int           // writes in progress
	expired  bool          // the client has stalled
	tcpAckProgress
}

// SetWriteDeadline implements [net.Conn]. If an HTTP client is still reading when t passes, the deadline is extended by
// its original duration.
func (c *conn) SetWriteDeadline(t time.Time) error {
	d := &c.deadline
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.explicit = !t.IsZero(); !d.explicit {
		return c.setDefaultDeadline()
	}
	d.timeout, d.tcpAckProgress = time.Until(t), tcpAckProgress{}
	return c.Conn.SetWriteDeadline(t)
}

// setDefaultDeadline sets the write deadline to the idle timeout from now if a write is in progress, and otherwise
// clears it. c.deadline.mu must be held.
func (c *conn) setDefaultDeadline() error {
	d := &c.deadline
	if d.writers == 0 {
		return c.Conn.SetWriteDeadline(time.Time{})
	}
	d.timeout, d.tcpAckProgress = c.l.idleTimeout, tcpAckProgress{}
	return c.Conn.SetWriteDeadline(time.Now().Add(d.timeout))
}

// beginWrite makes sure that the next write has a deadline. It fails at once if an earlier write found the client
// stalled. Otherwise, closing a TLS connection would wait a second timeout to send the close_notify alert.
func (c *conn) beginWrite() error {
	d := &c.deadline
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.expired {
		return os.ErrDeadlineExceeded
	}
	if d.writers++; !d.explicit {
		c.setDefaultDeadline() //nolint:errcheck // the write reports it
	}
	return nil
}

func (c *conn) endWrite() {
	d := &c.deadline
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.writers--; !d.explicit {
		c.setDefaultDeadline() //nolint:errcheck // the next write reports it
	}
}

// extendDeadline reports whether a write that returned n and err should continue. If it timed out although the client
// is still reading, it gets a new deadline. A deadline that an RTSP handler has set is final.
func (c *conn) extendDeadline(n int64, err error) bool {
	if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	d := &c.deadline
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.explicit && c.l.isRTSP() {
		return false
	}
	if d.timeout > 0 && (d.hasAdvanced(c.tcp, c.written.Load()) || !d.explicit && n >= minProgress) {
		return c.Conn.SetWriteDeadline(time.Now().Add(d.timeout)) == nil
	}
	d.expired = true
	return false
}
