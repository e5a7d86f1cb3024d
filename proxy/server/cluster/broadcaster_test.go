package cluster

import (
	"math/rand/v2"
	"testing"
	"time"
)

// spread simulates the gossip of one record among n nodes without packet loss, and returns how many it misses. In each
// round, every node that has the record sends its queued records to gossipFanout others.
func spread(random *rand.Rand, n int, isUrgent bool) (missed int) {
	record := &storedGossipRecord{gossipRecord: sampleRecord(), expires: time.Now().Add(time.Hour)}
	record.urgent = isUrgent
	nodes := make([]*broadcaster, n)
	receive := func(i int) {
		if nodes[i] == nil {
			b := newBroadcaster(1, func() int { return n })
			b.queue(record)
			nodes[i] = &b
			missed--
		}
	}
	missed = n
	receive(0)
	for isQuiet := false; !isQuiet; {
		isQuiet = true
		for i, b := range nodes {
			for _, offset := range random.Perm(n - 1)[:min(gossipFanout, n-1)] {
				if b != nil && len(b.broadcasts(0, maxPacket)) > 0 {
					receive((i + 1 + offset) % n)
					isQuiet = false
				}
			}
		}
	}
	return missed
}

// An edge that misses an announcement responds 404 for a published stream, until the record is repeated.
func TestRecordsRarelyMissNodes(t *testing.T) {
	const runs = 200
	random := rand.New(rand.NewPCG(1, 2))
	f := func(isUrgent bool, maxShare float64) {
		for _, n := range []int{2, 3, 4, 5, 6, 7, 8, 9, 10} {
			missed := 0
			for range runs {
				missed += spread(random, n, isUrgent)
			}
			if share := float64(missed) / float64(runs*(n-1)); share > maxShare {
				t.Errorf("%d nodes, urgent %v: %.2f%% of the records miss a given node", n, isUrgent, 100*share)
			}
		}
	}
	f(true, 0)
	f(false, 0.003)
}
