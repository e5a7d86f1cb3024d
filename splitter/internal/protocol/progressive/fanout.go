package progressive

import (
	"context"
	"sync"
	"time"

	"weir/splitter/flow"
)

// A rider is a viewer of an endless file who has all of it that there is. The workers that serve viewers over RTSP write to them
// what comes: to wake a goroutine for each viewer and piece took a quarter of the CPU (Dec 2026). Who does not take a
// piece at once has their own goroutine again.
type fanoutWriter[P chunkNode[P]] struct {
	out      *httpWriter
	write    func(P) error
	detached chan struct{} // closed when the viewer needs their goroutine

	mu         sync.Mutex
	last       P // what was given last
	isDetached bool
	err        error
}

// ride has a viewer served in a crowd for as long as that goes well, and returns what they were given last.
func serveFromWorkers[P chunkNode[P]](ctx context.Context, group *flow.ReceiverGroup, out *httpWriter, p P, write func(P) error) (last P, err error) {
	r := &fanoutWriter[P]{out: out, write: write, detached: make(chan struct{}), last: p}
	out.enterNonblocking()
	leave := group.Join(r)
	defer leave()
	r.Flush(nil) // what came before the crowd knew them
	select {
	case <-r.detached:
	case <-ctx.Done():
	}
	r.mu.Lock()
	r.isDetached = true // a worker may still come by
	last, err = r.last, r.err
	r.mu.Unlock()
	if err == nil {
		err = out.leaveNonblocking()
	}
	return last, err
}

// Flush implements flow.Receiver.
func (r *fanoutWriter[P]) Flush(flow.Batch) (left bool) {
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

// Abort implements flow.Aborter.
func (r *fanoutWriter[P]) Abort(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isDetached {
		r.isDetached, r.err = true, cause
		close(r.detached)
	}
}

// ride has writes wait no more. A deadline would end them.
func (o *httpWriter) enterNonblocking() {
	o.deadline, o.isNonblocking = time.Time{}, true
	o.conn.SetWriteDeadline(o.deadline) //nolint:errcheck // the write says it
}

// walk has writes wait again, and sends what the viewer has not taken.
func (o *httpWriter) leaveNonblocking() error {
	o.isNonblocking = false
	if rest := o.nonblocking.TakeBacklog(); len(rest) > 0 {
		return o.send(rest)
	}
	return nil
}
