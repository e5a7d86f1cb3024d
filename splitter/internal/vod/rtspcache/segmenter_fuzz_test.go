package rtspcache

import (
	"encoding/binary"
	"testing"
	"time"
)

// For any timestamps, each segment's packets are in order, and none is due after the segment's end.
func FuzzSegmenter(f *testing.F) {
	add := func(timestamps ...uint32) {
		var b []byte
		for i, ts := range timestamps {
			b = append(binary.BigEndian.AppendUint32(append(b, byte(i%2)), ts), 5, 0x65, 1, 2, 3, 4)
		}
		f.Add(b)
	}
	add(0, 0, 3600, 1920, 90000, 48000)
	add(0, 0, 900000, 480000, 3600, 0, 1<<31, 1<<31)             // to the end, and back
	add(1<<32-1, 5, 1<<32-90000, 1<<31, 890000, 479000, 1, 2, 3) // before the start
	f.Fuzz(func(t *testing.T, b []byte) {
		const length = 40
		p := newTestSession(t, length)
		p.startAtZero()
		x := p.recording
		for len(b) > 6 {
			pkt := binary.BigEndian.AppendUint32([]byte{0x80, 96, 0, 0}, binary.BigEndian.Uint32(b[1:]))
			payload := b[6:min(6+int(b[5]), len(b))]
			p.handlePacket(int(b[0]&1), append(append(pkt, 0, 0, 0, 7), payload...))
			b = b[6+len(payload):]
		}
		p.segmenter.flush()
		for n, c := range x.entries {
			if c == nil {
				continue
			}
			for track := range 2 {
				if first, last, _, ok := c.SendTimes(track); ok &&
					(first > last || last >= time.Duration(n+1)*time.Second/4 && n < length-1) {
					t.Errorf("segment %d has send times from %v to %v", n, first, last)
				}
			}
		}
	})
}
