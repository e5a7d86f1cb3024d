package flow

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// A pooledCamera sends GOPs of one second to a flow that reuses its slabs.
type pooledCamera struct {
	*Flow
	*proxytest.Camera
	now    time.Time
	frames int
}

func newPooledCamera(t *testing.T) *pooledCamera {
	s := parseSDP(t, avSDP)
	c := &pooledCamera{Flow: NewFanoutPool(1, 0).New(s), now: time.Now()}
	c.Camera = proxytest.NewCamera(c.Packet)
	c.Begin(s, c.now)
	t.Cleanup(c.stop)
	return c
}

func (c *pooledCamera) send(frames int) {
	for range frames {
		c.SendAudio(c.now)
		c.SendFrame(c.frames%25 == 0, 5, c.now)
		c.now, c.frames = c.now.Add(40*time.Millisecond), c.frames+1
	}
}

// reusesSlabs reports whether the slab that is being written is reused when it has left the cache.
func (c *pooledCamera) reusesSlabs(each func()) bool {
	c.send(10)
	each()
	s := c.ring.tail
	for range 10 * 25 {
		c.send(1)
		each()
	}
	return s.buf == nil
}

// videoPackets returns copies of the video packets that r has not read.
func videoPackets(r *Reader) (all [][]byte) {
	for pkt, track := r.Packet(); pkt != nil; pkt, track = r.Packet() {
		if track == 0 {
			all = append(all, bytes.Clone(pkt))
		}
	}
	return all
}

func assertConsecutive(t *testing.T, packets [][]byte, want int) {
	t.Helper()
	if len(packets) != want {
		t.Fatalf("%d packets, want %d", len(packets), want)
	}
	for i, pkt := range packets[1:] {
		before := packets[i]
		step := rtp.Timestamp(pkt) - rtp.Timestamp(before)
		if rtp.Seq(pkt) != rtp.Seq(before)+1 || rtp.SSRC(pkt) != rtp.SSRC(before) || step != 0 && step != 3600 {
			t.Fatalf("packet %x follows %x", pkt[:rtp.HeaderLen], before[:rtp.HeaderLen])
		}
	}
}

func TestSlabsAreReusedOnlyWithoutReaders(t *testing.T) {
	c := newPooledCamera(t)
	if !c.reusesSlabs(func() {}) {
		t.Error("a flow without readers does not reuse its slabs")
	}
	c.send(1)
	r := c.NewReader()
	r.Ready()
	kept := r.Peek(1 << 10)
	want := bytes.Clone(kept)
	if c.reusesSlabs(func() {}) {
		t.Error("a slab ahead of a reader is reused")
	}
	assertConsecutive(t, videoPackets(&r), 271*5)

	last, _ := c.ring.gop.contiguous(1 << 10) // as the reader may have returned it
	wantLast := bytes.Clone(last)
	r.Stop()
	runtime.GC()
	c.send(50)
	if !c.reusesSlabs(func() {}) {
		t.Error("slabs are not reused after the last reader")
	}
	if !bytes.Equal(kept, want) || !bytes.Equal(last, wantLast) {
		t.Error("bytes that a reader has returned have changed")
	}
}

func TestSlabsAreReusedBehindABorrowingReader(t *testing.T) {
	c := newPooledCamera(t)
	r := c.NewReader()
	r.Borrow()
	var got [][]byte
	read := func() { got = append(got, videoPackets(&r)...) }
	if !c.reusesSlabs(read) {
		t.Error("slabs behind the reader are not reused")
	}
	if c.reusesSlabs(func() {}) {
		t.Error("a slab ahead of the reader is reused")
	}
	read()
	assertConsecutive(t, got, 520*5)
}

