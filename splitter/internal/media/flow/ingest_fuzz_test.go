package flow

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// FuzzIngest checks that, whatever a source sends, the ring holds whole interleaved frames in order and every viewer
// gets a valid start point.
func FuzzIngest(f *testing.F) {
	f.Add([]byte("\x00\x00\x20\x65\x00\x02\x20\x01\x03\x00\x00\x00\x10\x41"))
	f.Add([]byte{
		0, 0, 40, 0xb0, 96, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0xbe, 0xde, 0, 1, 0x10, 1, 0, 0, 0x65, 1, 4, 9, 2, 3, 5, 3,
	})
	f.Add(slices.Repeat([]byte{
		0, 2, 200, 0x80, 224, 0, 1, 255, 255, 255, 255, 0, 0, 0, 0, 0x65, 6, 1, 1, 2, 3, 4, 5, 6, 7, 8,
	}, 30))
	f.Fuzz(func(t *testing.T, script []byte) {
		c := newCamera(t, silentSDP)
		first := startCursor(c.ring)
		at, now := first, time.Now()
		c.newEpoch(now)
		for len(script) >= 3 {
			op, track, n := script[0]%8, int(script[1]%4), int(script[2])
			script = script[3:]
			arg := script[:min(n, len(script))]
			script = script[len(arg):]
			now = now.Add(time.Duration(n*n) * time.Millisecond)
			fuzzStep(c, op, track, arg, now)
			checkStartPoint(t, c, now)
		}
		c.flush(now)
		checkRing(t, c, first, at)
	})
}

func fuzzStep(c *camera, op byte, track int, arg []byte, now time.Time) {
	switch op {
	case 4:
		c.reconnect(now)
	case 5:
		c.SourceLost()
	case 6:
		if len(arg) >= 8 {
			c.SenderReport(track%3, binary.BigEndian.Uint64(arg), uint32(len(arg))<<28)
		}
	case 7:
		c.expire()
	case 3: // a well-formed frame
		c.SendFrame(len(arg)%2 == 0, 1+len(arg)/8, now)
	default:
		c.Packet(track, arg, now)
	}
}

// checkStartPoint checks that a start point lies within the ring and gives the sequence numbers of the first packets.
func checkStartPoint(t *testing.T, c *camera, now time.Time) {
	t.Helper()
	o := c.FindStart(StartBurst, now)
	if o.waiting {
		if o.at != (ringCursor{}) {
			t.Fatal("a waiting viewer has a position")
		}
		return
	}
	if at := o.at.offset(); at > c.ring.head.Load().offset() || at < 0 {
		t.Fatalf("a viewer starts at %d of %d", at, c.ring.head.Load().offset())
	}
	at := o.at
	for _, p := range readPackets(&at) {
		to := &o.Tracks[p.ch/2]
		if p.ch%2 == 0 && to.Known {
			if to.Seq != p.seq {
				t.Fatalf("track %d starts at %d, but RTP-Info has %d", p.ch/2, p.seq, to.Seq)
			}
			to.Known = false
		}
	}
}

// checkRing checks that reading by bytes and by packets agree, and that every packet has its track's SSRC.
func checkRing(t *testing.T, c *camera, byRun, byPacket ringCursor) {
	t.Helper()
	var stream []byte
	for {
		b, after := byRun.contiguous(1500)
		if byRun = after; len(b) == 0 {
			break
		}
		stream = append(stream, b...)
	}
	for {
		pkt, ch, after := byPacket.packet()
		if byPacket = after; pkt == nil {
			break
		}
		if n := len(pkt) + headerLen; len(stream) < n || stream[0] != '$' || stream[1] != ch ||
			int(binary.BigEndian.Uint16(stream[2:])) != len(pkt) || string(stream[headerLen:n]) != string(pkt) {
			t.Fatalf("frame of %d bytes on channel %d reads as % x", len(pkt), ch, stream[:min(len(stream), 16)])
		}
		stream = stream[len(pkt)+headerLen:]
		if want := c.tracks[ch/2].num.SSRC; ch%2 == 0 && (!rtp.Valid(pkt) || rtp.SSRC(pkt) != want) {
			t.Fatalf("packet % x of track %d, want SSRC %08x", pkt[:min(12, len(pkt))], ch/2, want)
		}
	}
	if len(stream) != 0 || byRun.offset() != byPacket.offset() {
		t.Fatalf("%d bytes are left, at %d and %d", len(stream), byRun.offset(), byPacket.offset())
	}
}
