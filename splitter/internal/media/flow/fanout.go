package flow

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// A Receiver is a viewer or packager that the fan-out workers call when a flow has new packets.
type Receiver interface {
	// Flush writes the new packets without blocking, and reports whether it should be called again for more. b belongs
	// to the calling worker.
	Flush(b DatagramBatch) (more bool)
}

// An AbortableReceiver is a Receiver that can be ended after a panic in its Flush. The pool logs the panic, removes the
// receiver from the fan-out and calls Abort on the goroutine that called Flush, with none of this package's locks held.
// A receiver that is no AbortableReceiver is only removed.
type AbortableReceiver interface {
	// Abort ends the viewer or packager. Like Flush, it must not block.
	Abort(err error)
}

// An IdleReceiver is a Receiver that at times does not need its packets at once; see Flow.IsIdle.
type IdleReceiver interface {
	// IsIdle reports whether packets may be a fraction of a second late. It must take no lock.
	IsIdle() bool
}

// IsIdle reports whether r is an IdleReceiver that is idle now.
func IsIdle(r Receiver) bool {
	idler, ok := r.(IdleReceiver)
	return ok && idler.IsIdle()
}

// A DatagramBatch collects the datagrams of several receivers. Each worker has its own, and sends it after flushing its
// receivers of one flow.
type DatagramBatch interface{ Send() }

// A fanoutWorker wakes when a flow publishes, and flushes its shard of that flow's receivers. It never blocks on a
// receiver.
type fanoutWorker struct {
	wake chan struct{} // capacity 1
	log  *zap.Logger   // for panics; may be nil

	mu       sync.Mutex
	queue    []*receiverShard
	queuedAt time.Time // of the first shard in queue
}

// A receiverShard is the subset of a flow's receivers that one worker serves.
type receiverShard struct {
	w      *fanoutWorker
	isUsed atomic.Bool // it has receivers
	queued atomic.Bool

	mu        sync.Mutex
	receivers []Receiver
}

func newWorkers(n int) []*fanoutWorker {
	ws := make([]*fanoutWorker, n)
	for i := range ws {
		ws[i] = &fanoutWorker{wake: make(chan struct{}, 1)}
	}
	return ws
}

// run serves queued shards until ctx is done.
func (w *fanoutWorker) run(ctx context.Context, newBatch func() DatagramBatch) {
	b := newBatch()
	var receivers []Receiver // reused for each shard
	var queue []*receiverShard
	for proxy.Wait(ctx, w.wake) {
		queue = w.dequeue(queue)
		for _, s := range queue {
			s.queued.Store(false) // before flushing, so that any later publication queues it again
			receivers = s.snapshot(receivers)
			more := s.flush(receivers, b)
			clear(receivers) // do not keep departed receivers alive
			if !w.send(b) {
				b = newBatch()
			}
			if more {
				s.enqueue() // after the other shards
			}
		}
	}
}

// send sends a batch. It reports false after a panic, which leaves the batch in an unknown state.
func (w *fanoutWorker) send(b DatagramBatch) (ok bool) {
	defer proxy.Recover(w.log, proxy.ScopeFanout, nil)
	b.Send()
	return true
}

// dequeue returns the queued shards. It reuses the array of done, its previous result, for the next ones.
func (w *fanoutWorker) dequeue(done []*receiverShard) []*receiverShard {
	clear(done)
	w.mu.Lock()
	defer w.mu.Unlock()
	q := w.queue
	w.queue = done[:0]
	return q
}

func (w *fanoutWorker) push(s *receiverShard) {
	w.mu.Lock()
	if len(w.queue) == 0 {
		w.queuedAt = time.Now()
	}
	w.queue = append(w.queue, s)
	w.mu.Unlock()
	proxy.Notify(w.wake)
}

// delay returns how long the oldest queued shard has been waiting.
func (w *fanoutWorker) delay() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		return 0
	}
	return time.Since(w.queuedAt)
}

// flush flushes receivers and reports whether any has more to write. A receiver that panics is aborted, and the rest
// are still flushed. There is one deferred call per round, not per receiver, to keep it off the hot path.
func (s *receiverShard) flush(receivers []Receiver, b DatagramBatch) (more bool) {
	i := 0
	defer func() {
		if v := recover(); v != nil {
			s.abort(receivers[i], proxy.ReportPanic(s.w.log, proxy.ScopeFanout, v))
			more = s.flush(receivers[i+1:], b) || more
		}
	}()
	for ; i < len(receivers); i++ {
		more = receivers[i].Flush(b) || more
	}
	return more
}

// abort removes and ends a receiver that has panicked.
func (s *receiverShard) abort(r Receiver, err error) {
	defer proxy.Recover(s.w.log, proxy.ScopeFanout, nil)
	s.remove(r)
	if a, ok := r.(AbortableReceiver); ok {
		a.Abort(err)
	}
}

// enqueue queues the shard on its worker, unless it is queued already.
func (s *receiverShard) enqueue() {
	if !s.queued.Swap(true) {
		s.w.push(s)
	}
}

// snapshot copies the receivers into b, so that they can join and leave during a flush. One copy per flush is cheaper
// than copying the list on every join and leave.
func (s *receiverShard) snapshot(b []Receiver) []Receiver {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(b[:0], s.receivers...)
}

func (s *receiverShard) hasReceivers() bool { return s.isUsed.Load() }

// needsPackets reports whether the shard has a receiver that is not idle.
func (s *receiverShard) needsPackets() bool {
	if !s.hasReceivers() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.receivers, func(r Receiver) bool { return !IsIdle(r) })
}

// A receiverShardSet holds a flow's receivers, in one shard per worker.
type receiverShardSet struct {
	shards []*receiverShard
	next   atomic.Uint32
}

func newReceiverShardSet(workers []*fanoutWorker) *receiverShardSet {
	f := &receiverShardSet{}
	for _, w := range workers {
		f.shards = append(f.shards, &receiverShard{w: w})
	}
	return f
}

// publish wakes the workers that have receivers of the flow. It does not block.
func (set *receiverShardSet) publish() {
	for _, s := range set.shards {
		if s.hasReceivers() {
			s.enqueue()
		}
	}
}

func (set *receiverShardSet) hasReceivers() bool {
	return slices.ContainsFunc(set.shards, (*receiverShard).hasReceivers)
}

// isIdle reports whether no receiver needs packets at once.
func (set *receiverShardSet) isIdle() bool {
	return !slices.ContainsFunc(set.shards, (*receiverShard).needsPackets)
}

// add assigns a receiver to the next worker, round robin, and returns a function that removes it.
func (set *receiverShardSet) add(r Receiver) (remove func()) {
	s := set.shards[set.next.Add(1)%uint32(len(set.shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.receivers = append(s.receivers, r)
	s.isUsed.Store(true)
	return func() { s.remove(r) }
}

func (s *receiverShard) remove(r Receiver) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.receivers, r); i >= 0 {
		s.receivers = slices.Delete(s.receivers, i, i+1)
		s.isUsed.Store(len(s.receivers) > 0)
	}
}
