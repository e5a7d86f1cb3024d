package cluster

import (
	"bytes"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"time"

	"weir/proxy"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

// settleDelay is how long a gossip topic must go without updates before its last record is sent again with high
// priority. Frequent updates are retransmitted less often, so without this the last one could miss a node.
const settleDelay = 3 * time.Second

// Tell implements [proxy.Peers]. It publishes b under topic. A message within three seconds of the previous one on its
// topic has low priority and fewer retransmissions. A topic has 1 to 32 visible ASCII characters, and a node has at
// most 31 topics. ttl is capped at ten minutes.
func (c *Cluster) Tell(topic string, b []byte, ttl time.Duration) {
	if !isValidTopic(topic) || len(b) > maxBody || ttl < time.Millisecond {
		c.reject(rejectOversize)
		c.log.Error("gossip message not sent: invalid topic, size or TTL",
			zap.String("topic", topic[:min(len(topic), maxTopic)]), zap.Int("bytes", len(b)), zap.Duration("ttl", ttl))
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.publish(gossipRecord{kind: kindMessage, topic: topic, body: bytes.Clone(b), ttl: min(ttl, maxTTL)}, time.Now())
}

// publish stores and broadcasts a record of this node. c.mu must be held.
func (c *Cluster) publish(r gossipRecord, now time.Time) {
	r.id = c.self.ID
	c.broadcaster.stamp(&r)
	old := c.table.get(r.id, r.topic, now)
	r.urgent = r.urgent || old == nil || now.Sub(old.received) >= settleDelay
	e, reason := c.table.accept(r, now)
	if reason != accepted {
		c.reject(reason)
		return
	}
	c.enqueue(e)
}

// republishSettled republishes this node's low-priority records as urgent, once they have not been updated for
// settleDelay. c.mu must be held.
func (c *Cluster) republishSettled(now time.Time) {
	for _, e := range c.table.nodes[c.self.ID] {
		if e.isLive(now) && !e.urgent && now.Sub(e.received) >= settleDelay {
			r := e.gossipRecord
			r.urgent, r.ttl = true, e.expires.Sub(now)
			c.publish(r, now)
		}
	}
}

// Told implements [proxy.Peers]. It yields each other node's latest unexpired message on topic. A node whose name is
// unknown appears under its ID. The caller must not modify the messages.
func (c *Cluster) Told(topic string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		all := c.messagesByNode(topic)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if !yield(name, all[name]) {
				return
			}
		}
	}
}

// messagesByNode returns the messages that Told yields.
func (c *Cluster) messagesByNode(topic string) map[string][]byte {
	names := c.currentView().names
	all := map[string][]byte{}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.table.nodes {
		e := c.table.get(id, topic, now)
		if e == nil || id == c.self.ID || e.kind != kindMessage {
			continue
		}
		name, ok := names[id]
		if !ok {
			name = id.String()
		}
		all[name] = e.body
	}
	return all
}

// receive processes a record from another node. If relay is set, a new record is also rebroadcast.
func (c *Cluster) receive(b []byte, relay bool) {
	defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
	r, reason := decodeRecord(b)
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	var e *storedGossipRecord
	before := c.table.nodes[r.id][""]
	switch {
	case reason != accepted:
	case r.id == c.self.ID:
		reason = c.receiveOwn(r, now)
	default:
		c.updateSameNameState(r)
		e, reason = c.table.accept(r, now)
	}
	if reason != accepted {
		c.reject(reason)
		return
	}
	if r.kind == kindState && !isSameState(before, e) {
		c.views.invalidate()
	}
	if relay {
		c.enqueue(e)
	}
}

// A broadcast is a queued record. Its TTL keeps running while it waits.
type broadcast struct {
	name    string
	wire    []byte
	entry   *storedGossipRecord
	expires time.Time // a copy, because that of a retained entry changes
}

var _ memberlist.NamedBroadcast = (*broadcast)(nil)

// Name implements [memberlist.NamedBroadcast], so that a newer record replaces an older one in the queue.
func (b *broadcast) Name() string { return b.name }

// Invalidates implements memberlist.Broadcast.
func (b *broadcast) Invalidates(other memberlist.Broadcast) bool {
	o, ok := other.(*broadcast)
	return ok && o.name == b.name
}