// A viewer that sends from the ring gets whole bursts from reused slabs, and holds none once it has stopped.
func TestSlabsAreReusedBehindAViewer(t *testing.T) {
	c := newPooledCamera(t)
	c.send(1)
	var r Reader
	r.Start(c.FindStart(StartEdge, c.now))
	r.Borrow()
	writes := 0
	send := func() {
		for r.Ready() && r.More() {
			r.Advance(len(r.Peek(maxSlab)))
			writes++
		}
	}
	if !c.reusesSlabs(send) || writes > 260 {
		t.Errorf("260 frames took %d writes, or slabs behind the viewer are not reused", writes)
	}
	c.send(1)
	unsent := r.Peek(maxSlab)
	want := bytes.Clone(unsent)
	if c.reusesSlabs(func() {}) || !bytes.Equal(unsent, want) {
		t.Error("a slab ahead of the viewer is reused")
	}
	r.Stop()
	if !c.reusesSlabs(func() {}) {
		t.Error("slabs are not reused after the viewer has stopped")
	}
}

// A viewer whose socket is full skips ahead without reading, and then holds only the slabs from its new position on.
func TestSkipRenewsLease(t *testing.T) {
	c := newPooledCamera(t)
	c.send(1)
	r := c.NewReader()
	r.Borrow()
	for r.Ready() && !r.CatchUp() {
		c.send(1)
	}
	if held := c.ring.recycler.sweepBorrowers(); held != r.at.s.base {
		t.Errorf("the lease starts at offset %d, want %d", held, r.at.s.base)
	}
	r.Stop()
}

// One stalled viewer among many keeps its packets, and viewers that have left are forgotten.
func TestSlabsAreReusedBehindManyViewers(t *testing.T) {
	c := newPooledCamera(t)
	c.send(1)
	viewers := make([]Reader, 100)
	for i := range 20 * len(viewers) {
		r := &viewers[i%len(viewers)]
		r.Start(c.FindStart(StartEdge, c.now))
		r.Borrow()
	}
	if n := len(c.ring.recycler.borrowers); n > 3*len(viewers) {
		t.Errorf("%d leases for %d viewers", n, len(viewers))
	}
	reading := viewers
	read := func() {
		for i := range reading {
			for r := &reading[i]; r.Ready() && r.More(); {
				r.Advance(len(r.Peek(maxSlab)))
			}
		}
	}
	if !c.reusesSlabs(read) {
		t.Error("slabs behind the viewers are not reused")
	}
	reading = viewers[:len(viewers)-1]
	if c.reusesSlabs(read) {
		t.Error("a slab ahead of one viewer is reused")
	}
	assertConsecutive(t, videoPackets(&viewers[len(reading)]), 260*5)
}

// A flow that forwards stores nothing, and still has its GOP for a reader and after Stop, whatever the other flow has
// made of its numbering.
func TestSharedGOP(t *testing.T) {
	for _, start := range []string{StartBurst, StartInstant} {
		for _, isStopped := range []bool{false, true} {
			in, out := newPooledCamera(t), newPooledCamera(t)
			in.Renumber()
			out.send(30)
			in.now = out.now
			in.send(10)
			out.Begin(parseSDP(t, avSDP), in.now)
			write := func(track int, pkt []byte, _ time.Time) { out.Packet(track, pkt, in.now) }
			w := in.Forward(out.Flow, start, write)
			w.ShareGOP()
			in.send(25)
			stored := in.ring.writePosition()
			in.send(50)
			if in.ring.writePosition() != stored || len(stored.s.buf) > 0 {
				t.Errorf("%s: the first flow stores packets", start)
			}
			if isStopped {
				w.Stop()
				out.SourceLost()
			}
			r := in.NewReader()
			r.Ready()
			in.send(30)
			got := videoPackets(&r)
			assertConsecutive(t, got, 40*5)
			if !rtp.H264.IsKey(rtp.Payload(got[0])) || rtp.SSRC(got[0]) != in.Flow.SSRC(0) {
				t.Errorf("%s: the reader starts with %x", start, got[0][:rtp.HeaderLen+2])
			}
		}
	}
}
