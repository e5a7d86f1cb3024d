package cluster

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"strings"
	"testing"
	"time"
)

func sampleRecord() gossipRecord {
	return gossipRecord{
		kind: kindMessage, urgent: true, id: newID("a"), epoch: 7, seq: 9, ttl: 90 * time.Second,
		topic: "cache.purge.0", body: []byte("/a.ts"),
	}
}

func TestRecordWire(t *testing.T) {
	f := func(r gossipRecord) {
		t.Helper()
		b := r.append(nil)
		got, reason := decodeRecord(b)
		if reason != accepted || !reflect.DeepEqual(got, r) {
			t.Errorf("decodeRecord(%+v.append) = %+v, %q", r, got, reason)
		}
		if len(b) != r.size() || len(b) > maxRecord {
			t.Errorf("%d bytes, size() = %d, at most %d", len(b), r.size(), maxRecord)
		}
	}
	f(sampleRecord())
	longest := sampleRecord()
	longest.topic, longest.body, longest.ttl = strings.Repeat("t", maxTopic),
		bytes.Repeat([]byte{0xff}, maxBody), maxTTL
	f(longest)
	f(gossipRecord{kind: kindState, id: newID("b"), ttl: time.Millisecond, body: []byte{}})
}

func TestRecordRefused(t *testing.T) {
	f := func(what string, want rejectReason, change func(b []byte) []byte) {
		t.Helper()
		r := sampleRecord()
		if _, reason := decodeRecord(change(r.append(nil))); reason != want {
			t.Errorf("%s: %q, want %q", what, reason, want)
		}
	}
	set := func(at int, v byte) func([]byte) []byte {
		return func(b []byte) []byte { b[at] = v; return b }
	}
	f("nothing", rejectMalformed, func([]byte) []byte { return nil })
	f("another version", rejectVersion, set(0, 2))
	f("an unknown kind", rejectMalformed, set(1, 3))
	f("a topic where there is none", rejectMalformed, set(1, kindState))
	f("unknown flags", rejectMalformed, set(2, 2))
	f("over", rejectExpired, func(b []byte) []byte { binary.BigEndian.PutUint32(b[ttlOffset:], 0); return b })
	f("for ever", rejectMalformed, func(b []byte) []byte { binary.BigEndian.PutUint32(b[ttlOffset:], 1<<31); return b })
	f("an epoch beyond all clocks", rejectMalformed, set(20, 1))
	f("no topic", rejectMalformed, set(recordHeaderLen, 0))
	f("a long topic", rejectMalformed, set(recordHeaderLen, 200))
	f("a topic of control characters", rejectMalformed, set(recordHeaderLen+1, '\n'))
	f("a byte too many", rejectMalformed, func(b []byte) []byte { return append(b, 0) })
	f("far too long", rejectOversize, func(b []byte) []byte { return append(b, make([]byte, maxRecord)...) })
	for n := range len(sampleRecord().body) + 1 {
		f("truncated", rejectMalformed, func(b []byte) []byte { return b[:len(b)-1-n] })
	}
	r := sampleRecord()
	for n := range r.size() {
		if _, reason := decodeRecord(r.append(nil)[:n]); reason == accepted {
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
}

// A decoded record encodes to the same bytes.
func FuzzRecord(f *testing.F) {
	r := sampleRecord()
	f.Add(r.append(nil))
	r = gossipRecord{kind: kindState, id: newID("b"), ttl: stateTTL, body: []byte{0, 0, 0, 0, 0, 0, 0, 1, 1}}
	f.Add(r.append(nil))
	f.Add([]byte{recordVersion})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, reason := decodeRecord(b)
		if reason != accepted {
			return
		}
		if got := r.append(nil); !bytes.Equal(got, b) {
			t.Errorf("decoded %x, written %x", b, got)
		}
		if r.ttl <= 0 || r.ttl > maxTTL || len(r.body) > maxBody || len(r.topic) > maxTopic {
			t.Errorf("accepted: %+v", r)
		}
	})
}
