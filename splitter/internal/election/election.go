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
	gossipInterval = 500 * time.Millisecond // between announcements of this edge's claims
	claimTTL       = 2 * time.Second        // how long an announcement is valid; after that another edge takes over
	maxTopics      = 8
	claimSize      = 17 // bytes per claim in a gossip message
	claimsPerTopic = 56 // claims per gossip message
)

// An Elector chooses the one edge in a cluster that sends a multicast group or a push. Each edge that could send it
// announces a claim by gossip. The current sender wins, then the edge that owns the stream's path, then the edge whose
// node ID, XORed with the claim's key, is lowest.
type Elector struct {
	peers proxy.Peers
	id    uint64 // random; identifies this edge in announcements

	mu         sync.Mutex
	claims     map[*Candidacy]struct{}
	topicsUsed int // number of topics in the last announcement
}

// A Candidacy is this edge's local state in the election of the sender of one multicast group or push. Its exported
// fields are constant after Enter, and Elector.mu guards the others.
type Candidacy struct {
	Key           uint64
	Path          string
	Group, Source netip.Addr // Group is invalid for a push

	sends       bool          // this edge is the sender
	sender      uint64        // node ID of the sender
	hasConflict bool          // another stream uses the same group, and keeps it
	changed     chan struct{} // closed and replaced when one of these changes
}

// A Candidate is the record that an edge gossips to offer itself as the sender of a multicast group or a push.
type Candidate struct {
	id, Key         uint64
	Group, Source   netip.Addr
	Sends, ownsPath bool
}

func NewElector(peers proxy.Peers) *Elector {
	return &Elector{peers: peers, id: rand.Uint64() | 1, claims: map[*Candidacy]struct{}{}}
}

func ClaimKey(what string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(what)) //nolint:errcheck // never fails
	return h.Sum64()
}

// Enter makes this edge a candidate for sending x. For a multicast group, it elects the sender at once, since a viewer
// is waiting. For a push, Run elects the sender in its next round, so that edges that start together learn of each
// other first.
func (t *Elector) Enter(x *Candidacy) {
	x.changed = make(chan struct{})
	t.mu.Lock()
	t.claims[x] = struct{}{}
	if x.Group.IsValid() {
		t.elect(x, t.Candidates())
	}
	t.mu.Unlock()
	t.announce()
}

// Leave withdraws this edge from the election for x, which may be nil.
func (t *Elector) Leave(x *Candidacy) {
	if x == nil {
		return
	}
	t.mu.Lock()
	delete(t.claims, x)
	x.sends = false
	t.mu.Unlock()
	t.announce()
}

// State reports whether this edge is the elected sender of x. It also returns a channel that is closed when the result
// of that election changes.
func (t *Elector) State(x *Candidacy) (sends bool, news <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return x.sends, x.changed
}

// MustMove reports whether another stream has won the multicast address of x, so that the stream of x needs a new one.
func (t *Elector) MustMove(x *Candidacy) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return x.hasConflict
}

// Await blocks until this edge is the sender or ctx is done. It returns a context that is canceled when the edge ceases
// to be the sender. The caller must call done.
func (t *Elector) Await(ctx context.Context, x *Candidacy) (turn context.Context, done func()) {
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
func (t *Elector) waitUntil(ctx context.Context, x *Candidacy, isSender bool) {
	for sends, changed := t.State(x); sends != isSender; sends, changed = t.State(x) {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Run elects senders and announces claims until ctx is done.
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

// elect chooses the sender of x among this edge and the candidates in all. Edges that use different multicast addresses
// for the same stream do not compete, and each sends to its own. Two edges may also allocate one address to different
// streams at the same time; the stream with the higher key must then move to another. t.mu must be held.
func (t *Elector) elect(x *Candidacy, all []Candidate) {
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

// candidateFor builds the gossip record with which this edge offers to send the multicast group or push of x.
func (t *Elector) candidateFor(x *Candidacy) Candidate {
	_, owns := t.peers.Owner(live.OwnerKey(x.Path))
	return Candidate{t.id, x.Key, x.Group, x.Source, x.sends, owns}
}

// outranks reports whether the edge c should be elected as the sender in preference to the edge o.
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

// Candidates returns the offers to send a multicast group or a push that other edges have gossiped.
func (t *Elector) Candidates() (all []Candidate) {
	for i := range maxTopics {
		for _, b := range t.peers.Told(topicName(i)) {
			if len(b) < 8 {
				continue
			}
			id := binary.BigEndian.Uint64(b)
			for b = b[8:]; len(b) >= claimSize; b = b[claimSize:] {
				all = append(all, Candidate{
					id, binary.BigEndian.Uint64(b), netip.AddrFrom4([4]byte(b[8:])), netip.AddrFrom4([4]byte(b[12:])),
					b[16]&1 != 0, b[16]&2 != 0,
				})
			}
		}
	}
	return all
}

// announce gossips this edge's claims to the other edges. It omits claims that do not fit in the messages, so every
// edge with such a claim sends that stream. The claims are sorted by key, so that every round and every edge omits the
// same ones; otherwise the sender would flap.
func (t *Elector) announce() {
	t.mu.Lock()
	var topics [maxTopics][]byte
	all := slices.SortedFunc(maps.Keys(t.claims), func(x, y *Candidacy) int { return cmp.Compare(x.Key, y.Key) })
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

// AwaitPeers waits long enough for the other edges to gossip which multicast groups and pushes they offer to send.
// Without a cluster it returns at once.
func (t *Elector) AwaitPeers(ctx context.Context) {
	if t.peers != proxy.Alone {
		proxy.Sleep(ctx, claimTTL)
	}
}
