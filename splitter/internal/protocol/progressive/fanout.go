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
type rider[P piece[P]] struct {
	out  *reply
	give func(P) error
	off  chan struct{} // closed when the viewer needs their goroutine

	mu   sync.Mutex
	at   P // what was given last
	over bool
	err  error
}

// ride has a viewer served in a crowd for as long as that goes well, and returns what they were given last.
func ride[P piece[P]](ctx context.Context, crowd *flow.ReceiverGroup, out *reply, p P, give func(P) error) (last P, err error) {
	r := &rider[P]{out: out, give: give, off: make(chan struct{}), at: p}
	out.ride()
	leave := crowd.Join(r)
	defer leave()
	r.Flush(nil) // what came before the crowd knew them
	select {
	case <-r.off:
	case <-ctx.Done():
	}
	r.mu.Lock()
	r.over = true // a worker may still come by
	last, err = r.at, r.err
	r.mu.Unlock()
	if err == nil {
		err = out.walk()
	}
	return last, err
}

// Flush implements flow.Receiver.
func (r *rider[P]) Flush(flow.Batch) (left bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for none := *new(P); !r.over; {
		next := r.at.After()
		if next == none && !r.at.Over() {
			return false
		}
		if next != none {
			r.at, r.err = next, r.give(next)
		}
		if r.over = next == none || r.err != nil || r.out.direct.HasBacklog(); r.over {
			close(r.off)
		}
	}
	return false
}

// Abort implements flow.Aborter.
func (r *rider[P]) Abort(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.over {
		r.over, r.err = true, cause
		close(r.off)
	}
}

// ride has writes wait no more. A deadline would end them.
func (o *reply) ride() {
	o.by, o.riding = time.Time{}, true
	o.conn.SetWriteDeadline(o.by) //nolint:errcheck // the write says it
}

// walk has writes wait again, and sends what the viewer has not taken.
func (o *reply) walk() error {
	o.riding = false
	if rest := o.direct.TakeBacklog(); len(rest) > 0 {
		return o.send(rest)
	}
	return nil
}
