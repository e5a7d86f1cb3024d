package cluster

import (
	"encoding/binary"
	"slices"
	"time"
)

// A nodeLifecycleState is the lifecycle state that a node announces. memberlist alone cannot distinguish a graceful
// leave from a failure.
type nodeLifecycleState byte

const (
	stateAlive nodeLifecycleState = 1 + iota
	stateDraining
	stateLeaving
)

const (
	// A node repeats its state every stateInterval, valid for stateTTL, while it drains, so that a lost packet does not
	// make it look alive. It also does for members that do not retain the record.
	stateInterval = 20 * time.Second
	stateTTL      = 90 * time.Second
)

// state converts s to a membership state. Unknown values of later versions count as Draining.
func (s nodeLifecycleState) state() State {
	if s <= stateAlive {
		return Alive
	}
	return Draining
}

// publishState announces this node's state: its epoch, the state byte, and a four-byte fingerprint of each key. c.mu
// must be held.
func (c *Cluster) publishState(now time.Time) {
	b := append(binary.BigEndian.AppendUint64(nil, c.self.Epoch), byte(c.broadcaster.state))
	for _, k := range c.keyring.keys {
		id := keyID(k)
		b = append(b, id[:]...)
	}
	c.broadcaster.statePublished = now
	c.publish(gossipRecord{kind: kindState, urgent: true, body: b, ttl: stateTTL}, now)
}

// isStateDue reports whether this node's state must be published. c.mu must be held.
func (c *Cluster) isStateDue(now time.Time) bool {
	b := &c.broadcaster
	return b.statePublished.IsZero() || (b.state != stateAlive && now.Sub(b.statePublished) >= stateInterval)
}

// stateOf returns the lifecycle state that m's process last announced, or stateAlive if it has announced none. c.mu
// must be held.
func (c *Cluster) stateOf(m *member, now time.Time) nodeLifecycleState {
	e := c.table.get(m.ID, "", now)
	if e == nil || len(e.body) < 9 || binary.BigEndian.Uint64(e.body) != m.Epoch {
		return stateAlive
	}
	return nodeLifecycleState(e.body[8])
}

// keyIDsOf returns the key fingerprints that a node has announced. c.mu must be held.
func (c *Cluster) keyIDsOf(id ID, now time.Time) (ids [][]byte) {
	e := c.table.get(id, "", now)
	if e == nil || len(e.body) < 9 {
		return nil
	}
	return slices.Collect(slices.Chunk(e.body[9:], 4))
}

// isSameState reports whether two state records have the same epoch and state.
func isSameState(a, b *storedGossipRecord) bool {
	return a != nil && !a.isTombstone && len(a.body) >= 9 && len(b.body) >= 9 &&
		string(a.body[:9]) == string(b.body[:9])
}
