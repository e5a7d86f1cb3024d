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

// A SenderElector chooses the one edge in a cluster that sends a multicast group or a push. Each edge that could send
// it announces a claim by gossip. The current sender wins, then the edge that owns the stream's path, then the edge
// whose node ID, XORed with the claim's key, is lowest.
type SenderElector struct {
	peers proxy.Peers
	id    uint64 // random; identifies this edge in announcements

	mu         sync.Mutex
	claims     map[*LocalCandidateState]struct{}
	topicsUsed int // number of topics in the last announcement
}

// A LocalCandidateState is this edge's local state in the election of the sender of one multicast group or push. Its
// exported fields are constant after Enter, and SenderElector.mu guards the others.
type LocalCandidateState struct {
	Key           uint64
	Path          string
	Group, Source netip.Addr // Group is invalid for a push

	enteredAt   time.Time
	sends       bool          // this edge is the sender
	sender      uint64        // node ID of the sender
	hasConflict bool          // another stream uses the same group, and keeps it
	changed     chan struct{} // closed and replaced when one of these changes
}

// A CandidateAnnouncement is the record that an edge gossips to offer itself as the sender of a multicast group or a
// push.
type CandidateAnnouncement struct {
	id, Key         uint64
	Group, Source   netip.Addr
	Sends, ownsPath bool
}

// NewSenderElector returns an elector that exchanges claims with the other edges through peers.
func NewSenderElector(peers proxy.Peers) *SenderElector {
	return &SenderElector{peers: peers, id: rand.Uint64() | 1, claims: map[*LocalCandidateState]struct{}{}}
}

// ClaimKey returns the key under which the edges claim what is to be sent. It is the same on all of them.
func ClaimKey(what string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(what)) //nolint:errcheck // never fails
	return h.Sum64()
}

// Enter makes this edge a candidate for sending x. For a multicast group, it elects the sender at once, since a viewer
// is waiting. For a push, Run elects the sender after claimTTL, so that edges that start together learn of each
// other first. Each of them would otherwise connect to the server.
func (e *SenderElector) Enter(x *LocalCandidateState) {
	x.changed, x.enteredAt = make(chan struct{}), time.Now()
	e.mu.Lock()
	e.claims[x] = struct{}{}
	if x.Group.IsValid() {
		e.elect(x, e.Candidates())
	}
	e.mu.Unlock()
	e.announce()
}

// Leave withdraws this edge from the election for x, which may be nil.
func (e *SenderElector) Leave(x *LocalCandidateState) {
	if x == nil {
		return
	}
	e.mu.Lock()
	delete(e.claims, x)
	x.sends = false
	e.mu.Unlock()
	e.announce()
}

// State reports whether this edge is the elected sender of x. It also returns a channel that is closed when the result
// of that election changes.
func (e *SenderElector) State(x *LocalCandidateState) (sends bool, news <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return x.sends, x.changed
}

// MustMove reports whether another stream has won the multicast address of x, so that the stream of x needs a new one.
func (e *SenderElector) MustMove(x *LocalCandidateState) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return x.hasConflict
}

// Await blocks until this edge is the sender or ctx is done. It returns a context that is canceled when the edge ceases
// to be the sender. The caller must call done.
func (e *SenderElector) Await(ctx context.Context, x *LocalCandidateState) (turn context.Context, done func()) {
	ctx, cancel := context.WithCancel(ctx)
	over := make(chan struct{})
	e.waitUntil(ctx, x, true)
	go func() {
		defer close(over)
		e.waitUntil(ctx, x, false)
		cancel()
	}()
	return ctx, func() { cancel(); <-over }
}

// waitUntil returns when this edge has become, or has ceased to be, the sender of x, or when ctx is done.
func (e *SenderElector) waitUntil(ctx context.Context, x *LocalCandidateState, isSender bool) {
	for sends, changed := e.State(x); sends != isSender; sends, changed = e.State(x) {
		if !proxy.Wait(ctx, changed) {
			return
		}
	}
}

// Run elects senders and announces claims until ctx is done.
func (e *SenderElector) Run(ctx context.Context) {
	for proxy.Sleep(ctx, gossipInterval) {
		e.mu.Lock()
		all := e.Candidates()
		for x := range e.claims {
			isAnnounced := e.peers == proxy.Alone || time.Since(x.enteredAt) >= claimTTL
			if isAnnounced || x.Group.IsValid() {
				e.elect(x, all)
			}
		}
		e.mu.Unlock()
		e.announce()
	}
}

// elect chooses the sender of x among this edge and the candidates in all. Edges that use different multicast addresses
// for the same stream do not compete, and each sends to its own. Two edges may also allocate one address to different
// streams at the same time; the stream with the higher key must then move to another. e.mu must be held.
func (e *SenderElector) elect(x *LocalCandidateState, all []CandidateAnnouncement) {
	best, taken := e.candidateFor(x), x.hasConflict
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
	x.sends, x.sender, x.hasConflict = best.id == e.id && !taken, best.id, taken
	close(x.changed)
	x.changed = make(chan struct{})
}

// candidateFor builds the gossip record with which this edge offers to send the multicast group or push of x.
func (e *SenderElector) candidateFor(x *LocalCandidateState) CandidateAnnouncement {
	_, owns := e.peers.Owner(live.OwnerKey(x.Path))
	return CandidateAnnouncement{e.id, x.Key, x.Group, x.Source, x.sends, owns}
}

// outranks reports whether the edge c should be elected as the sender in preference to the edge o.
func (c CandidateAnnouncement) outranks(o CandidateAnnouncement) bool {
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
func (e *SenderElector) Candidates() (all []CandidateAnnouncement) {
	for i := range maxTopics {
		for _, b := range e.peers.Told(topicName(i)) {
			if len(b) < 8 {
				continue
			}
			id := binary.BigEndian.Uint64(b)
			for b = b[8:]; len(b) >= claimSize; b = b[claimSize:] {
				all = append(all, CandidateAnnouncement{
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
func (e *SenderElector) announce() {
	e.mu.Lock()
	var topics [maxTopics][]byte
	all := slices.SortedFunc(maps.Keys(e.claims), func(x, y *LocalCandidateState) int {
		return cmp.Compare(x.Key, y.Key)
	})
	all = all[:min(len(all), maxTopics*claimsPerTopic)]
	for i, x := range all {
		b := &topics[i/claimsPerTopic]
		if *b == nil {
			*b = binary.BigEndian.AppendUint64(nil, e.id)
		}
		*b = e.candidateFor(x).append(*b)
	}
	n := (len(all) + claimsPerTopic - 1) / claimsPerTopic
	n, e.topicsUsed = max(n, e.topicsUsed), n
	e.mu.Unlock()
	for i := range n {
		e.peers.Tell(topicName(i), topics[i], claimTTL)
	}
}

func (c CandidateAnnouncement) append(b []byte) []byte {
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
func (e *SenderElector) AwaitPeers(ctx context.Context) {
	if e.peers != proxy.Alone {
		proxy.Sleep(ctx, claimTTL)
	}
}
