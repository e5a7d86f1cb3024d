package flow

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
)

// readInterleaved reads everything as a TCP viewer does: packet by packet where a rewrite is needed, and otherwise in
// writes of size bytes, which it counts.
func readInterleaved(r *Reader, size int) (b []byte, pieces int) {
	for r.Ready() && r.More() {
		if !r.NeedsRewrite() {
			piece := r.Peek(size)
			n := min(size, len(piece))
			b = append(append(b, piece[:n]...), r.Advance(n)...)
			pieces++
			continue
		}
		if pkt, ch, rewrite := r.Next(); pkt != nil {
			b = append(b, '$', ch, byte(len(pkt)>>8), byte(len(pkt)))
			b = append(b, pkt...)
			if rewrite {
				r.Restamp(b[len(b)-len(pkt):])
			}
		}
	}
	return b, pieces
}

// Viewers that share a fast start receive the same bytes as a single viewer, also when the GOP exceeds the shared
// cache.
func TestSharedFastStartMatchesSingleViewer(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	f := func(what string, past func(*camera)) {
		t.Helper()
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // keeps the burst timer from firing
				c := newCamera(t, avSDP)
				c.newEpoch(now)
				past(c)
				c.Send(0, now, false, 0x41, 1, 2) // half a frame, not yet published
				compareSharedFastStart(t, c, now)
			})
		})
	}
	frameCount := func(n, packets int) func(*camera) {
		return func(c *camera) {
			for i := range n {
				c.SendFrame(i == 0, packets, now)
				c.SendAudio(now)
			}
		}
	}
	f("a typical GOP", frameCount(40, 3))
	f("more bytes than are copied", frameCount(40, 50))
	f("more packets", func(c *camera) {
		c.SendFrame(true, 1, now)
		for range slabPkts + 100 {
			c.TS[0] += 360
			c.Send(0, now, true, 0x41, 1, 2)
		}
	})
	f("B-frames", func(c *camera) {
		c.SendFrame(true, 2, now)
		key := c.TS[0]
		for _, shown := range []uint32{3, 1, 2, 6, 4, 5} {
			c.TS[0] = key + 3600*shown
			c.Send(0, now, true, 0x41, byte(shown), 2)
			c.SendAudio(now)
		}
	})
}

func compareSharedFastStart(t *testing.T, c *camera, now time.Time) {
	begin := func() (*Reader, *StartPoint) {
		o := c.FindStart(StartInstant, now)
		r := c.NewReader()
		r.Start(o)
		return &r, o
	}
	alone, _ := begin()
	if alone.ShareFastStart(); !alone.NeedsRewrite() {
		t.Error("a shared cache was built for one viewer")
	}
	var viewers []*Reader
	for range 3 {
		r, _ := begin()
		if r.ShareFastStart(); r.NeedsRewrite() {
			t.Fatal("no shared cache was built for several viewers")
		}
		viewers = append(viewers, r)
	}
	if viewers[0].at != viewers[1].at {
		t.Error("the shared cache was built twice")
	}
	if got, want := viewers[0].Positions(), alone.Positions(); !slices.Equal(got, want) {
		t.Errorf("in the shared cache the positions are %v, want %v", got, want)
	}
	late := viewers[2]
	for round := range 3 {
		want, _ := readInterleaved(alone, 1<<20)
		for i, size := range []int{1 << 20, 333} {
			got, pieces := readInterleaved(viewers[i], size)
			if !bytes.Equal(got, want) {
				t.Fatalf("round %d: %d bytes in writes of %d differ from the %d that a single viewer gets", round,
					len(got), size, len(want))
			}
			if round == 0 && pieces == 0 {
				t.Error("nothing was read from the shared cache")
			}
		}
		c.SendFrame(false, 3, now)
		c.SendAudio(now)
		c.flushNow(now)
	}
	c.SendFrame(true, 1000, now)
	for range 5 {
		c.SendFrame(false, 1000, now)
	}
	if !late.CatchUp() {
		t.Fatal("a stalled viewer did not skip")
	}
	if pkt, _, rewrite := late.Next(); pkt == nil || rewrite || late.shared != nil {
		t.Error("after the skip the viewer is still in the shared cache")
	}
}

