package cluster

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"
)

// nextBroadcasts returns the records of the node's next datagram.
func (p *testNode) nextBroadcasts(t *testing.T) (all []gossipRecord) {
	t.Helper()
	for _, b := range (memberlistDelegate{p.Cluster}).GetBroadcasts(3, maxPacket) {
		r, reason := decodeRecord(b)
		if reason != accepted {
			t.Errorf("%q is sent, and is %s", b, reason)
		}
		all = append(all, r)
	}
	return all
}

// idleNode returns a node that is not running.
func idleNode(t *testing.T) *testNode {
	p := nodeConfig{name: "me", quiet: true}.build(t)
	t.Cleanup(func() { p.transport.Shutdown() }) //nolint:errcheck // always returns nil
	return p
}

// Frequent updates have low priority. The last one is republished as urgent after settleDelay.
func TestLastSampleIsRepublishedAsUrgent(t *testing.T) {
	p := idleNode(t)
	now := time.Now()
	f := func(at time.Duration, body string, urgent bool) {
		t.Helper()
		p.mu.Lock()
		defer p.mu.Unlock()
		if body != "" {
			p.publish(gossipRecord{kind: kindMessage, topic: "t", body: []byte(body), ttl: time.Minute}, now.Add(at))
		}
		p.republishSettled(now.Add(at))
		e := p.table.get(p.self.ID, "t", now.Add(at))
		if e == nil || e.urgent != urgent {
			t.Errorf("after %v: %+v, want urgent %v", at, e, urgent)
		}
	}
	f(0, "1", true)
	f(time.Second, "2", false)
	f(2*time.Second, "3", false)
	f(4*time.Second, "", false)
	f(5*time.Second, "", true)
	f(9*time.Second, "", true)
	e := p.table.get(p.self.ID, "t", now)
	if e.seq != 4 || string(e.body) != "3" || !e.expires.Equal(now.Add(62*time.Second)) {
		t.Errorf("settled as %d %q until %v, want the fourth, of %v", e.seq, e.body, e.expires, now)
	}
	f(12*time.Second, "4", true)
}

// Urgent records are sent first. Replaced and expired records are not sent, from either queue.
func TestBroadcastPriority(t *testing.T) {
	p := idleNode(t)
	p.Tell("gauge", []byte("1"), time.Minute)
	p.Tell("gauge", []byte("2"), time.Minute)
	p.Tell("news", []byte("n"), time.Minute)
	got := p.nextBroadcasts(t)
	if len(got) != 2 || string(got[0].body) != "n" || string(got[1].body) != "2" || !got[0].urgent || got[1].urgent {
		t.Errorf("sent: %+v", got)
	}
	for range urgentRetransmits {
		p.nextBroadcasts(t)
	}
	if n := p.broadcaster.queued(); n != 0 {
		t.Errorf("%d queued after all was sent often enough", n)
	}
	p.mu.Lock()
	p.publish(gossipRecord{kind: kindMessage, topic: "over", ttl: time.Second}, time.Now().Add(-2*time.Second))
	p.mu.Unlock()
	if got := p.nextBroadcasts(t); len(got) != 0 {
		t.Errorf("sent after expiry: %+v", got)
	}
}

// A new record is relayed with its remaining TTL. A known one is not.
func TestNewRecordsAreRelayed(t *testing.T) {
	p := idleNode(t)
	r := sampleRecord()
	p.receive(r.append(nil), true)
	if n := p.broadcaster.queued(); n != 1 {
		t.Errorf("%d records are queued, want 1", n)
	}
	p.mu.Lock()
	aged := p.table.nodes[r.id][r.topic]
	aged.expires = time.Now().Add(5 * time.Second)
	p.enqueue(aged)
	p.mu.Unlock()
	got := p.nextBroadcasts(t)
	if len(got) != 1 || got[0].seq != r.seq || got[0].ttl > 5*time.Second || got[0].ttl < 4*time.Second {
		t.Errorf("relayed: %+v", got)
	}
	for range urgentRetransmits {
		p.nextBroadcasts(t)
	}
	p.receive(r.append(nil), true)
	older := r
	older.seq--
	p.receive(older.append(nil), true)
	if got := p.nextBroadcasts(t); len(got) != 0 {
		t.Errorf("relayed a known record: %+v", got)
	}
}

// A push/pull exchange carries all live records with their remaining TTL. They are relayed, except by a node that has
// just joined.
func TestPushPullState(t *testing.T) {
	a := idleNode(t)
	b := nodeConfig{name: "b", quiet: true}.build(t)
	defer b.transport.Shutdown() //nolint:errcheck // always returns nil
	for i := range 20 {
		a.Tell(fmt.Sprint("t", i), []byte{byte(i)}, time.Minute)
	}
	a.mu.Lock()
	a.table.nodes[a.self.ID]["t3"].expires = time.Now()
	a.mu.Unlock()
	state := memberlistDelegate{a.Cluster}.LocalState(false)
	memberlistDelegate{b.Cluster}.MergeRemoteState(state, true)
	b.mu.Lock()
	n, e := b.table.countLive(time.Now()), b.table.get(a.self.ID, "t7", time.Now())
	b.mu.Unlock()
	if n != 19 || e == nil || e.ttl > time.Minute || e.ttl < 50*time.Second {
		t.Errorf("%d live, %+v", n, e)
	}
	if n := b.broadcaster.queued(); n != 0 {
		t.Errorf("%d records relayed by a node that has just joined", n)
	}
	a.Tell("t7", []byte("newer"), time.Minute)
	b.Tell("own", nil, time.Minute)
	memberlistDelegate{b.Cluster}.MergeRemoteState(memberlistDelegate{a.Cluster}.LocalState(false), false)
	if got := len(b.nextBroadcasts(t)); got != 2 {
		t.Errorf("%d queued, want its own and the newer one", got)
	}
	f := func(what string, b2 []byte, reason rejectReason) {
		t.Helper()
		before := b.rejections[reason].Load()
		memberlistDelegate{b.Cluster}.MergeRemoteState(b2, false)
		if b.rejections[reason].Load() == before {
			t.Errorf("%s: not counted as %s", what, reason)
		}
	}
	f("nothing", nil, rejectVersion)
	f("another version", []byte{9}, rejectVersion)
	f("cut", state[:len(state)-1], rejectMalformed)
	f("half a length", []byte{recordVersion, 0}, rejectMalformed)
	f("a length only", binary.BigEndian.AppendUint16([]byte{recordVersion}, 65535), rejectMalformed)
	f("an empty record", []byte{recordVersion, 0, 0}, rejectMalformed)
}
