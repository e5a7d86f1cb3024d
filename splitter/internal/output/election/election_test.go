package election

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live/livetest"
)

// Exactly one edge sends. It keeps sending when the path's owner joins, and another takes over when it dies or leaves.
func TestOneSenderAndFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &livetest.FakeGossipCluster{}
		type edge struct {
			*SenderElector
			x   *LocalCandidateState
			die func()
		}
		edges := map[string]*edge{}
		join := func(name string) {
			ctx, die := context.WithCancel(t.Context())
			e := &edge{
				NewSenderElector(v.Peer(name, "b")), &LocalCandidateState{
					Key: ClaimKey("/cam"), Path: "/cam", Group: netip.AddrFrom4([4]byte{239, 1, 1, 1}),
				}, die,
			}
			edges[name] = e
			e.Enter(e.x)
			go e.Run(ctx)
		}
		senders := func() (all string) {
			time.Sleep(5 * time.Second)
			for name, e := range edges {
				if sends, _ := e.State(e.x); sends {
					all += name
				}
			}
			return all
		}
		join("a")
		if got := senders(); got != "a" {
			t.Errorf("one edge: senders %q, want a", got)
		}
		join("b")
		join("c")
		if got := senders(); got != "a" {
			t.Errorf("after the owner joined: senders %q, want a", got)
		}
		edges["a"].die()
		delete(edges, "a")
		if got := senders(); got != "b" {
			t.Errorf("after the sender died: senders %q, want the owner b", got)
		}
		edges["b"].Leave(edges["b"].x)
		if got := senders(); got != "c" {
			t.Errorf("after the owner left: senders %q, want c", got)
		}
		for _, e := range edges {
			e.die()
		}
		synctest.Wait()
	})
}

// slowPeers delays all that an edge gossips.
type slowPeers struct{ proxy.Peers }

func (p slowPeers) Tell(topic string, b []byte, ttl time.Duration) {
	time.AfterFunc(900*time.Millisecond, func() { p.Peers.Tell(topic, b, ttl) })
}

// Only one edge ever connects a push, however long after the first one the path's owner starts.
func TestPushStartsOnceWithSlowGossip(t *testing.T) {
	for lead := time.Duration(0); lead < 4*time.Second; lead += 130 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			v := &livetest.FakeGossipCluster{}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var wg sync.WaitGroup
			var senders atomic.Int32
			for _, name := range []string{"first", "owner"} {
				e, x := NewSenderElector(slowPeers{v.Peer(name, "owner")}), &LocalCandidateState{Path: "/cam"}
				e.Enter(x)
				wg.Go(func() { e.Run(ctx) })
				wg.Go(func() {
					_, done := e.Await(ctx, x)
					defer done()
					if ctx.Err() == nil {
						senders.Add(1)
					}
				})
				time.Sleep(lead)
			}
			wg.Wait()
			if n := senders.Load(); n != 1 {
				t.Errorf("with starts %v apart, %d edges have sent", lead, n)
			}
		})
	}
}

// Claims reach other edges by gossip, up to a limit, in messages of bounded size.
func TestClaimsAreGossiped(t *testing.T) {
	v := &livetest.FakeGossipCluster{}
	a, b := NewSenderElector(v.Peer("a", "a")), NewSenderElector(v.Peer("b", "a"))
	const n = 2*claimsPerTopic + 1
	for i := range n {
		a.claims[&LocalCandidateState{Key: uint64(i), sends: i%2 == 0, changed: make(chan struct{})}] = struct{}{}
	}
	a.announce()
	all := b.Candidates()
	slices.SortFunc(all, func(x, y CandidateAnnouncement) int { return int(x.Key) - int(y.Key) })
	if len(all) != n || all[n-1].Key != n-1 || !all[0].Sends || all[1].Sends || !all[0].ownsPath || all[0].id != a.id {
		t.Errorf("%d candidates: %+v", len(all), all[:min(3, len(all))])
	}
	for i := n; i < 2*maxTopics*claimsPerTopic; i++ {
		a.claims[&LocalCandidateState{Key: uint64(i), changed: make(chan struct{})}] = struct{}{}
	}
	for range 3 {
		a.announce()
		if all := b.Candidates(); len(all) != maxTopics*claimsPerTopic ||
			slices.ContainsFunc(all, func(c CandidateAnnouncement) bool { return c.Key >= maxTopics*claimsPerTopic }) {
			t.Errorf("over the limit: %d candidates, want as many as fit, with the lowest keys", len(all))
		}
	}
	for i := range maxTopics {
		for _, message := range b.peers.Told(topicName(i)) {
			if len(message) > 1000 {
				t.Errorf("a message has %d bytes", len(message))
			}
		}
	}
}

// If two streams claim one multicast group, one of them must move. A stream with two groups is sent to both.
func TestGroupConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &livetest.FakeGossipCluster{}
		ctx, end := context.WithCancel(t.Context())
		f := func(key uint64, group byte) (*SenderElector, *LocalCandidateState) {
			e := NewSenderElector(v.Peer(fmt.Sprint(key, group), ""))
			x := &LocalCandidateState{Key: key, Group: netip.AddrFrom4([4]byte{239, 1, 1, group})}
			e.claims[x], x.changed = struct{}{}, make(chan struct{}) // each claim is made before any gossip arrives
			go e.Run(ctx)
			return e, x
		}
		a, inA := f(1, 1)
		b, inB := f(2, 1)
		c, inC := f(2, 2)
		time.Sleep(5 * time.Second)
		sends := func(e *SenderElector, x *LocalCandidateState) bool { sends, _ := e.State(x); return sends }
		if !sends(a, inA) || a.MustMove(inA) || sends(b, inB) || !b.MustMove(inB) {
			t.Errorf("conflict: the first stream sends: %v, moves: %v; the second: %v, %v", sends(a, inA),
				a.MustMove(inA), sends(b, inB), b.MustMove(inB))
		}
		if !sends(c, inC) || c.MustMove(inC) {
			t.Errorf("the second stream's other group sends: %v, moves: %v", sends(c, inC), c.MustMove(inC))
		}
		end()
		synctest.Wait()
	})
}
