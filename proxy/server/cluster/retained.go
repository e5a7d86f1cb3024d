package cluster

import (
	"iter"
	"strings"
	"time"

	"weir/proxy"
)

// A retained record lasts until it is replaced or its writer leaves, and so costs no gossip while it does not change.
// Each node extends the lifetime of its own copy for as long as the writer is a live member. A node that has missed the
// record gets it with the next full state exchange. The state "alive" is retained too.
const (
	retainedPrefix = "=" // of the topic
	retainedTTL    = stateTTL
)

var _ proxy.Peers = (*Cluster)(nil)

func (r *gossipRecord) isRetained() bool {
	if r.kind == kindState {
		return len(r.body) > 8 && nodeLifecycleState(r.body[8]) == stateAlive
	}
	return strings.HasPrefix(r.topic, retainedPrefix)
}

// Retain implements [proxy.Peers].
func (c *Cluster) Retain(topic string, b []byte) { c.Tell(retainedPrefix+topic, b, retainedTTL) }

// Retained implements [proxy.Peers]. The caller must not modify the messages.
func (c *Cluster) Retained(topic string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		nodes := c.currentView().nodes
		for i := range nodes {
			if b := c.retainedBy(&nodes[i], topic); b != nil && !yield(nodes[i].Name, b) {
				return
			}
		}
	}
}

// retainedBy returns the message that the running process of another node retains on topic, or nil.
func (c *Cluster) retainedBy(n *Node, topic string) []byte {
	if n.Self || n.State == Left {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.table.get(n.ID, retainedPrefix+topic, time.Now()); e != nil && e.epoch >= n.Epoch {
		return e.body
	}
	return nil
}

// extendRetained renews the lifetime of the retained records of this node and the live members. c.mu must be held.
func (c *Cluster) extendRetained(now time.Time) {
	extend := func(writer *Identity) {
		for _, e := range c.table.nodes[writer.ID] {
			if e.isRetained() && !e.isTombstone && e.epoch >= writer.Epoch {
				e.expires = now.Add(retainedTTL)
			}
		}
	}
	extend(&c.self.Identity)
	for _, m := range c.members.all {
		if !m.left {
			extend(&m.Identity)
		}
	}
}
