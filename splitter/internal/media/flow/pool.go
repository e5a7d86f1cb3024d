package flow

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy/format/sdp"
)

// A FanoutPool holds what all flows of an edge share: the fan-out workers and the memory budget for GOP caches.
type FanoutPool struct {
	workers []*fanoutWorker
	budget  gopCacheBudget
	log     *zap.Logger
}

// NewFanoutPool returns a pool with the given number of workers, which Run starts. past limits the GOP caches of all
// flows together, in bytes; 0 leaves only the per-flow limit.
func NewFanoutPool(workers int, past int64) *FanoutPool {
	return &FanoutPool{workers: newWorkers(workers), budget: gopCacheBudget{max: past}}
}

// SetLogger sets the logger for recovered panics. Call it before Run and New.
func (p *FanoutPool) SetLogger(log *zap.Logger) {
	p.log = log
	for _, w := range p.workers {
		w.log = log
	}
}

// Run runs the workers until ctx is done. Each worker gets its own DatagramBatch from newBatch.
func (p *FanoutPool) Run(ctx context.Context, newBatch func() DatagramBatch) {
	var wg sync.WaitGroup
	for _, w := range p.workers {
		wg.Go(func() { w.run(ctx, newBatch) })
	}
	wg.Wait()
}

// New returns a flow for the tracks of s, served by the pool's workers. The caller must call its End method.
func (p *FanoutPool) New(s *sdp.Session) *Flow {
	out := p.newShardSet()
	f := newFlow(s, newCNAME(), out.publish)
	f.fanout, f.log = out, p.log
	f.ring.budget, f.ring.hasReceivers = &p.budget, out.hasReceivers
	f.ring.recycler.oldest = f.ring.tail
	return f
}

// newShardSet returns a set whose first receiver goes to any worker, so that streams with one viewer use them all.
func (p *FanoutPool) newShardSet() *receiverShardSet {
	set := newReceiverShardSet(p.workers)
	set.next.Store(rand.Uint32())
	return set
}

// A ReceiverGroup is a set of viewers of a packager's output. The pool's workers flush them as they flush the receivers
// of a flow.
type ReceiverGroup struct{ out *receiverShardSet }

// NewGroup returns an empty ReceiverGroup.
func (p *FanoutPool) NewGroup() *ReceiverGroup { return &ReceiverGroup{p.newShardSet()} }

// Join adds r to the group. A fan-out worker then calls r.Flush after every Publish, until leave is called.
func (g *ReceiverGroup) Join(r Receiver) (leave func()) { return g.out.add(r) }

// Publish wakes the workers to flush the group. It does not block.
func (g *ReceiverGroup) Publish() { g.out.publish() }

// Flush flushes all receivers on the calling goroutine, with a nil DatagramBatch. It works even after the workers have
// stopped.
func (g *ReceiverGroup) Flush() {
	for _, s := range g.out.shards {
		s.flush(s.snapshot(nil), nil)
	}
}

// CacheStats returns the total size of the GOP caches, and how often a flow has had to drop its cache.
func (p *FanoutPool) CacheStats() (bytes, dropped int64) {
	return p.budget.used.Load(), p.budget.dropped.Load()
}

// Delay returns how long published packets have been waiting for the busiest worker.
func (p *FanoutPool) Delay() (longest time.Duration) {
	for _, w := range p.workers {
		longest = max(longest, w.delay())
	}
	return longest
}