// Finished implements memberlist.Broadcast.
func (b *broadcast) Finished() {}

// Message implements [memberlist.Broadcast]. It returns a copy of the encoded record, because memberlist reads it after
// releasing the queue's lock. It returns nil if the record has expired or a newer one has replaced it. Such a record
// can still be queued, because memberlist's queues have no way to remove an entry.
func (b *broadcast) Message() []byte {
	left := time.Until(b.expires).Milliseconds()
	if left <= 0 || b.entry.replaced.Load() {
		return nil
	}
	m := bytes.Clone(b.wire)
	binary.BigEndian.PutUint32(m[ttlOffset:], uint32(left))
	return m
}

// enqueue queues a record for broadcast. c.mu must be held, so that an older record cannot replace a newer one.
func (c *Cluster) enqueue(e *storedGossipRecord) {
	if e.size() > maxRecordInPacket { // it would stay in the queue forever
		c.reject(rejectOversize)
		return
	}
	c.broadcaster.queue(e)
}

// A memberlistDelegate connects memberlist to the record table.
type memberlistDelegate struct{ c *Cluster }

var _ interface {
	memberlist.Delegate
	memberlist.PingDelegate
} = memberlistDelegate{}

// NodeMeta implements memberlist.Delegate.
func (d memberlistDelegate) NodeMeta(int) []byte { return d.c.self.meta }

// NotifyMsg implements memberlist.Delegate.
func (d memberlistDelegate) NotifyMsg(b []byte) {
	if u := d.c.upstream; u == nil || !u.directory.receive(b) {
		d.c.receive(b, true)
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (d memberlistDelegate) GetBroadcasts(overhead, limit int) [][]byte {
	defer proxy.Recover(d.c.log, proxy.ScopeCluster, nil)
	return d.c.broadcaster.broadcasts(overhead, limit)
}

// AckPayload implements [memberlist.PingDelegate]. It repeats this node's announcements after a recent change. Gossip
// loses those in a partition that is too short for a rejoin, and edges that disagree about them open duplicate pulls.
func (d memberlistDelegate) AckPayload() []byte {
	now := time.Now()
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	e := d.c.table.get(d.c.self.ID, retainedPrefix+directoryTopic, now)
	if e == nil || now.Sub(e.received) > d.c.tuning.gossipToDeadTTL {
		return nil
	}
	return e.append(nil)
}

// NotifyPingComplete implements [memberlist.PingDelegate].
func (d memberlistDelegate) NotifyPingComplete(_ *memberlist.Node, _ time.Duration, payload []byte) {
	if len(payload) > 0 {
		d.c.receive(payload, true)
	}
}

// LocalState implements [memberlist.Delegate]. The state is a version byte, followed by all live records, each with a
// length prefix.
func (d memberlistDelegate) LocalState(bool) []byte {
	defer proxy.Recover(d.c.log, proxy.ScopeCluster, nil)
	now := time.Now()
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	b := []byte{recordVersion}
	for e := range d.c.table.all(now) {
		r := e.gossipRecord
		r.ttl = e.expires.Sub(now)
		b = binary.BigEndian.AppendUint16(b, uint16(r.size()))
		b = r.append(b)
	}
	return b
}

// MergeRemoteState implements [memberlist.Delegate]. It stores the records from a full state exchange and rebroadcasts
// the new ones, which other nodes may also have missed during a partition. A node that has just started does not
// rebroadcast, because the others already have the records.
func (d memberlistDelegate) MergeRemoteState(b []byte, _ bool) {
	defer proxy.Recover(d.c.log, proxy.ScopeCluster, nil)
	d.c.mu.Lock()
	relay := len(d.c.table.nodes) > 1
	d.c.mu.Unlock()
	if len(b) == 0 || b[0] != recordVersion {
		d.c.reject(rejectVersion)
		return
	}
	for b = b[1:]; len(b) > 0; {
		if len(b) < 2 || len(b)-2 < int(binary.BigEndian.Uint16(b)) {
			d.c.reject(rejectMalformed)
			return
		}
		n := int(binary.BigEndian.Uint16(b))
		d.c.receive(b[2:2+n], relay)
		b = b[2+n:]
	}
}
