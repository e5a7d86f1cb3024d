package admission

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"weir/proxy"
)

// Edges tell each other how many viewers they have, each its own: gauges of one
// writer that whoever reads adds up. There is nothing to be merged, a node that
// has died is forgotten after gaugeTTL, and one that has begun anew just tells
// anew.
//
// Until it is told and heard of, all edges may let in viewers for the same place:
// too many by at most those who begin on the other edges within staleness and the
// time gossip takes, which is a half second or one. Of changes that are too small to
// be told at once (see far) it is tellAgain instead of tellEvery. So it is what begins
// on the others in about two seconds, or, where that is a trickle, in about four.
// What an edge that starts has not heard yet counts for nothing.
const (
	usageTopic      = "admission"
	publishInterval = time.Second // at most so often
	// tellAgain is less than the three seconds after which package cluster would take it
	// for news, and send it twice as often.
	refreshInterval = 2500 * time.Millisecond
	receiveInterval = time.Second / 4
	reportTTL       = 10 * time.Second
	maxGossipSize   = 1000 // bytes, see proxy.Peers

	// staleness is from somebody's coming on one edge until another has added him up,
	// but for the time gossip takes: tellEvery, and both look that often.
	maxStaleness = publishInterval + 2*receiveInterval
)

// What a count is of.
const (
	countByStream byte = iota
	countBySubject
)

// A counted is a stream or a subject, by the first bytes of its SHA-256: names
// may be long, and are nobody else's business.
type countKey struct {
	kind byte
	hash uint64
}

// otherEdges is what all other edges have told, added up. The zero otherEdges is a node
// that is alone.
type clusterUsage struct {
	edges, viewers int
	need           proxy.BitRate
	counts         map[countKey]int // of the ones with most viewers on each edge
}

func (a *clusterUsage) count(of byte, name string) int {
	if len(a.counts) == 0 || name == "" {
		return 0
	}
	return a.counts[countKey{of, hash(name)}]
}

func hash(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])
}

// add takes another edge's gauge; what it cannot read, and its own, it leaves
// out. Numbers that no edge has are cut: another edge's mistake shall not close
// this one for good.
func (a *clusterUsage) add(b []byte, boot uint64) {
	if len(b) < reportHeaderLen || b[0] != reportVersion || binary.BigEndian.Uint64(b[1:]) == boot {
		return
	}
	a.edges++
	a.viewers += int(min(binary.BigEndian.Uint32(b[9:]), 1<<24))
	a.need += proxy.BitRate(min(binary.BigEndian.Uint64(b[13:]), 1<<42))
	for b = b[reportHeaderLen:]; len(b) >= reportCountLen; b = b[reportCountLen:] {
		if a.counts == nil {
			a.counts = map[countKey]int{}
		}
		a.counts[countKey{b[0], binary.BigEndian.Uint64(b[1:])}] += int(min(binary.BigEndian.Uint32(b[9:]), 1<<24))
	}
}

// share tells and listens until ctx is done. In the end there is nobody here.
func (l *slotTable) gossip(ctx context.Context, peers proxy.Peers, boot uint64) {
	t := &usagePublisher{slots: l, peers: peers, boot: boot}
	defer t.publish(&usageReport{})
	tick := time.NewTicker(receiveInterval)
	defer tick.Stop()
	l.receive(peers, boot)
	for {
		t.publishIfDue(time.Now())
		select {
		case <-ctx.Done():
			return
		case <-l.changes:
			t.changed = true
		case <-tick.C:
			l.receive(peers, boot)
		}
	}
}

// listen adds up what others tell.
func (l *slotTable) receive(peers proxy.Peers, boot uint64) {
	others := &clusterUsage{}
	for _, b := range peers.Told(usageTopic) {
		others.add(b, boot)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remote = others
}
