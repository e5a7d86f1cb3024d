package flow

import (
	"slices"

	"weir/proxy/prefetch"
)

// ListState implements prefetch.Lister. It includes the flows to which f forwards, and receivers that Deliver flushes.
func (f *Flow) ListState(l *prefetch.List) {
	l.Add(f.listOwnState(l), f.fanout)
}

// listOwnState returns the forwarders, which must be added without the lock, since they lead to receivers.
func (f *Flow) listOwnState(l *prefetch.List) []*Forwarder {
	f.mu.Lock()
	defer f.mu.Unlock()
	l.Add(f.ring, f.tracks, f.sourceTracks, f.clock.tracks[:0], f.scratch, f.forwarders[:0], f.bursts.timer)
	return slices.Clone(f.forwarders)
}

func (t *rtpTrackState) ListState(l *prefetch.List) { l.Add(t.line) }
func (s *receiverShard) ListState(l *prefetch.List) { l.Add(s.snapshot(nil)) }

func (set *receiverShardSet) ListState(l *prefetch.List) {
	if set.hasFewReceivers() {
		l.Add(set.shards)
	}
}

// ListState implements prefetch.Lister.
func (w *Forwarder) ListState(l *prefetch.List) { l.Add(w.to) }

// ListState implements prefetch.Lister.
func (g *ReceiverGroup) ListState(l *prefetch.List) { l.Add(g.out) }
