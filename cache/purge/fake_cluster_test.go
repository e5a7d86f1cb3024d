package purge

import (
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"weir/proxy"
)

// A fakeCluster implements the gossip of proxy.Peers: it keeps the newest message per topic and node until that
// expires. Offline nodes exchange nothing, and catch up when they return.
type fakeCluster struct {
	now   time.Time
	nodes map[string]*fakeNode
}

type fakeNode struct {
	cluster     *fakeCluster
	name        string
	offline     bool
	messages    map[[2]string]fakeMessage // by topic and node
	store       []Order
	broadcaster *Broadcaster
}

type fakeMessage struct {
	b           []byte
	sent, until time.Time
}

func newFakeCluster(names ...string) *fakeCluster {
	c := &fakeCluster{now: time.Now(), nodes: map[string]*fakeNode{}}
	for _, name := range names {
		c.start(name)
	}
	return c
}

func (c *fakeCluster) start(name string) *fakeNode {
	n := &fakeNode{cluster: c, name: name, messages: map[[2]string]fakeMessage{}}
	n.broadcaster = NewBroadcaster(n, func(p Order) {
		if !p.At.Equal(c.now) {
			panic(fmt.Sprintf("%s purges as of %v at %v", name, p.At, c.now))
		}
		p.At = time.Time{}
		n.store = append(n.store, p)
	})
	c.nodes[name] = n
	c.gossip()
	return n
}

func (n *fakeNode) Owner(string) (string, bool) { return "", true }

func (n *fakeNode) Tell(topic string, b []byte, ttl time.Duration) {
	if len(b) > 1000 {
		panic(fmt.Sprintf("message of %d bytes", len(b)))
	}
	now := n.cluster.now
	n.messages[[2]string{topic, n.name}] = fakeMessage{slices.Clone(b), now, now.Add(ttl)}
	n.cluster.gossip()
}

func (n *fakeNode) Told(topic string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for at, m := range n.messages {
			if at[0] == topic && n.cluster.now.Before(m.until) && !yield(at[1], m.b) {
				return
			}
		}
	}
}

func (n *fakeNode) Retain(topic string, b []byte) { n.Tell("="+topic, b, 24*time.Hour) }

func (n *fakeNode) Retained(topic string) iter.Seq2[string, []byte] { return n.Told("=" + topic) }

// gossip exchanges messages between the online nodes.
func (c *fakeCluster) gossip() {
	for from := range maps.Values(c.nodes) {
		for to := range maps.Values(c.nodes) {
			if from.offline || to.offline {
				continue
			}
			for at, m := range from.messages {
				if !m.sent.Before(to.messages[at].sent) {
					to.messages[at] = m
				}
			}
		}
	}
}

// advance moves the clock forward, and ticks every node once a second.
func (c *fakeCluster) advance(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); {
		c.now = c.now.Add(time.Second)
		for _, name := range slices.Sorted(maps.Keys(c.nodes)) {
			c.nodes[name].broadcaster.Tick(c.now)
		}
	}
}

var _ proxy.Peers = (*fakeNode)(nil)

func (n *fakeNode) check(t *testing.T, want ...Order) {
	t.Helper()
	if !reflect.DeepEqual(n.store, want) {
		t.Errorf("%s received %+v, want %+v", n.name, n.store, want)
	}
}
