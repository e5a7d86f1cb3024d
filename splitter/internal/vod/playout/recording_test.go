package playout

import (
	"testing"
	"time"
)

// A segment's packets are ordered by send time, and keep their order within a track.
func TestNewSegmentOrdersPackets(t *testing.T) {
	at := func(track, ms int, data string, isKey bool) TimedPacket {
		due := time.Duration(ms) * time.Millisecond
		return TimedPacket{Track: track, Data: []byte(data), Due: due, Shown: due, Key: isKey}
	}
	p := NewSegment([]TimedPacket{
		at(0, 40, "a", true), at(0, 40, "b", false), at(0, 80, "c", false), at(1, 20, "d", false),
		at(1, 60, "e", false), at(0, 120, "f", true),
	}, true)
	got := ""
	for x := p.cursorAt(0); x.packetChunk != nil; {
		_, pkt := x.pop()
		got += string(pkt)
	}
	if got != "dabecf" {
		t.Errorf("packet order %s, want dabecf", got)
	}
	f := func(to time.Duration, packet int, pts time.Duration, isKeyframe bool) {
		t.Helper()
		if pos, at, ok := p.StartPosition(7, to); pos != (Position{7, packet}) || at != pts || ok != isKeyframe {
			t.Errorf("StartPosition(%v) = %+v, %v, %v", to, pos, at, ok)
		}
	}
	f(30*time.Millisecond, 0, 20*time.Millisecond, false)
	f(119*time.Millisecond, 1, 40*time.Millisecond, true)
	f(time.Second, 5, 120*time.Millisecond, true)
	if first, last, next, ok := p.SendTimes(1); first != 20*time.Millisecond || last != 60*time.Millisecond ||
		next != 100*time.Millisecond || !ok {
		t.Errorf("SendTimes(1) = %v, %v, %v, %v", first, last, next, ok)
	}
	if empty := NewSegment(nil, true); empty.MemorySize() != 0 {
		t.Errorf("an empty segment uses %d bytes", empty.MemorySize())
	}
}
