package cluster

import (
	"cmp"
	"iter"
	"sync/atomic"
	"time"
)

// Size limits of a gossipRecordTable. The topic limit is per node, so a misbehaving node cannot use up the topics of
// others. A full table rejects new records instead of evicting old ones.
const (
	maxNodes  = 1024
	maxTopics = 32      // per node
	maxBytes  = 8 << 20 // including record headers
	// tombstoneTTL is how long an expired record's sequence number is kept, so that a copy still in circulation is not
	// accepted as new.
	tombstoneTTL = 2 * time.Minute
)

// A gossipRecordTable holds the latest record for each node and topic. Cluster.mu guards it.
type gossipRecordTable struct {
	nodes map[ID]map[string]*storedGossipRecord
	own   ID // exempt from the node and byte limits
	bytes int
}

// A storedGossipRecord is a record with its local receive and expiry times. A tombstone has no body.
type storedGossipRecord struct {
	gossipRecord
	received, expires time.Time
	isTombstone       bool
	replaced          atomic.Bool // a newer record exists; also read without the lock
}

func newRecordTable(own ID) *gossipRecordTable {
	return &gossipRecordTable{nodes: map[ID]map[string]*storedGossipRecord{}, own: own}
}

// accept stores r if it is newer than the node's previous record on that topic, and fits within the limits.
func (t *gossipRecordTable) accept(r gossipRecord, now time.Time) (*storedGossipRecord, rejectReason) {
	topics := t.nodes[r.id]
	old := topics[r.topic]
	if old != nil && !r.replaces(old) {
		return nil, rejectDuplicate
	}
	grows := r.size()
	if old != nil {
		grows -= old.memorySize()
	}
	if r.id != t.own && t.bytes+grows > maxBytes || old == nil && !t.hasRoom(r.id) {
		return nil, rejectFull
	}
	if topics == nil {
		topics = map[string]*storedGossipRecord{}
		t.nodes[r.id] = topics
	}
	if old != nil {
		old.replaced.Store(true)
	}
	t.bytes += grows
	e := &storedGossipRecord{gossipRecord: r, received: now, expires: now.Add(r.ttl)}
	topics[r.topic] = e
	return e, accepted
}

// replaces reports whether r is newer than old. A retained record also replaces its own tombstone, which is left when
// its writer has seemed dead for a while.
func (r *gossipRecord) replaces(old *storedGossipRecord) bool {
	order := cmp.Or(cmp.Compare(r.epoch, old.epoch), cmp.Compare(r.seq, old.seq))
	return order > 0 || order == 0 && old.isTombstone && r.isRetained()
}

// hasRoom reports whether a node may add another topic.
func (t *gossipRecordTable) hasRoom(id ID) bool {
	topics, present := t.nodes[id]
	return len(topics) < maxTopics && (present || len(t.nodes) < maxNodes || id == t.own)
}

// memorySize returns the bytes that r counts against maxBytes.
func (r *storedGossipRecord) memorySize() int {
	if r.isTombstone {
		return recordHeaderLen
	}
	return r.size()
}

// isLive reports whether r exists and has not expired. An expired entry keeps its body until the next sweep.
func (r *storedGossipRecord) isLive(now time.Time) bool {
	return r != nil && !r.isTombstone && now.Before(r.expires)
}

// get returns the live entry for a node and topic, or nil.
func (t *gossipRecordTable) get(id ID, topic string, now time.Time) *storedGossipRecord {
	if e := t.nodes[id][topic]; e.isLive(now) {
		return e
	}
	return nil
}

// all yields the live entries in no particular order.
func (t *gossipRecordTable) all(now time.Time) iter.Seq[*storedGossipRecord] {
	return func(yield func(*storedGossipRecord) bool) {
		for _, topics := range t.nodes {
			for _, e := range topics {
				if e.isLive(now) && !yield(e) {
					return
				}
			}
		}
	}
}

// sweep turns expired entries into tombstones and drops old tombstones. It reports whether a state record expired.
func (t *gossipRecordTable) sweep(now time.Time) (state bool) {
	for id, topics := range t.nodes {
		for topic, e := range topics {
			switch {
			case !e.isTombstone && !now.Before(e.expires):
				t.bytes -= e.memorySize()
				e.isTombstone, e.body = true, nil
				t.bytes += e.memorySize()
				state = state || e.kind == kindState
			case e.isTombstone && now.Sub(e.expires) > tombstoneTTL:
				t.bytes -= e.memorySize()
				delete(topics, topic)
			}
		}
		if len(topics) == 0 {
			delete(t.nodes, id)
		}
	}
	return state
}

// countLive returns the number of live entries.
func (t *gossipRecordTable) countLive(now time.Time) (n int) {
	for range t.all(now) {
		n++
	}
	return n
}
