package flow

import "time"

// With few receivers, the goroutine that has produced a frame flushes them itself instead of waking a worker. With one
// FLV viewer per publisher, that saves 6% of the CPU for 12 streams, and 2% for 200.

// fewReceivers is the most receivers that are flushed without a worker.
const fewReceivers = 4

// The states of a receiverShardSet.
const (
	uncorked int32 = iota // a publication wakes the workers
	corked                // a publication is left to uncork
	pending               // and there has been one
)

// Deliver is Packet for a caller that holds no lock. If the packet ends a burst for a few receivers, also those of the
// flow with which f shares its GOP, Deliver flushes them unless their worker is busy.
func (f *Flow) Deliver(track int, pkt []byte, now time.Time) {
	var out *receiverShardSet
	defer func() { out.uncork() }()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sharing != nil {
		out = f.sharing.to.fanout.cork()
	} else {
		out = f.fanout.cork()
	}
	f.ingest(track, pkt, now)
}

func (set *receiverShardSet) hasFewReceivers() bool {
	n := set.count.Load()
	return n > 0 && n <= fewReceivers
}

// cork leaves publications to the caller, if there are few receivers. It returns the set to uncork, or nil.
func (set *receiverShardSet) cork() *receiverShardSet {
	if set.hasFewReceivers() && set.state.CompareAndSwap(uncorked, corked) {
		return set
	}
	return nil
}

// uncork flushes the receivers if there has been a publication since cork. set may be nil.
func (set *receiverShardSet) uncork() {
	if set == nil || set.state.Swap(uncorked) != pending {
		return
	}
	for _, s := range set.shards {
		if s.hasReceivers() && !s.w.tryServe(s) {
			s.enqueue()
		}
	}
}

// Deliver is Publish for a Flush that holds no lock and has the batch b. It flushes a few receivers itself, possibly
// while a worker does so too.
func (g *ReceiverGroup) Deliver(b DatagramBatch) {
	if !g.out.hasFewReceivers() {
		g.Publish()
		return
	}
	var few [fewReceivers]Receiver
	for _, s := range g.out.shards {
		if s.hasReceivers() && s.flush(s.snapshot(few[:]), b) {
			s.enqueue()
		}
	}
}
