package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
	"time"
)

func TestTableAcceptsTheNewer(t *testing.T) {
	start := time.Unix(1000, 0)
	tb := newRecordTable(newID("me"))
	f := func(epoch, seq uint64, want rejectReason) {
		t.Helper()
		r := sampleRecord()
		r.epoch, r.seq = epoch, seq
		if _, reason := tb.accept(r, start); reason != want {
			t.Errorf("epoch %d seq %d: %q, want %q", epoch, seq, reason, want)
		}
	}
	f(5, 5, accepted)
	f(5, 5, rejectDuplicate)
	f(5, 4, rejectDuplicate)
	f(4, 9, rejectDuplicate)
	f(5, 6, accepted)
	f(6, 1, accepted)
	f(5, 7, rejectDuplicate)
	if n := tb.countLive(start); n != 1 {
		t.Errorf("%d live", n)
	}
}

func TestTableExpires(t *testing.T) {
	start := time.Unix(1000, 0)
	tb := newRecordTable(newID("me"))
	r := sampleRecord()
	tb.accept(r, start)
	at := func(d time.Duration) time.Time { return start.Add(d) }
	if tb.get(r.id, r.topic, at(r.ttl-1)) == nil {
		t.Error("expired too early")
	}
	if tb.get(r.id, r.topic, at(r.ttl)) != nil || tb.countLive(at(r.ttl)) != 0 {
		t.Error("still live after its TTL")
	}
	tb.sweep(at(r.ttl))
	if tb.bytes != recordHeaderLen {
		t.Errorf("%d bytes held for an expired record", tb.bytes)
	}
	// A copy that is still in circulation is not accepted again.
	if _, reason := tb.accept(r, at(r.ttl+time.Second)); reason != rejectDuplicate {
		t.Errorf("an old record: %q", reason)
	}
	tb.sweep(at(r.ttl + tombstoneTTL + 1))
	if len(tb.nodes) != 0 || tb.bytes != 0 {
		t.Errorf("left: %d nodes, %d bytes", len(tb.nodes), tb.bytes)
	}
}

func TestSweepReportsExpiredState(t *testing.T) {
	start := time.Unix(1000, 0)
	tb := newRecordTable(newID("me"))
	tb.accept(gossipRecord{kind: kindState, id: newID("a"), seq: 1, ttl: time.Second}, start)
	if tb.sweep(start) {
		t.Error("expiry reported too early")
	}
	if !tb.sweep(start.Add(time.Second)) {
		t.Error("expiry not reported")
	}
	if tb.sweep(start.Add(2 * time.Second)) {
		t.Error("expiry reported twice")
	}
}

// Misbehaving nodes cannot exhaust memory, block this node's records, or block updates to existing records.
func TestTableIsBounded(t *testing.T) {
	now := time.Unix(1000, 0)
	me := newID("me")
	tb := newRecordTable(me)
	valid := sampleRecord()
	tb.accept(valid, now)
	r := gossipRecord{kind: kindMessage, epoch: 1, ttl: maxTTL, body: bytes.Repeat([]byte{1}, maxBody)}
	for n := range maxNodes + 100 {
		binary.BigEndian.PutUint64(r.id[:], uint64(n+1))
		for i := range maxTopics + 3 {
			r.topic, r.seq = fmt.Sprint("topic", i), r.seq+1
			tb.accept(r, now)
		}
	}
	if len(tb.nodes) > maxNodes || tb.bytes > maxBytes {
		t.Errorf("%d nodes, %d bytes", len(tb.nodes), tb.bytes)
	}
	held := 0
	for _, topics := range tb.nodes {
		if len(topics) > maxTopics {
			t.Errorf("%d topics of a node", len(topics))
		}
		for _, e := range topics {
			held += e.memorySize()
		}
	}
	if held != tb.bytes {
		t.Errorf("%d bytes held, %d counted", held, tb.bytes)
	}
	valid.seq++
	if _, reason := tb.accept(valid, now); reason != accepted {
		t.Errorf("an update from a known node: %q", reason)
	}
	r.id, r.topic = me, "mine"
	if _, reason := tb.accept(r, now); reason != accepted {
		t.Errorf("this node's own: %q", reason)
	}
	tb.sweep(now.Add(maxTTL + 1))
	tb.sweep(now.Add(maxTTL + tombstoneTTL + 2))
	if len(tb.nodes) != 0 || tb.bytes != 0 {
		t.Errorf("left after everything has expired: %d nodes, %d bytes", len(tb.nodes), tb.bytes)
	}
}
