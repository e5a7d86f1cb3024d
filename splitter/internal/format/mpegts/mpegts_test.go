package mpegts

import (
	"slices"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/media"
)

// packageAll returns all bursts of a clip.
func packageAll(t testing.TB, c *cliptest.Clip) (all []*PacketBurst) {
	t.Helper()
	p, err := newFed(c, c.Media)
	proxytest.Must(t, err)
	first := p.tracker.Newest()
	for p.Work(1000) {
	}
	p.Close()
	for b := first.Next(t.Context()); b != nil; b = b.Next(t.Context()) {
		all = append(all, b)
	}
	return all
}

// SMPTE 302M is 30 times the size of G.711. A second of it, which accumulates at low frame rates, is split into PES
// packets that fit the length field.
func TestS302MFitsPES(t *testing.T) {
	track := media.Tracks(cliptest.G711Tone(t, 0).Media)[0]
	for _, n := range []int{160, 320, 1000} { // samples per RTP packet
		a := newAudioStream(&track)
		for at := 0; at < 8000; at += n {
			pts, length := media.Time(int64(at), 8000), media.Time(int64(n), 8000)
			a.add(&media.Frame{Data: make([]byte, n), PTS: pts, Duration: length})
		}
		all := 0
		for _, c := range a.runs {
			if all += len(c.data); len(c.data) > maxRunSize {
				t.Errorf("RTP packets of %d bytes: a PES packet has %d bytes", n, len(c.data))
			}
		}
		if all != 8000*6*pairSize {
			t.Errorf("packets of %d bytes: a second has %d bytes", n, all)
		}
	}
}

// Audio is sent even if the track that carries the PCR has no packets.
func TestFirstTrackIsSilent(t *testing.T) {
	c := cliptest.G711Tone(t, 200)
	c.Media, c.First = slices.Repeat(c.Media, 2), slices.Repeat(c.First, 2)
	for i := range c.Packets {
		c.Packets[i].Track = 1
	}
	all := packageAll(t, c)
	if len(all) != 4 {
		t.Fatalf("%d bursts of 4 s, want one a second", len(all))
	}
	for i, b := range all {
		at := slices.IndexFunc(slices.Collect(slices.Chunk(b.Bytes, packetSize)), hasPCR)
		if at < 0 || b.At < 0 || i > 0 && b.At-all[i-1].At != time.Second {
			t.Errorf("burst %d is due at %v; its PCR is in packet %d", i, b.At, at)
		}
	}
}
