package flow

import (
	"testing"
	"time"
)

// Viewers start at a keyframe with its parameter sets, or at a recovery point if there are no keyframes. Each letter is
// a NAL unit: (S)PS, (P)PS, (K)eyframe, (p)redicted frame, (r)ecovery point, (I)-frame, which reads back as p. A space
// starts a new timestamp.
func TestRandomAccessPoints(t *testing.T) {
	payloads := map[rune][]byte{
		'S': {0x67, 0x42, 0, 30, 0x80}, 'P': {0x68, 0xce, 1}, 'K': {0x65, 0x88}, 'p': {0x41, 0x9a},
		'r': {0x06, 6, 1, 0xc4, 0x80}, 'I': {0x41, 0x88},
	}
	letters := map[byte]string{7: "S", 8: "P", 5: "K", 1: "p", 6: "r"}
	f := func(what, sends, passes, start string) {
		t.Helper()
		now := time.Now()
		c := newCamera(t, avSDP)
		all := startCursor(c.ring)
		c.newEpoch(now)
		for _, unit := range sends {
			if unit == ' ' {
				now = now.Add(40 * time.Millisecond)
				c.TS[0] += 3600
				continue
			}
			c.Send(0, now, false, payloads[unit]...)
		}
		c.flushNow(now)
		read := func(at ringCursor) (got string) {
			for _, p := range readPackets(&at, 0) {
				got += letters[p.bytes[12]&31]
			}
			return got
		}
		if got := read(all); got != passes {
			t.Errorf("%s: %q passes, want %q", what, got, passes)
		}
		at, waiting := c.ring.start()
		if got := read(at); waiting != (start == "") || got != start && !waiting {
			t.Errorf("%s: a viewer starts with %q, waits %v; want %q", what, got, waiting, start)
		}
	}
	f("one GOP", "SPK p p", "SPKpp", "SPKpp")
	f("sets before each frame", "SPK p SPp SPp", "SPKpSPpSPp", "SPKpSPpSPp")
	f("sets before a first frame that is no keyframe", "SPp p SPK p", "SPKp", "SPKp")
	f("sets with a time of their own", "SP K p SP K p", "SPKpSPKp", "SPKp")
	f("sets sent only once, before any decodable frame", "SP p p K p K p", "SPKpSPKp", "SPKp")
	f("refreshed bit by bit", "SPrp p p SPrp p", "SPrpppSPrpp", "SPrpp")
	f("only I-frames", "p SPI p p SPI p", "SPpppSPpp", "SPpp")
	f("an I-frame among keyframes", "SPK p I p", "SPKppp", "SPKppp")
	f("recovery points among keyframes", "SPK p rp p SPK p rp", "SPKprppSPKprp", "SPKprp")
}

// When the encoder changes within a session, viewers see one stream that resumes at the new encoder's first keyframe.
func TestEncoderIsReplaced(t *testing.T) {
	now := time.Now()
	c := newCamera(t, avSDP)
	at := startCursor(c.ring)
	c.newEpoch(now)
	c.SendFrame(true, 1, now)
	c.SendFrame(false, 1, now.Add(40*time.Millisecond))
	c.ID, c.Seq[0], c.TS[0] = 77, 40000, 1<<30
	c.SendFrame(false, 1, now.Add(time.Second)) // undecodable
	c.SendFrame(true, 1, now.Add(1040*time.Millisecond))
	got := readPackets(&at, 0)
	if len(got) != 3 {
		t.Fatalf("%d packets, want 3", len(got))
	}
	if d := got[2].ts - got[1].ts; got[2].seq != got[1].seq+1 || got[2].ssrc != got[1].ssrc || d < 85000 || d > 95000 {
		t.Errorf("sequence number %d after %d, timestamp step %d", got[2].seq, got[1].seq, d)
	}
}