// A viewer that starts one frame later gets a new fast start.
func TestFastStartIsPerPublication(t *testing.T) { synctest.Test(t, checkFastStartPerPublication) }

func checkFastStartPerPublication(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	c := newCamera(t, avSDP)
	c.newEpoch(now)
	c.SendFrame(true, 3, now)
	c.SendAudio(now)
	before := c.FindStart(StartInstant, now)
	c.SendFrame(false, 3, now)
	after := c.FindStart(StartInstant, now)
	if after.catchUp == before.catchUp {
		t.Error("viewers that start a frame apart share a fast start")
	}
	c.SendAudio(now) // not yet published
	again := c.FindStart(StartInstant, now)
	if again.catchUp != after.catchUp {
		t.Error("viewers that start between the same two frames do not share a fast start")
	}
	r := c.NewReader()
	r.Start(again)
	r.ShareFastStart()
	c.flushNow(now)
	b, _ := readInterleaved(&r, 1<<20)
	for i, want := range again.Tracks {
		for at := b; len(at) > 0; at = at[4+int(at[2])<<8+int(at[3]):] {
			if int(at[1]) != 2*i {
				continue
			}
			if got := rtp.Seq(at[4:]); got != want.Seq {
				t.Errorf("track %d starts at sequence number %d, but RTP-Info has %d", i, got, want.Seq)
			}
			break
		}
	}
}

// The slab of a shared fast start is recycled only after its last reader is done.
func TestSharedFastStartOutlivesReaders(t *testing.T) { synctest.Test(t, checkSharedFastStartLifetime) }

func checkSharedFastStartLifetime(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	begin := func(c *camera) *Reader {
		r := c.NewReader()
		r.Start(c.FindStart(StartInstant, now))
		return &r
	}
	crowd := func(fill byte) (c *camera, alone, shares *Reader) {
		c = newCamera(t, avSDP)
		c.newEpoch(now)
		for n := range 20 {
			c.TS[0] += 3600
			c.Send(0, now, true, append([]byte{[]byte{0x65, 0x41}[min(n, 1)]}, bytes.Repeat([]byte{fill}, 1000)...)...)
		}
		alone, shares = begin(c), begin(c)
		shares.ShareFastStart()
		c.SendFrame(false, 1, now) // closes this fast start
		return c, alone, shares
	}
	_, alone, slow := crowd(1)
	want, _ := readInterleaved(alone, 1<<20)
	b := slow.Peek(5000)
	got := append(bytes.Clone(b), slow.Advance(len(b))...)
	for fill := range byte(5) {
		_, _, other := crowd(2 + fill)
		readInterleaved(other, 1<<20)
	}
	if rest, _ := readInterleaved(slow, 1<<20); !bytes.Equal(append(got, rest...), want) {
		t.Error("the shared cache changed while it was being read")
	}
	if slow.shared != nil {
		t.Error("the shared cache was not released")
	}
	_, _, gone := crowd(9)
	q := gone.shared
	if gone.Stop(); q.cache.slab != nil {
		t.Error("Stop did not release the shared cache")
	}
}

// When all shared slabs are in use, a viewer rewrites its fast start itself.
func TestSharedFastStartsAreBounded(t *testing.T) {
	slabsInUse.Add(maxSlabsInUse)
	defer slabsInUse.Add(-maxSlabsInUse)
	c, now := newCamera(t, avSDP), time.Now()
	c.newEpoch(now)
	c.SendFrame(true, 3, now)
	c.FindStart(StartInstant, now)
	r := c.NewReader()
	r.Start(c.FindStart(StartInstant, now))
	if r.ShareFastStart(); r.shared != nil || !r.NeedsRewrite() {
		t.Error("the viewer got a shared slab beyond the limit")
	}
}
