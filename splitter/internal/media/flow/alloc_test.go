package flow

import (
	"encoding/binary"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// frameSender returns a function that ingests one video frame of n small packets. It does not allocate.
func frameSender(f *Flow, n int) func() {
	pkt, now := append([]byte{0x80}, make([]byte, rtp.HeaderLen+20)...), time.Now()
	pkt[rtp.HeaderLen] = 0x65
	return func() {
		now = now.Add(40 * time.Millisecond)
		binary.BigEndian.PutUint32(pkt[4:], rtp.Timestamp(pkt)+3600)
		for i := range n {
			if pkt[1] = 96; i == n-1 {
				pkt[1] |= 0x80
			}
			binary.BigEndian.PutUint16(pkt[2:], rtp.Seq(pkt)+1)
			f.Packet(0, pkt, now)
		}
		pkt[rtp.HeaderLen] = 0x41
	}
}

// Ingest allocates one cursor per frame, and nothing per packet.
func TestIngestAllocations(t *testing.T) {
	s := parseSDP(t, avSDP)
	f := NewFanoutPool(1, 0).New(s)
	f.Begin(s, time.Now())
	defer f.End(time.Now())
	if n := testing.AllocsPerRun(100, frameSender(f, 100)); n > 1 {
		t.Errorf("a frame of 100 packets takes %v allocations, want at most 1", n)
	}
}

// drainingReceiver reads everything that is published, as a TCP viewer does.
type drainingReceiver struct {
	Reader
}

func (r *drainingReceiver) Flush(DatagramBatch) bool {
	for r.Ready() && r.More() {
		r.CatchUp()
		n := len(r.Peek(64 << 10))
		r.Advance(n)
	}
	return false
}

// Fan-out allocates nothing per viewer.
func TestFanoutAllocations(t *testing.T) {
	s, p, sent := parseSDP(t, avSDP), NewFanoutPool(1, 0), make(chan struct{}, 1)
	startPool(t, p, func() {
		select {
		case sent <- struct{}{}:
		default:
		}
	})
	f := p.New(s)
	f.Begin(s, time.Now())
	defer f.End(time.Now())
	for range 500 {
		defer f.Join(&drainingReceiver{Reader: f.NewReader()})()
	}
	send := frameSender(f, 10)
	if n := testing.AllocsPerRun(100, func() { send(); <-sent }); n > 3 {
		t.Errorf("a frame for 500 viewers takes %v allocations, want at most 3", n)
	}
}

// A reader that falls behind a stream without keyframes gives up its position, so that the ring can be collected.
func TestSlowReaderIsBoundedWithoutKeyframes(t *testing.T) {
	c, now := newCamera(t, avSDP), time.Now()
	c.newEpoch(now)
	c.SendFrame(true, 1, now)
	r := c.NewReader()
	r.Ready()
	for range 2 * maxGOPBytes / 50_000 {
		c.SendFrame(false, 50, now)
		if r.CatchUp(); r.Ready() && c.ring.head.Load().offset()-r.at.offset() > maxGOPBytes {
			t.Fatalf("the reader is over %d bytes behind", maxGOPBytes)
		}
	}
}

// A reader that keeps up loses nothing before a keyframe of over maxLagBytes, but one that is a GOP behind skips.
func TestLargeKeyframeCausesNoSkip(t *testing.T) {
	c, now := newCamera(t, avSDP), time.Now()
	c.newEpoch(now)
	c.SendFrame(true, 1, now)
	r := c.NewReader()
	r.Ready()
	c.SendAudio(now)
	for _, want := range []bool{false, true} {
		c.SendFrame(true, 2*maxLagBytes/1000, now)
		if got := r.CatchUp(); got != want {
			t.Fatalf("the reader skips: %v, want %v", got, want)
		}
	}
}

// At any bit rate, slabs take little more memory than their packets, hold about half a second, and split few bursts.
func TestSlabsFitTheStream(t *testing.T) {
	const frames, gop = 1000, 50
	for _, frameSize := range []int{2000, 4600, 18500} { // 0.4, 1 and 4 Mbit/s
		r, splits := newRing(), 0
		first := r.tail
		for n := range frames {
			size := frameSize * (9 + n%3) / 10
			if n%gop == 0 {
				size = 5 * frameSize
			}
			r.append(2, 180) // audio
			from := r.tail
			for ; size > 0; size -= 1400 {
				r.append(0, min(size, 1400))
			}
			if r.tail != from {
				splits++
			}
			r.publish(time.Time{})
		}
		memory, slabs := 0, 0
		for s := first; s != r.tail; s = s.pendingNext {
			memory, slabs = memory+len(s.buf)+8*len(s.index), slabs+1
		}
		if media := int(r.tail.base); memory > media*112/100 || slabs < frames/16 || splits > frames/30 {
			t.Errorf("frames of %d bytes: %d slabs take %d bytes for %d, and split %d bursts", frameSize, slabs, memory,
				media, splits)
		}
	}
}
