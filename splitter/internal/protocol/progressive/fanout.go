package progressive

import (
	"context"
	"sync"
	"time"

	"weir/splitter/flow"
)

// A fanoutWriter serves a viewer at the live edge from the fan-out workers. Waking one goroutine per viewer and chunk
// cost 25% of the CPU. After a short write, the viewer falls back to its own goroutine.
type fanoutWriter[P chunkNode[P]] struct {
	out      *httpWriter
	write    func(P) error
	detached chan struct{} // closed when the viewer needs its own goroutine again

	mu         sync.Mutex
	last       P // the chunk written last
	isDetached bool
	err        error
}

// serveFromWorkers lets the workers write to a viewer for as long as it keeps up, and returns the last chunk written.
func serveFromWorkers[P chunkNode[P]](
	ctx context.Context, group *flow.ReceiverGroup, out *httpWriter, p P, write func(P) error,
) (last P, err error) {
	r := &fanoutWriter[P]{out: out, write: write, detached: make(chan struct{}), last: p}
	out.enterNonblocking()
	leave := group.Join(r)
	defer leave()
	r.Flush(nil) // catch up on what arrived before Join
	select {
	case <-r.detached:
	case <-ctx.Done():
	}
	r.mu.Lock()
	r.isDetached = true // a worker may still call Flush
	last, err = r.last, r.err
	r.mu.Unlock()
	if err == nil {
		err = out.leaveNonblocking()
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
			r.last, r.err = next, r.write(next)
		}
		if r.isDetached = next == none || r.err != nil || r.out.nonblocking.HasBacklog(); r.isDetached {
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

// enterNonblocking switches to non-blocking writes. It clears the write deadline, since they would fail once it has
// passed.
func (o *httpWriter) enterNonblocking() {
	o.deadline, o.isNonblocking = time.Time{}, true
	o.conn.SetWriteDeadline(o.deadline) //nolint:errcheck // the next write reports the error
}

// leaveNonblocking switches back to blocking writes, and sends the backlog.
func (o *httpWriter) leaveNonblocking() error {
	o.isNonblocking = false
	if rest := o.nonblocking.TakeBacklog(); len(rest) > 0 {
		return o.send(rest)
	}
	return nil
}
