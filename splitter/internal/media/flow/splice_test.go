package flow

import (
	"bytes"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// A viewer that moves to another flow gets continuous sequence numbers and timestamps, also in sender reports.
func TestSpliceContinuesNumbering(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	one, other := newCamera(t, sdpHeader+h264), newCamera(t, sdpHeader+h264)
	one.newEpoch(now)
	other.newEpoch(now)
	for range 20 { // puts this flow ahead of the other
		one.SendFrame(true, 3, now)
	}
	other.SendFrame(true, 2, now)
	other.SendFrame(false, 2, now)
	r := one.NewReader()
	if !r.Ready() {
		t.Fatal("there is no keyframe")
	}
	first, _, _ := r.Next()
	seq, ts := rtp.Seq(first), rtp.Timestamp(first)
	next := r.Positions()
	if next[0].Seq != seq+1 || int32(next[0].Timestamp-ts) <= 0 {
		t.Fatalf("sequence number %d at %d is followed by %+v", seq, ts, next[0])
	}
	r.Stop()
	if r.Positions() != nil {
		t.Error("a stopped reader has positions")
	}
	o := other.FindStart(StartBurst, now)
	o.ContinueFrom(next)
	if got := o.Tracks[0]; got.Seq != next[0].Seq || int32(got.Timestamp-next[0].Timestamp) < 0 {
		t.Errorf("the other flow begins with sequence number %d at %d, want %+v or later", got.Seq,
			got.Timestamp, next[0])
	}
	r.Start(o)
	for want := next[0].Seq; r.More(); {
		pkt, ch, changed := r.Next()
		if !changed || !r.NeedsRewrite() {
			t.Fatal("a packet goes out as it stands in the ring")
		}
		own := bytes.Clone(pkt)
		r.Restamp(own)
		if ch%2 == 1 {
			continue
		}
		if rtp.Seq(own) != want || rtp.Timestamp(own)-rtp.Timestamp(pkt) != o.splice.offsets[0].Timestamp {
			t.Fatalf("sequence number %d at %d, want %d", rtp.Seq(own), rtp.Timestamp(own), want)
		}
		want++
	}
	report := rtp.SenderReport{SSRC: 1, Time: now, RTP: 1000}.Append(nil, "x")
	o.splice.rewrite(1, report)
	if _, _, stamp, _ := rtp.ParseSenderReport(report); stamp != 1000+o.splice.offsets[0].Timestamp {
		t.Errorf("a report names %d, want %d more than 1000", stamp, o.splice.offsets[0].Timestamp)
	}
}

// A viewer that leaves during its fast start has received no audio yet. Its audio position is the one from RTP-Info,
// not that of the omitted packets.
func TestPositionsDuringFastStart(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	c := newCamera(t, avSDP)
	c.newEpoch(now)
	for n := range 3 {
		c.SendFrame(n == 0, 2, now)
		c.SendAudio(now)
	}
	c.flushNow(now)
	o := c.FindStart(StartInstant, now)
	r := c.NewReader()
	r.Start(o)
	wants := func(picture, audio uint16) {
		t.Helper()
		if got := r.Positions(); got[0].Seq != picture || got[1].Seq != audio {
			t.Errorf("video continues at sequence number %d and audio at %d, want %d and %d", got[0].Seq,
				got[1].Seq, picture, audio)
		}
	}
	wants(o.Tracks[0].Seq, o.Tracks[1].Seq)
	r.Next()
	wants(o.Tracks[0].Seq+1, o.Tracks[1].Seq)
	c.SendAudio(now)
	c.flushNow(now)
	for r.More() {
		r.Next()
	}
	wants(o.Tracks[0].Seq+6, o.Tracks[1].Seq+1)
}
