// Package election chooses the one edge of a cluster that sends a multicast group or a push.
package election

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

const (
	gossipInterval = 500 * time.Millisecond // between two rounds of gossip about turns
	claimTTL       = 2 * time.Second        // how long an edge's word holds: another one takes over then
	maxTopics      = 8
	claimSize      = 17 // bytes of a turn in gossip
	claimsPerTopic = 56 // turns in a topic
)

// turns settle which edge of a cluster sends what several could: a group, or a push. All that could tell each other so. Who
// sends goes on; if nobody does, it is the owner of the path, or else one that all agree on.
type Elector struct {
	peers proxy.Peers
	id    uint64 // of this edge, as others hear it

	mu         sync.Mutex
	claims     map[*Claim]struct{}
	topicsUsed int // topics that were told last
}

// A turn is one such thing, on this edge. The lock of turns guards what changes.
type Claim struct {
	Key           uint64
	Path          string
	Group, Source netip.Addr // group is not valid for a push

	sends       bool          // this edge does
	sender      uint64        // which one does
	hasConflict bool          // the group is another stream's as well, which keeps it
	changed     chan struct{} // closed when that changes
}

// A candidate is who could send, as it is told.
type Candidate struct {
	id, Key         uint64
	Group, Source   netip.Addr
	Sends, ownsPath bool
}

func NewElector(peers proxy.Peers) *Elector {
	return &Elector{peers: peers, id: rand.Uint64() | 1, claims: map[*Claim]struct{}{}}
}

func ClaimKey(what string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(what)) //nolint:errcheck // never fails
	return h.Sum64()
}

// enter takes part in a turn. The first one to want a group sends it at once. A push has time: edges that start together
// hear each other before one of them begins.
func (t *Elector) Enter(x *Claim) {
	x.changed = make(chan struct{})
	t.mu.Lock()
	t.claims[x] = struct{}{}
	if x.Group.IsValid() {
		t.elect(x, t.Candidates())
	}
	t.mu.Unlock()
	t.announce()
}

// leave is the opposite of enter; nil has entered nothing.
func (t *Elector) Leave(x *Claim) {
	if x == nil {
		return
	}
	t.mu.Lock()
	delete(t.claims, x)
	x.sends = false
	t.mu.Unlock()
	t.announce()
}

// look returns whose turn it is, and what tells when that changes.
func (t *Elector) State(x *Claim) (sends bool, news <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return x.sends, x.changed
}

// moves reports whether a stream needs another group.
func (t *Elector) MustMove(x *Claim) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return x.hasConflict
}

// await returns when it is this edge's turn, with a context that lasts as long as that does. Whoever calls it calls done.
func (t *Elector) Await(ctx context.Context, x *Claim) (turn context.Context, done func()) {
	ctx, cancel := context.WithCancel(ctx)
	over := make(chan struct{})
	t.waitUntil(ctx, x, true)
	go func() {
		defer close(over)
		t.waitUntil(ctx, x, false)
		cancel()
	}()
	return ctx, func() { cancel(); <-over }
}

// waitUntil returns when this edge has become, or has ceased to be, the sender of x, or when ctx is done.
func (t *Elector) waitUntil(ctx context.Context, x *Claim, isSender bool) {
	for sends, changed := t.State(x); sends != isSender; sends, changed = t.State(x) {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// run settles turns until ctx is done.
func (t *Elector) Run(ctx context.Context) {
	for proxy.Sleep(ctx, gossipInterval) {
		t.mu.Lock()
		all := t.Candidates()
		for x := range t.claims {
			t.elect(x, all)
		}
		t.mu.Unlock()
		t.announce()
	}
}

// settle finds out who sends; mu is held. An edge that has another group for the stream sends that one besides. Edges that
// choose at the same time may give one group to two streams: one of those moves.
func (t *Elector) elect(x *Claim, all []Candidate) {
	best, taken := t.candidateFor(x), x.hasConflict
	for _, c := range all {
		switch {
		case x.Group.IsValid() && c.Group != x.Group:
		case c.Key == x.Key && c.outranks(best):
			best = c
		case c.Key < x.Key && x.Group.IsValid():
			taken = true
		}
	}
	if best.id == x.sender && taken == x.hasConflict {
		return
	}
	x.sends, x.sender, x.hasConflict = best.id == t.id && !taken, best.id, taken
	close(x.changed)
	x.changed = make(chan struct{})
}

// as is this edge as a candidate.
func (t *Elector) candidateFor(x *Claim) Candidate {
	_, owns := t.peers.Owner(live.OwnerKey(x.Path))
	return Candidate{t.id, x.Key, x.Group, x.Source, x.sends, owns}
}

// before reports whether c is to send rather than o.
func (c Candidate) outranks(o Candidate) bool {
	switch {
	case c.Sends != o.Sends:
		return c.Sends
	case c.ownsPath != o.ownsPath:
		return c.ownsPath
	}
	return c.id^c.Key < o.id^o.Key
}

func topicName(i int) string { return fmt.Sprintf("splitter-turns-%d", i) }

// heard is what other edges have told.
func (t *Elector) Candidates() (all []Candidate) {
	for i := range maxTopics {
		for _, b := range t.peers.Told(topicName(i)) {
			if len(b) < 8 {
				continue
			}
			id := binary.BigEndian.Uint64(b)
			for b = b[8:]; len(b) >= claimSize; b = b[claimSize:] {
				all = append(all, Candidate{id, binary.BigEndian.Uint64(b), netip.AddrFrom4([4]byte(b[8:])), netip.AddrFrom4([4]byte(b[12:])), b[16]&1 != 0, b[16]&2 != 0})
			}
		}
	}
	return all
}

// tell tells the others what this edge could send. What does not fit it sends without asking: the same each time, and on each
// edge, or they would take turns.
func (t *Elector) announce() {
	t.mu.Lock()
	var topics [maxTopics][]byte
	all := slices.SortedFunc(maps.Keys(t.claims), func(x, y *Claim) int { return cmp.Compare(x.Key, y.Key) })
	all = all[:min(len(all), maxTopics*claimsPerTopic)]
	for i, x := range all {
		b := &topics[i/claimsPerTopic]
		if *b == nil {
			*b = binary.BigEndian.AppendUint64(nil, t.id)
		}
		*b = t.candidateFor(x).append(*b)
	}
	n := (len(all) + claimsPerTopic - 1) / claimsPerTopic
	n, t.topicsUsed = max(n, t.topicsUsed), n
	t.mu.Unlock()
	for i := range n {
		t.peers.Tell(topicName(i), topics[i], claimTTL)
	}
}

func (c Candidate) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, c.Key)
	for _, a := range []netip.Addr{c.Group, c.Source} {
		four := [4]byte{}
		if a.Is4() {
			four = a.As4()
		}
		b = append(b, four[:]...)
	}
	flags := byte(0)
	if c.Sends {
		flags |= 1
	}
	if c.ownsPath {
		flags |= 2
	}
	return append(b, flags)
}

// AwaitPeers waits until the claims of the other edges are known. Without a cluster it returns at once.
func (t *Elector) AwaitPeers(ctx context.Context) {
	if t.peers != proxy.Alone {
		proxy.Sleep(ctx, claimTTL)
	}
}
