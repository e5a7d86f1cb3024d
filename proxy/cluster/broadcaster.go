package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// A voice is how this node speaks to the others. Cluster.mu guards it, but for the queues, which
// lock themselves.
type broadcaster struct {
	epoch, seq     uint64 // of the last record of its own
	state          nodeState
	statePublished time.Time // when state was told last

	urgent, bulk *memberlist.TransmitLimitedQueue // records to be sent, those of other nodes too
}

// newVoice makes a voice whose records begin at an epoch. The queues ask for the number of nodes
// while they hold their own locks.
func newBroadcaster(epoch uint64, nodes func() int) broadcaster {
	queue := func(times int) *memberlist.TransmitLimitedQueue {
		return &memberlist.TransmitLimitedQueue{NumNodes: nodes, RetransmitMult: times}
	}
	return broadcaster{epoch: epoch, state: stateAlive, urgent: queue(urgentRetransmits), bulk: queue(bulkRetransmits)}
}

// next numbers a record of this node's own.
func (v *broadcaster) stamp(r *record) {
	v.seq++
	r.epoch, r.seq = v.epoch, v.seq
}

// past reports whether a record in this node's name is no newer than its last one.
func (v *broadcaster) isEcho(r *record) bool {
	return r.epoch < v.epoch || r.epoch == v.epoch && r.seq <= v.seq
}

// queue has a record wait to be sent. The queues call nothing that locks.
func (v *broadcaster) queue(e *tableEntry) {
	b := &broadcast{string(e.id[:]) + e.topic, e.append(nil), e}
	if e.urgent {
		v.urgent.QueueBroadcast(b)
	} else {
		v.bulk.QueueBroadcast(b)
	}
}

func (v *broadcaster) queued() int { return v.urgent.NumQueued() + v.bulk.NumQueued() }

// broadcasts are the records for a datagram with room for limit bytes. Each takes overhead bytes
// more than it is long.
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
