package livetest

import (
	"iter"
	"slices"
	"sync"
	"time"

	"weir/proxy"
)

// FakeGossipCluster is a fake cluster whose edges receive each other's messages at once. The zero value is ready.
type FakeGossipCluster struct {
	NoExpiry bool // ignore the TTL of messages

	mu       sync.Mutex
	messages map[gossipKey]gossipMessage
}

type gossipKey struct{ topic, sender string }

type gossipMessage struct {
	body    []byte
	expires time.Time
}

// Peer returns the view of the cluster for the edge called name. In that view, every key belongs to the edge called
// owner.
func (g *FakeGossipCluster) Peer(name, owner string) proxy.Peers { return gossipPeer{g, name, owner} }

type gossipPeer struct {
	*FakeGossipCluster
	name, owner string
}

func (p gossipPeer) Owner(string) (string, bool) { return p.owner, p.owner == p.name }

func (p gossipPeer) Tell(topic string, b []byte, ttl time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.messages == nil {
		p.messages = map[gossipKey]gossipMessage{}
	}
	p.messages[gossipKey{topic, p.name}] = gossipMessage{slices.Clone(b), time.Now().Add(ttl)}
}

func (p gossipPeer) Told(topic string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		for k, m := range p.messages {
			if k.topic == topic && k.sender != p.name && (p.NoExpiry || time.Now().Before(m.expires)) &&
				!yield(k.sender, m.body) {
				return
			}
		}
	}
}

func (p gossipPeer) Retain(topic string, b []byte) { p.Tell("="+topic, b, 24*time.Hour) }

func (p gossipPeer) Retained(topic string) iter.Seq2[string, []byte] { return p.Told("=" + topic) }
