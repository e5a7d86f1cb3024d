package flow

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"weir/proxy/sdp"
)

// A Pool is what all flows of an edge share: the workers that serve their readers, and the memory for what new readers
// begin with.
type Pool struct {
	workers []*worker
	budget  budget
	log     *zap.Logger
}

// NewPool makes some workers, which Run runs. All flows together keep no more of the past than some bytes; 0: each is
// bounded by itself.
func NewPool(workers int, past int64) *Pool {
	return &Pool{workers: newWorkers(workers), budget: budget{max: past}}
}

// SetLogger sets the logger for recovered panics. Call it before Run and New.
func (p *Pool) SetLogger(log *zap.Logger) {
	p.log = log
	for _, w := range p.workers {
		w.log = log
	}
}

// Run serves readers until ctx is done. Each worker has a batch of its own.
func (p *Pool) Run(ctx context.Context, newBatch func() Batch) {
	var wg sync.WaitGroup
	for _, w := range p.workers {
		wg.Go(func() { w.run(ctx, newBatch) })
	}
	wg.Wait()
}

// New makes a flow of the tracks of a description, whose readers the pool serves. Whoever makes it ends it.
func (p *Pool) New(s *sdp.Session) *Flow {
	out := newFanout(p.workers)
	f := newFlow(s, newCNAME(), out.publish)
	f.fanout, f.log = out, p.log
	f.ring.budget, f.ring.hasReceivers = &p.budget, out.hasReceivers
	return f
}

// A Crowd is who reads what is made of a flow. The workers that serve the flow's readers serve them, too.
type ReceiverGroup struct{ out *fanout }

// Crowd returns one that is empty.
func (p *Pool) NewGroup() *ReceiverGroup { return &ReceiverGroup{newFanout(p.workers)} }

// Join has a worker serve a receiver whenever something was published, until leave is called.
func (c *ReceiverGroup) Join(r Receiver) (leave func()) { return c.out.add(r) }

// Publish tells the workers that there is something new. It does not block.
func (c *ReceiverGroup) Publish() { c.out.publish() }

// Flush serves all receivers at once, workers or not.
func (c *ReceiverGroup) Flush() {
	for _, s := range c.out.shards {
		s.flush(s.snapshot(nil), nil)
	}
}

// Past is how many bytes all flows keep for new readers, and how often one had to give up what it kept.
func (p *Pool) CacheStats() (bytes, dropped int64) {
	return p.budget.used.Load(), p.budget.dropped.Load()
}
