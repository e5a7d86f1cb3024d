package election

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/live/livetest"
)

// One edge sends what several could. It goes on when the owner comes, and when it dies another one takes over.
func TestOneSenderAndFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &livetest.Gossip{}
		type edge struct {
			*Elector
			x   *Claim
			die func()
		}
		edges := map[string]*edge{}
		join := func(name string) {
			ctx, die := context.WithCancel(t.Context())
			e := &edge{NewElector(v.Peer(name, "b")), &Claim{Key: ClaimKey("/cam"), Path: "/cam", Group: netip.AddrFrom4([4]byte{239, 1, 1, 1})}, die}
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
			t.Errorf("%q sends alone", got)
		}
		join("b")
		join("c")
		if got := senders(); got != "a" {
			t.Errorf("%q sends when the owner has come", got)
		}
		edges["a"].die()
		delete(edges, "a")
		if got := senders(); got != "b" {
			t.Errorf("%q takes over, not the owner", got)
		}
		edges["b"].Leave(edges["b"].x)
		if got := senders(); got != "c" {
			t.Errorf("%q takes over from who has left", got)
		}
		for _, e := range edges {
			e.die()
		}
		synctest.Wait()
	})
}

// What is told of turns is understood, for as many as there is room for.
func TestClaimsAreGossiped(t *testing.T) {
	v := &livetest.Gossip{}
	a, b := NewElector(v.Peer("a", "a")), NewElector(v.Peer("b", "a"))
	const n = 2*claimsPerTopic + 1
	for i := range n {
		a.claims[&Claim{Key: uint64(i), sends: i%2 == 0, changed: make(chan struct{})}] = struct{}{}
	}
	a.announce()
	all := b.Candidates()
	slices.SortFunc(all, func(x, y Candidate) int { return int(x.Key) - int(y.Key) })
	if len(all) != n || all[n-1].Key != n-1 || !all[0].Sends || all[1].Sends || !all[0].ownsPath || all[0].id != a.id {
		t.Errorf("%d are heard: %+v", len(all), all[:min(3, len(all))])
	}
	for i := n; i < 2*maxTopics*claimsPerTopic; i++ {
		a.claims[&Claim{Key: uint64(i), changed: make(chan struct{})}] = struct{}{}
	}
	for range 3 {
		a.announce()
		if all := b.Candidates(); len(all) != maxTopics*claimsPerTopic || slices.ContainsFunc(all, func(c Candidate) bool { return c.Key >= maxTopics*claimsPerTopic }) {
			t.Errorf("of too many, %d are heard, and not the first ones", len(all))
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

// Two streams never share a group for long, and a stream that has two groups is sent to both.
func TestGroupConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &livetest.Gossip{}
		ctx, end := context.WithCancel(t.Context())
		f := func(key uint64, group byte) (*Elector, *Claim) {
			e := NewElector(v.Peer(fmt.Sprint(key, group), ""))
			x := &Claim{Key: key, Group: netip.AddrFrom4([4]byte{239, 1, 1, group})}
			e.claims[x], x.changed = struct{}{}, make(chan struct{}) // all choose before they hear each other
			go e.Run(ctx)
			return e, x
		}
		a, inA := f(1, 1)
		b, inB := f(2, 1)
		c, inC := f(2, 2)
		time.Sleep(5 * time.Second)
		sends := func(e *Elector, x *Claim) bool { sends, _ := e.State(x); return sends }
		if !sends(a, inA) || a.MustMove(inA) || sends(b, inB) || !b.MustMove(inB) {
			t.Errorf("one group: the first stream is sent: %v, moves: %v; the second one: %v, %v", sends(a, inA), a.MustMove(inA), sends(b, inB), b.MustMove(inB))
		}
		if !sends(c, inC) || c.MustMove(inC) {
			t.Errorf("the other group of the second stream is sent: %v, moves: %v", sends(c, inC), c.MustMove(inC))
		}
		end()
		synctest.Wait()
	})
}
