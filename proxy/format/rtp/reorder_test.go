package rtp

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"
)

// Each case lists the sequence numbers as they arrive, 10 ms apart, and then as they are delivered.
func TestReorderBuffer(t *testing.T) {
	lost := 0
	f := func(what string, arrivals []uint16, want ...uint16) {
		t.Helper()
		var o ReorderBuffer
		var got []uint16
		pkt := make([]byte, HeaderLen)
		pkt[0] = 0x80
		for i, seq := range arrivals {
			binary.BigEndian.PutUint16(pkt[2:], seq)
			lost += o.Push(pkt, time.Unix(0, int64(i)*int64(10*time.Millisecond)), func(p []byte) {
				got = append(got, Seq(p))
			})
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %s", what, fmt.Sprint(got))
		}
	}
	f("in order", []uint16{65534, 65535, 0, 1}, 65534, 65535, 0, 1)
	f("two change places", []uint16{1, 3, 2, 4}, 1, 2, 3, 4)
	f("the last comes first", []uint16{1, 4, 3, 2, 5}, 1, 2, 3, 4, 5)
	f("twice", []uint16{1, 2, 2, 4, 4, 3}, 1, 2, 3, 4)
	f("lost", []uint16{1, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 2, 15}, 1, 3, 4, 5, 6, 7, 8, 9, 10,
		11, 12, 13, 14, 15)
	f("much is lost", []uint16{1, 2, 103, 104}, 1, 2, 103, 104)
	if lost != 101 {
		t.Errorf("%d are lost, want 1 and 100", lost)
	}
	f("sequence restarts", []uint16{1, 2, 4, 30000, 30001}, 1, 2, 4, 30000, 30001)
	f("backwards", []uint16{30000, 30001, 5, 6}, 30000, 30001, 5, 6)
}

func BenchmarkReorderBuffer(b *testing.B) {
	var o ReorderBuffer
	pkt := make([]byte, 1400)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		binary.BigEndian.PutUint16(pkt[2:], uint16(i^1)) // swap each pair
		o.Push(pkt, time.Time{}, func([]byte) {})
	}
}

// FuzzReorderBuffer checks that each delivered packet is intact and was received, and that the buffer stays within its
// bound. Each three bytes of input are a step of the sequence number and a delay.
func FuzzReorderBuffer(f *testing.F) {
	f.Add([]byte{0, 1, 0, 0, 2, 10, 0xff, 0xff, 10, 0, 0, 200, 0x80, 0, 0})
	f.Add(append([]byte{0, 0, 0, 0, 2, 0}, slices.Repeat([]byte{0, 1, 0}, 2*reorderSlots)...))
	f.Fuzz(func(t *testing.T, steps []byte) {
		var o ReorderBuffer
		var seq uint16
		var now time.Time
		undelivered := map[uint16]int{}
		pkt := make([]byte, HeaderLen+2)
		for ; len(steps) >= 3; steps = steps[3:] {
			seq += binary.BigEndian.Uint16(steps)
			now = now.Add(time.Duration(steps[2]) * time.Millisecond)
			binary.BigEndian.PutUint16(pkt[2:], seq)
			binary.BigEndian.PutUint16(pkt[HeaderLen:], ^seq)
			undelivered[seq]++
			lost := o.Push(pkt, now, func(p []byte) {
				if undelivered[Seq(p)]--; undelivered[Seq(p)] < 0 || binary.BigEndian.Uint16(p[HeaderLen:]) != ^Seq(p) {
					t.Fatalf("delivered % x, which was not received", p)
				}
			})
			held := 0
			for i, has := range o.has {
				if has {
					held++
					if ahead := Seq(o.held[i]) - o.next; ahead == 0 || ahead >= reorderSlots {
						t.Fatalf("packet %d is held while %d is due", Seq(o.held[i]), o.next)
					}
				}
			}
			if held != o.count || lost < 0 || lost > maxLossGap+reorderSlots {
				t.Fatalf("%d packets held, count %d, %d lost", held, o.count, lost)
			}
		}
	})
}
