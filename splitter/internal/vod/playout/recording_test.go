package playout

import (
	"testing"
	"time"
)

// Packets of a piece leave in the order of their times, those of a track in the order in which they came.
func TestBind(t *testing.T) {
	at := func(track, ms int, data string, key bool) TimedPacket {
		due := time.Duration(ms) * time.Millisecond
		return TimedPacket{Track: track, Data: []byte(data), Due: due, Shown: due, Key: key}
	}
	p := NewSegment([]TimedPacket{at(0, 40, "a", true), at(0, 40, "b", false), at(0, 80, "c", false), at(1, 20, "d", false), at(1, 60, "e", false), at(0, 120, "f", true)}, true)
	got := ""
	for x := p.behind(0); x.part != nil; {
		_, pkt := x.take()
		got += string(pkt)
	}
	if got != "dabecf" {
		t.Errorf("they leave as %s", got)
	}
	f := func(to time.Duration, packet int, shown time.Duration, keyed bool) {
		t.Helper()
		if spot, at, ok := p.StartPosition(7, to); spot != (Position{7, packet}) || at != shown || ok != keyed {
			t.Errorf("who wants %v begins with %+v at %v (%v)", to, spot, at, ok)
		}
	}
	f(30*time.Millisecond, 0, 20*time.Millisecond, false)
	f(119*time.Millisecond, 1, 40*time.Millisecond, true)
	f(time.Second, 5, 120*time.Millisecond, true)
	if first, last, next, any := p.SendTimes(1); first != 20*time.Millisecond || last != 60*time.Millisecond || next != 100*time.Millisecond || !any {
		t.Errorf("the sound lasts from %v to %v, and goes on at %v (%v)", first, last, next, any)
	}
	if empty := NewSegment(nil, true); empty.MemorySize() != 0 {
		t.Errorf("nothing weighs %d bytes", empty.MemorySize())
	}
}
