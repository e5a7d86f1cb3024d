package flow

import (
	"encoding/binary"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// Timestamp compression preserves the presentation order of B-frames.
func TestFastStartKeepsPTSOrder(t *testing.T) {
	b := gopCatchUp{lastPTS: 5000} // earlier timestamps wrap around
	order := []uint32{
		b.lastPTS - 180000, b.lastPTS - 172800, b.lastPTS - 176400, b.lastPTS - 165600, b.lastPTS - 169200,
		b.lastPTS - 3600, b.lastPTS,
	}
	for _, x := range order {
		for _, y := range order {
			before, after := int32(x-y), int32(b.compress(x)-b.compress(y))
			if (before < 0) != (after < 0) || (before == 0) != (after == 0) {
				t.Errorf("frames %d ticks apart are %d apart in the fast start", before, after)
			}
		}
	}
}

// A fast start that begins among B-frames keeps their order, also past the live edge, and gives all packets of a frame
// the same timestamp.
func TestFastStartWithBFrames(t *testing.T) {
	c := newCamera(t, avSDP)
	now := time.Now()
	c.newEpoch(now)
	const base = 1000000
	picture := func(shown uint32, kind byte, end bool) {
		c.TS[0] = base + 3600*shown
		c.Send(0, now, end, kind, 1, 2, 3)
	}
	picture(0, 0x65, true)
	picture(3, 0x41, true)
	picture(1, 0x01, true)
	picture(2, 0x01, false) // the first half of the frame
	o := c.FindStart(StartInstant, now)
	s := c.NewReader()
	s.Start(o)
	c.SendAudio(now)
	picture(2, 0x01, true)
	c.SendAudio(now)
	picture(6, 0x41, true)
	picture(4, 0x01, true)
	c.flushNow(now)
	var shown []uint32
	audio := 0
	for pkt, ch, rewrite := s.Next(); pkt != nil; pkt, ch, rewrite = s.Next() {
		if ch != 0 {
			audio++
			continue
		}
		ts := rtp.Timestamp(pkt)
		if rewrite {
			ts = s.catchUp.compress(ts)
		}
		shown = append(shown, ts)
	}
	if len(shown) != 7 || audio != 2 {
		t.Fatalf("got %d video and %d audio packets, want 7 and 2", len(shown), audio)
	}
	first, third, ahead, again := shown[2], shown[3], shown[1], shown[4]
	if third != again || int32(third-first) <= 0 || int32(ahead-third) <= 0 {
		t.Errorf("the 2nd, 3rd, 4th and 4th frames in decode order have PTS %d", shown[1:5])
	}
	if shown[5] != base+6*3600 || shown[6] != base+4*3600 {
		t.Errorf("frames after the fast start have PTS %d", shown[5:])
	}
}

// A fast start ends at the first later timestamp after the live edge, or when the source's clock is set back.
func TestFastStartEnd(t *testing.T) {
	b := gopCatchUp{end: 100, lastPTS: 1 << 31}
	f := func(offset int64, channel uint8, ts uint32, want bool) {
		t.Helper()
		pkt := make([]byte, rtp.HeaderLen)
		pkt[0] = 0x80
		binary.BigEndian.PutUint32(pkt[4:], ts)
		if got := b.endsAt(offset, channel, pkt); got != want {
			t.Errorf("over at %d, channel %d, %d ticks behind: %v", offset, channel, int32(ts-b.lastPTS), got)
		}
	}
	f(99, 0, b.lastPTS+1, false)
	f(100, 0, b.lastPTS, false)
	f(100, 0, b.lastPTS-3600, false)
	f(100, 0, b.lastPTS+1, true)
	f(100, 1, b.lastPTS+1, false)
	f(100, 2, b.lastPTS+1, false)
	f(100, 0, b.lastPTS-maxReorder-1, true)
}

// With two video tracks there is no timestamp compression, and each track starts at its keyframe.
func TestNoFastStartWithTwoVideoTracks(t *testing.T) {
	c := newCamera(t, sdpHeader+h264+"m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=control:trackID=1\r\n")
	now := time.Now()
	c.newEpoch(now)
	frameCount := func(n int, key bool) {
		for i := range n {
			kind := byte(0x41)
			if key && i == 0 {
				kind = 0x65
			}
			c.SendFrame(key && i == 0, 1, now)
			c.TS[1] += 3600
			c.Send(1, now, true, kind, 1, 2)
		}
	}
	frameCount(50, true)
	o := c.FindStart(StartInstant, now)
	s := c.NewReader()
	s.Start(o)
	frameCount(10, false)
	c.flushNow(now)
	var n [2]int
	for pkt, ch, rewrite := s.Next(); pkt != nil; pkt, ch, rewrite = s.Next() {
		if ch%2 == 1 {
			continue
		}
		if track := ch / 2; n[track] == 0 && (rtp.Payload(pkt)[0] != 0x65 || rewrite) {
			t.Errorf("track %d starts with % x, rewritten: %v", track, rtp.Payload(pkt)[:2], rewrite)
		}
		n[ch/2]++
	}
	if n != [2]int{60, 60} {
		t.Errorf("%d packets came, want 60 of each", n)
	}
}

func TestGOPThatIsCompressedTwiceKeepsItsFramesApart(t *testing.T) {
	c, now := newCamera(t, avSDP), time.Now()
	c.newEpoch(now)
	c.Send(0, now, true, 0x65, 1)
	sent := []uint32{c.TS[0]}
	for _, step := range []uint32{14, 14, 14, 3600, 3600} {
		c.TS[0] += step
		c.Send(0, now, true, 0x41, 1)
		sent = append(sent, c.TS[0])
	}
	c.flushNow(now)
	catchUp := c.FindStart(StartInstant, now).catchUp
	for i, ts := range sent[1:] {
		if step := catchUp.compress(ts) - catchUp.compress(sent[i]); step != 14 {
			t.Errorf("frame %d lasts %d ticks, want 14", i, step)
		}
	}
}
