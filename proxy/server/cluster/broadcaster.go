package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// A broadcaster assigns sequence numbers to this node's gossip records, and queues records for sending. Cluster.mu
// guards it, except for the queues, which have their own locks.
type broadcaster struct {
	epoch, seq     uint64 // of this node's last record
	state          nodeLifecycleState
	statePublished time.Time

	urgent, bulk *memberlist.TransmitLimitedQueue // include relayed records
}

// newBroadcaster returns a broadcaster that starts at epoch. nodes returns the cluster size; it is called with
// a queue's lock held, so it must not call the broadcaster.
func newBroadcaster(epoch uint64, nodes func() int) broadcaster {
	scaled := func() int { return retransmitNodes(nodes()) }
	queue := func(times int) *memberlist.TransmitLimitedQueue {
		return &memberlist.TransmitLimitedQueue{NumNodes: scaled, RetransmitMult: times}
	}
	return broadcaster{epoch: epoch, state: stateAlive, urgent: queue(urgentRetransmits), bulk: queue(bulkRetransmits)}
}

// stamp gives r this node's epoch and next sequence number.
func (v *broadcaster) stamp(r *gossipRecord) {
	v.seq++
	r.epoch, r.seq = v.epoch, v.seq
}

// isEcho reports whether r, a received record with this node's own ID, is no newer than the last record that this node
// published.
func (v *broadcaster) isEcho(r *gossipRecord) bool {
	return r.epoch < v.epoch || r.epoch == v.epoch && r.seq <= v.seq
}

// queue adds a gossip record to the urgent or the low-priority send queue. The queues never call code that locks
// Cluster.mu.
func (v *broadcaster) queue(e *storedGossipRecord) {
	b := &broadcast{string(e.id[:]) + e.topic, e.append(nil), e, e.expires}
	if e.urgent {
		v.urgent.QueueBroadcast(b)
	} else {
		v.bulk.QueueBroadcast(b)
	}
}

func (v *broadcaster) queued() int { return v.urgent.NumQueued() + v.bulk.NumQueued() }

// broadcasts returns the records for a datagram with limit bytes of space, urgent ones first. Each record costs
// overhead extra bytes.
func (v *broadcaster) broadcasts(overhead, limit int) [][]byte {
	empty := func(b []byte) bool { return len(b) == 0 }
	all := slices.DeleteFunc(v.urgent.GetBroadcasts(overhead, limit), empty)
	for _, b := range all {
		limit -= overhead + len(b)
	}
	if limit > overhead {
		all = append(all, slices.DeleteFunc(v.bulk.GetBroadcasts(overhead, limit), empty)...)
	}
	return all
}
