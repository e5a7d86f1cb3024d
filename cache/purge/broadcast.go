package purge

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
)

const (
	// purgeTopics is the number of gossip topics that a node uses for its purges, in rotation. Gossip keeps only the
	// newest message of each topic.
	purgeTopics = 8
	// maxMessageSize is the limit of proxy.Peers on a message, in bytes.
	maxMessageSize = 1000
	// messageTTL is how long a purge is gossiped, and so how long a node can be offline without missing it.
	messageTTL = 90 * time.Second
	// maxCursors limits how many last-seen purge numbers a Broadcaster remembers. Each start of a node needs one per
	// topic, so this is enough for 512 starts, including those of nodes that have left.
	maxCursors = 512 * purgeTopics
	// maxPending bounds the purges that wait for the next tick. Further ones are merged into the last.
	maxPending = 16384
)

// A Broadcaster exchanges purges with the other nodes of a cluster by gossip. A node applies a purge within two seconds
// plus the gossip delay. It misses the purge if it was offline for more than 90 s, or uses another message version.
//
// Each node publishes its purges of the last 90 s in eight messages of 1000 bytes, which hold 300 to 600 URLs. Purges
// that do not fit are widened, never dropped: the two with the longest common path become a purge of that prefix, for
// the nodes that have not yet received them. Tags cannot be merged, so too many of them (350 of 16 bytes) become a
// purge of everything. A URL or prefix is truncated to a prefix of 400 bytes. Merging a hard and a soft purge gives a
// hard one.
//
// The purges of a topic are numbered, and each message repeats all unexpired ones, so a receiver only keeps the last
// number seen. A restarted node numbers from 1 under a new epoch; an offline node may then miss its earlier purges.
//
// Send is safe for concurrent use. Tick must be called from one goroutine.
type Broadcaster struct {
	peers   proxy.Peers
	apply   func(Order)
	epoch   uint64 // random; identifies this run of the node
	count   uint64 // purges sent so far
	topics  [purgeTopics]Log
	cursors simplelru.LRUCache[gossipTopicID, uint64] // the last purge number received

	mu      sync.Mutex
	pending []Order // to be sent on the next tick
}

// A gossipTopicID identifies one gossip topic of one run of a node.
type gossipTopicID struct {
	epoch uint64
	topic int
}

// NewBroadcaster returns a Broadcaster that passes the purges of other nodes to apply.
func NewBroadcaster(peers proxy.Peers, apply func(Order)) *Broadcaster {
	cursors, _ := simplelru.NewLRU[gossipTopicID, uint64](maxCursors, nil) // fails only if the size is not positive
	return &Broadcaster{peers: peers, apply: apply, epoch: rand.Uint64(), cursors: cursors}
}

// Send queues a purge for the other nodes. The next Tick publishes it.
func (s *Broadcaster) Send(p Order) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) < maxPending {
		s.pending = append(s.pending, p.truncate())
		return
	}
	last, merged := &s.pending[maxPending-1], Log{Most: 1}
	merged.Add(*last, p.At)
	merged.Add(p, p.At)
	*last = merged.Purges[0].Order
}

// Tick publishes the queued purges and applies those of other nodes. Call it once a second, and once more at shutdown.
//
// Only Tick publishes, because with concurrent publishers an older message could replace a newer one in its topic.
func (s *Broadcaster) Tick(now time.Time) {
	s.mu.Lock()
	fresh := s.pending
	s.pending = nil
	s.mu.Unlock()
	for _, p := range fresh {
		s.topics[s.count%purgeTopics].Add(p, now)
		s.count++
	}
	for i := range s.topics {
		if l := &s.topics[i]; l.changed {
			s.peers.Tell(purgeTopic(i), l.message(s.epoch, now), messageTTL)
		}
	}
	for _, p := range s.receive() {
		p.At = now // use the local clock, because it is compared with local fetch times
		s.apply(p)
	}
}

// receive returns the purges from other nodes that have not been applied yet.
func (s *Broadcaster) receive() []Order {
	var all []Order
	for i := range purgeTopics {
		for _, b := range s.peers.Told(purgeTopic(i)) {
			all = append(all, s.newOrders(i, b)...)
		}
	}
	return all
}

// newOrders returns the purges in one message that have not been applied yet, oldest first.
func (s *Broadcaster) newOrders(topic int, b []byte) []Order {
	epoch, entries, ok := decodePurges(b)
	if !ok || epoch == s.epoch || len(entries) == 0 {
		return nil
	}
	id := gossipTopicID{epoch, topic}
	last, _ := s.cursors.Get(id)
	var fresh []Order
	for _, t := range slices.Backward(entries) {
		if t.Number > last {
			fresh = append(fresh, t.Order)
		}
	}
	s.cursors.Add(id, max(last, entries[0].Number))
	return fresh
}

func purgeTopic(i int) string { return fmt.Sprintf("cache.purge.%d", i) }
