package flow

import (
	"encoding/binary"
	"testing"
	"time"

	pion "github.com/pion/rtp"

	"weir/proxy/format/rtp"
)

// BenchmarkIngest measures the cost per ingested packet, which is independent of the number of viewers.
func BenchmarkIngest(b *testing.B) {
	in := newFlow(parseSDP(b, avSDP), "weir", func() {})
	b.Cleanup(in.stop)
	now := time.Now()
	in.newEpoch(now)
	pkt := marshalRTP(&pion.Packet{Header: pion.Header{Version: 2, PayloadType: 96}, Payload: make([]byte, 1300)})
	audio := marshalRTP(&pion.Packet{Header: pion.Header{Version: 2, PayloadType: 97}, Payload: make([]byte, 200)})
	seq, ts := [2]uint16{}, [2]uint32{}
	send := func(i int, b []byte, marker bool) {
		seq[i]++
		binary.BigEndian.PutUint16(b[2:], seq[i])
		binary.BigEndian.PutUint32(b[4:], ts[i])
		if b[1] &= 0x7f; marker {
			b[1] |= 0x80
		}
		in.Packet(i, b, now)
	}
	n := 0
	b.ReportAllocs()
	for b.Loop() {
		switch n++; {
		case n%9 == 0:
			ts[1] += 960
			send(1, audio, false)
			continue
		case n%18 == 1:
			now = now.Add(40 * time.Millisecond)
			ts[0] += 3600
			pkt[rtp.HeaderLen] = 0x41
			if n%900 == 1 {
				pkt[rtp.HeaderLen] = 0x65
			}
		}
		send(0, pkt, n%18 == 17)
	}
	b.ReportMetric(float64(b.Elapsed())/float64(n), "ns/packet")
}

// BenchmarkRingRead measures a viewer's cost before the system call: finding the next burst and advancing past it.
func BenchmarkRingRead(b *testing.B) {
	r := newRing()
	first := startCursor(r)
	for range 2000 {
		for range 18 {
			r.append(0, 1012)
		}
		r.publish(time.Time{})
	}
	b.Run("by=run", func(b *testing.B) {
		b.ReportAllocs()
		at := first
		for b.Loop() {
			bytes, after := at.contiguous(18 * (1012 + headerLen))
			if at = after; len(bytes) == 0 {
				at = first
			}
		}
	})
	b.Run("by=packet", func(b *testing.B) {
		b.ReportAllocs()
		at := first
		for b.Loop() {
			pkt, _, after := at.packet()
			if at = after; pkt == nil {
				at = first
			}
		}
	})
}
