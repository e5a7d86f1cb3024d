package splitter

import (
	"context"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A village is some edges that hear each other at once. What the dead have said is forgotten after a while.
type Gossip struct {
	mu   sync.Mutex
	said map[string]map[string]gossipMessage // by topic and edge
}

type gossipMessage struct {
	b     []byte
	until time.Time
}

type GossipPeer struct {
	v     *Gossip
	name  string
	owner string
}

func (p GossipPeer) Owner(string) (string, bool) { return p.owner, p.owner == p.name }

func (p GossipPeer) Tell(topic string, b []byte, ttl time.Duration) {
	p.v.mu.Lock()
	defer p.v.mu.Unlock()
	if p.v.said[topic] == nil {
		p.v.said[topic] = map[string]gossipMessage{}
	}
	p.v.said[topic][p.name] = gossipMessage{slices.Clone(b), time.Now().Add(ttl)}
}

func (p GossipPeer) Told(topic string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		p.v.mu.Lock()
		defer p.v.mu.Unlock()
		for name, w := range p.v.said[topic] {
			if name != p.name && time.Now().Before(w.until) && !yield(name, w.b) {
				return
			}
		}
	}
}

// One edge sends what several could. It goes on when the owner comes, and when it dies another one takes over.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &Gossip{said: map[string]map[string]gossipMessage{}}
		type edge struct {
			*Elector
			x   *Claim
			die func()
		}
		edges := map[string]*edge{}
		join := func(name string) {
			ctx, die := context.WithCancel(t.Context())
			e := &edge{NewElector(GossipPeer{v, name, "b"}), &Claim{Key: ClaimKey("/cam"), Path: "/cam", Group: netip.AddrFrom4([4]byte{239, 1, 1, 1})}, die}
			edges[name] = e
			e.Enter(e.x)
			go e.Run(ctx)
		}
		senders := func() (all string) {
			time.Sleep(5 * time.Second)
			for name, e := range edges {
				if sends, _, _ := e.State(e.x); sends {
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
func TestTurnsAreTold(t *testing.T) {
	v := &Gossip{said: map[string]map[string]gossipMessage{}}
	a, b := NewElector(GossipPeer{v, "a", "a"}), NewElector(GossipPeer{v, "b", "a"})
	const n = 2*topicTurns + 1
	for i := range n {
		a.mine[&Claim{Key: uint64(i), sends: i%2 == 0, news: make(chan struct{})}] = struct{}{}
	}
	a.tell()
	all := b.Candidates()
	slices.SortFunc(all, func(x, y Candidate) int { return int(x.Key) - int(y.Key) })
	if len(all) != n || all[n-1].Key != n-1 || !all[0].Sends || all[1].Sends || !all[0].owns || all[0].id != a.id {
		t.Errorf("%d are heard: %+v", len(all), all[:min(3, len(all))])
	}
	for i := n; i < 2*turnTopics*topicTurns; i++ {
		a.mine[&Claim{Key: uint64(i), news: make(chan struct{})}] = struct{}{}
	}
	for range 3 {
		a.tell()
		if all := b.Candidates(); len(all) != turnTopics*topicTurns || slices.ContainsFunc(all, func(c Candidate) bool { return c.Key >= turnTopics*topicTurns }) {
			t.Errorf("of too many, %d are heard, and not the first ones", len(all))
		}
	}
	for _, topic := range v.said {
		if n := len(topic["a"].b); n > 1000 {
			t.Errorf("%d bytes are told at once", n)
		}
	}
}

// Two streams never share a group for long, and a stream that has two groups is sent to both.
func TestTurnsOfGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &Gossip{said: map[string]map[string]gossipMessage{}}
		ctx, end := context.WithCancel(t.Context())
		f := func(key uint64, group byte) (*Elector, *Claim) {
			e := NewElector(GossipPeer{v, fmt.Sprint(key, group), ""})
			x := &Claim{Key: key, Group: netip.AddrFrom4([4]byte{239, 1, 1, group})}
			e.mine[x], x.news = struct{}{}, make(chan struct{}) // all choose before they hear each other
			go e.Run(ctx)
			return e, x
		}
		a, inA := f(1, 1)
		b, inB := f(2, 1)
		c, inC := f(2, 2)
		time.Sleep(5 * time.Second)
		sends := func(e *Elector, x *Claim) bool { sends, _, _ := e.State(x); return sends }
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

// A stream gets the group that it has on other edges, but none that another stream or a push has.
func TestGroupsOfStreams(t *testing.T) {
	s := newTestSplitter(t, Options{Multicast: "239.20.7.0/30", MulticastTTL: 1, Push: "/tv=udp://239.20.7.1:5004"})
	group := func(last byte) netip.Addr { return netip.AddrFrom4([4]byte{239, 20, 7, last}) }
	cam := name{path: "/cam"}
	told := []Candidate{{Key: 1, Group: group(0)}, {Key: ClaimKey(cam.whole()), Group: group(0)}, {Key: ClaimKey(cam.whole()), Group: group(1)}, {Key: ClaimKey(cam.whole()), Group: group(2)}}
	if a, ok := s.casting.take(cam, told); !ok || a != group(2) {
		t.Errorf("%v, %v", a, ok)
	}
	if a, ok := s.casting.take(name{path: "/door"}, told); !ok || a != group(3) {
		t.Errorf("%v, %v", a, ok)
	}
	if a, ok := s.casting.take(name{path: "/yard"}, told); ok {
		t.Errorf("%v is given twice", a)
	}
}
