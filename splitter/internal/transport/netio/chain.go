package netio

import (
	"context"
	"net"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/media/flow"
)

// A ChainItem is one item in the linked list of a packager's output; see package backlog.
type ChainItem[P any] interface {
	comparable
	Next(context.Context) P
	After() P
	Over() bool
}

// A ChainViewer is a viewer of a packager's output.
type ChainViewer[P ChainItem[P]] struct {
	Group *flow.ReceiverGroup // is flushed whenever the packager has added items
	Conn  *StreamConn         // the connection to which Write writes; nil if it writes elsewhere
	Write func(P) error
	Skip  func(P) P             // returns the item at which a slow viewer continues, or its argument
	Meter interface{ Jumped() } // counts skips
}

// Stream writes item after item, from p on, until the list ends, ctx is done or a write fails. A viewer at the live
// edge is handed to the fan-out workers, if Conn supports non-blocking writes.
func (v *ChainViewer[P]) Stream(ctx context.Context, p P) error {
	for none := *new(P); p != none; p = p.Next(ctx) {
		if to := v.Skip(p); to != p {
			p = to
			v.Meter.Jumped()
		}
		err := v.Write(p)
		if err == nil && v.Conn != nil && v.Conn.nonblocking != nil && p.After() == none {
			p, err = v.serveFromWorkers(ctx, p)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// A fanoutWriter serves a viewer at the live edge from the fan-out workers. Waking one goroutine per viewer and chunk
// cost 25% of the CPU. After a short write, the viewer falls back to its own goroutine.
type fanoutWriter[P ChainItem[P]] struct {
	*ChainViewer[P]
	detached chan struct{} // closed when the viewer needs its own goroutine again

	mu         sync.Mutex
	last       P // the item written last
	isDetached bool
	err        error
}

// serveFromWorkers lets the workers write to a viewer for as long as it keeps up, and returns the last item written.
func (v *ChainViewer[P]) serveFromWorkers(ctx context.Context, p P) (last P, err error) {
	r := &fanoutWriter[P]{ChainViewer: v, detached: make(chan struct{}), last: p}
	v.Conn.enterNonblocking()
	leave := v.Group.Join(r)
	defer leave()
	r.Flush(nil) // catch up on what arrived before Join
	proxy.Wait(ctx, r.detached)
	r.mu.Lock()
	r.isDetached = true // a worker may still call Flush
	last, err = r.last, r.err
	r.mu.Unlock()
	if err == nil {
		err = v.Conn.leaveNonblocking()
	}
	return last, err
}

// Flush implements flow.Receiver.
func (r *fanoutWriter[P]) Flush(flow.DatagramBatch) (left bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for none := *new(P); !r.isDetached; {
		next := r.last.After()
		if next == none && !r.last.Over() {
			return false
		}
		if next != none {
			r.last, r.err = next, r.Write(next)
		}
		if r.isDetached = next == none || r.err != nil || r.Conn.nonblocking.HasBacklog(); r.isDetached {
			close(r.detached)
		}
	}
	return false
}

// Abort implements flow.AbortableReceiver.
func (r *fanoutWriter[P]) Abort(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isDetached {
		r.isDetached, r.err = true, cause
		close(r.detached)
	}
}

// A StreamConn is the sending side of a viewer's connection. Its writes do not block while a ChainViewer has handed it
// to the fan-out workers. It is not safe for concurrent use.
type StreamConn struct {
	conn     net.Conn
	timeout  time.Duration
	deadline time.Time // the current write deadline of conn

	nonblocking   *NonblockingWriter // nil if conn supports only blocking writes
	isNonblocking bool               // the workers are writing
}

// NewStreamConn wraps c. A write fails if the viewer accepts no data within timeout.
func NewStreamConn(c net.Conn, timeout time.Duration) StreamConn {
	return StreamConn{conn: c, timeout: timeout, nonblocking: NewNonblockingWriter(c)}
}

// Send writes b. Setting a write deadline costs more than reading the clock, so Send renews the deadline only when less
// than three quarters of the timeout remain.
func (c *StreamConn) Send(b []byte) error {
	if c.isNonblocking {
		return c.nonblocking.Write(b)
	}
	if now := time.Now(); c.deadline.Sub(now) < c.timeout*3/4 {
		c.deadline = now.Add(c.timeout)
		c.conn.SetWriteDeadline(c.deadline) //nolint:errcheck // the next write reports the error
	}
	_, err := c.conn.Write(b)
	return err
}

// enterNonblocking switches to non-blocking writes. It clears the write deadline, since they would fail once it has
// passed.
func (c *StreamConn) enterNonblocking() {
	c.deadline, c.isNonblocking = time.Time{}, true
	c.conn.SetWriteDeadline(c.deadline) //nolint:errcheck // the next write reports the error
}

// leaveNonblocking switches back to blocking writes, and sends the backlog.
func (c *StreamConn) leaveNonblocking() error {
	c.isNonblocking = false
	if rest := c.nonblocking.TakeBacklog(); len(rest) > 0 {
		return c.Send(rest)
	}
	return nil
}
