package cluster

import (
	"iter"
	"sync/atomic"
	"time"
)

// What a table holds at most. A node that has gone mad can fill its own topics and
// no more; what is full goes on with what it has.
const (
	maxNodes  = 1024
	maxTopics = 32      // of a node
	maxBytes  = 8 << 20 // bodies and what is around them
	// tombstone is how long the number of a record is remembered after it expired,
	// so that what still goes round is not taken for news.
	tombstoneTTL = 2 * time.Minute
)

// A table is what all nodes told last, by node and topic. The caller locks.
type recordTable struct {
	nodes map[ID]map[string]*tableEntry
	own   ID // never refused for want of room
	bytes int
}

// An entry is a record with times of this node's clock. Once expired it has no body.
type tableEntry struct {
	record
	received, expires time.Time
	isTombstone       bool
	replaced          atomic.Bool // there is a newer one; also read without the lock
}

func newRecordTable(own ID) *recordTable {
	return &recordTable{nodes: map[ID]map[string]*tableEntry{}, own: own}
}

// accept takes a record iff it is newer than what was told before under its topic.
func (t *recordTable) accept(r record, now time.Time) (*tableEntry, rejectReason) {
	topics := t.nodes[r.id]
	old := topics[r.topic]
	if old != nil && (r.epoch < old.epoch || r.epoch == old.epoch && r.seq <= old.seq) {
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
		topics = map[string]*tableEntry{}
		t.nodes[r.id] = topics
	}
	if old != nil {
		old.replaced.Store(true)
	}
	t.bytes += grows
	e := &tableEntry{record: r, received: now, expires: now.Add(r.ttl)}
	topics[r.topic] = e
	return e, accepted
}

// room reports whether a node may have one more topic.
func (t *recordTable) hasRoom(id ID) bool {
	topics, present := t.nodes[id]
	return len(topics) < maxTopics && (present || len(t.nodes) < maxNodes || id == t.own)
}

// held is what an entry counts in bytes.
func (e *tableEntry) memorySize() int {
	if e.isTombstone {
		return recordHeaderLen
	}
	return e.size()
}

// live reports whether an entry still holds. Before a sweep there may be expired
// ones with a body.
func (e *tableEntry) isLive(now time.Time) bool {
	return e != nil && !e.isTombstone && now.Before(e.expires)
}

// get is the live entry of a node and topic, or nil.
func (t *recordTable) get(id ID, topic string, now time.Time) *tableEntry {
	if e := t.nodes[id][topic]; e.isLive(now) {
		return e
	}
	return nil
}

// all yields what is live, in no order.
func (t *recordTable) all(now time.Time) iter.Seq[*tableEntry] {
	return func(yield func(*tableEntry) bool) {
		for _, topics := range t.nodes {
			for _, e := range topics {
				if e.isLive(now) && !yield(e) {
					return
				}
			}
		}
	}
}

// sweep forgets what has expired, and reports whether any node's state did.
func (t *recordTable) sweep(now time.Time) (state bool) {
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

// live counts what is live.
func (t *recordTable) countLive(now time.Time) (n int) {
	for range t.all(now) {
		n++
	}
	return n
}
