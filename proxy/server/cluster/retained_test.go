package cluster

import (
	"maps"
	"testing"
	"time"
)

func TestRetainedRecordLastsAsLongAsItsWriter(t *testing.T) {
	n := idleNode(t)
	writer := &member{Identity: Identity{Name: "w", ID: newID("w"), Epoch: 5}}
	n.members.all["w"] = writer
	record := gossipRecord{
		kind: kindMessage, id: writer.ID, epoch: 5, seq: 1, ttl: retainedTTL, topic: "=t", body: []byte("x"),
	}
	now := time.Now()
	f := func(what string, d time.Duration, want string) {
		t.Helper()
		for end := now.Add(d); now.Before(end); now = now.Add(10 * time.Second) {
			n.expire(now)
		}
		n.views.invalidate()
		if got := string(maps.Collect(n.Retained("t"))["w"]); got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	n.receive(record.append(nil), false)
	f("after an hour", time.Hour, "x")
	if n.broadcaster.seq != 1 {
		t.Errorf("%d records were published in an hour, want only the first state", n.broadcaster.seq)
	}
	writer.left, writer.since = true, now
	f("when the writer has left", 0, "")
	f("later", retainedTTL+20*time.Second, "")
	writer.left = false
	f("when it is back", 0, "")
	n.receive(record.append(nil), false)
	f("after a state exchange", 0, "x")
	writer.Epoch++
	f("after its restart", 0, "")
}
