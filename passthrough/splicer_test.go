package passthrough

import (
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// newTestTrack returns a track whose most recent packet is last.
func newTestTrack(kind, encoding string, rate int, last sentRTPHeader) *track {
	t := &track{}
	t.media = sdp.Media{Type: kind, Format: sdp.Format{Encoding: encoding, ClockRate: rate, PayloadType: 96}}
	t.last = last
	return t
}

// twoTracks returns a session with 90 kHz video and 48 kHz audio whose last packets both arrived at now.
func twoTracks(now time.Time) (s *session, video, audio *track) {
	video = newTestTrack("video", "H264", 90000, sentRTPHeader{at: now, ssrc: 1, seq: 10, ts: 1000})
	audio = newTestTrack("audio", "OPUS", 48000, sentRTPHeader{at: now, ssrc: 2, seq: 65535, ts: 0xfffffff0})
	return &session{tracks: []*track{video, audio}}, video, audio
}

// All tracks resume after the same gap. Video waits for a keyframe, and audio does not.
func TestSplicerGap(t *testing.T) {
	now := time.Now()
	s, video, audio := twoTracks(now)
	s.beginSplice(now)
	f := func(tr *track, after time.Duration, seq uint16, ts uint32, unit byte, wantSeq uint16, wantTS uint32) {
		t.Helper()
		pkt := rtpPacket(99, seq, ts, unit)
		_, ok := tr.splicer.rewrite(pkt, now.Add(after))
		if !ok {
			pkt = rtpPacket(0, 0, 0, 0)
		}
		if rtp.Seq(pkt) != wantSeq || rtp.Timestamp(pkt) != wantTS || ok && rtp.SSRC(pkt) != tr.last.ssrc {
			t.Errorf("packet %d, %d after %v: %d, %d of %d; want %d, %d", seq, ts, after, rtp.Seq(pkt),
				rtp.Timestamp(pkt), rtp.SSRC(pkt), wantSeq, wantTS)
		}
	}
	f(video, 1*time.Second, 500, 777, nalSlice, 0, 0)
	f(audio, 1*time.Second, 7, 70, 0, 0, 48000-16)
	f(video, 2*time.Second, 501, 3777, nalIDR, 11, 181000)
	f(audio, 2*time.Second, 9, 48070, 0, 2, 96000-16) // the loss of packet 8 remains visible
	f(video, 2*time.Second, 503, 6777, nalSlice, 13, 184000)
	f(video, 2*time.Second, 502, 3777, nalSlice, 12, 181000) // arrives out of order
	s.beginSplice(now.Add(3 * time.Second))                  // second failover
	f(audio, 4*time.Second, 1000, 5, 0, 3, 4*48000-16)
	f(video, 4*time.Second, 0, 5, nalIDR, 14, 4*90000+1000+3000)
}

// Timestamps increase even if the new origin's first packet arrives without any delay.
func TestSplicerTimestampsAdvance(t *testing.T) {
	now := time.Now()
	s, video, _ := twoTracks(now)
	s.beginSplice(now)
	pkt := rtpPacket(99, 1, 1, nalIDR)
	if _, ok := video.splicer.rewrite(pkt, now); !ok || rtp.Timestamp(pkt) != 1001 {
		t.Errorf("timestamp %d, passes %v", rtp.Timestamp(pkt), ok)
	}
}

// New media starts after the end of the old, even with B-frames or multi-frame audio packets, and all tracks shift by
// the same amount.
func TestSplicerAvoidsOverlap(t *testing.T) {
	now := time.Now()
	s, video, audio := twoTracks(now)
	for _, ts := range []uint32{1000, 1000 + 3*3600, 1000 + 3600, 1000 + 2*3600} {
		video.observe(rtpPacket(1, 0, ts, nalSlice))
	}
	for i := range uint32(5) {
		audio.observe(rtpPacket(2, 0, (i-4)*4096-16, 0)) // 85 ms per packet
	}
	s.beginSplice(now)
	sound, picture := rtpPacket(99, 1, 5, 0), rtpPacket(98, 1, 70, nalIDR)
	at := now.Add(10 * time.Millisecond)
	audio.splicer.rewrite(sound, at)
	video.splicer.rewrite(picture, at)
	if got, want := rtp.Timestamp(sound), uint32(4096-16); got != want {
		t.Errorf("audio at %d, want %d, where the last packet ends", got, want)
	}
	// 10 ms of elapsed time, plus the 75.3 ms by which audio was shifted.
	if got, want := rtp.Timestamp(picture), uint32(1000+3*3600+900+6779); got != want {
		t.Errorf("video at %d, want %d, shifted like the audio", got, want)
	}
}

// The first packets match the announced RTP-Info, even though a different origin sends them.
func TestSplicerKeepsRTPInfo(t *testing.T) {
	now := time.Now()
	video, audio := newTestTrack("video", "H264", 90000, sentRTPHeader{}),
		newTestTrack("audio", "OPUS", 48000, sentRTPHeader{})
	s := &session{tracks: []*track{video, audio}}
	video.announced, video.ssrc = rtpInfoPosition{now, 500, 9000}, 7
	audio.announced = rtpInfoPosition{now, 65535, 0xfffffff0}
	s.beginSplice(now)
	f := func(tr *track, seq uint16, ts uint32, unit byte, ssrc uint32, wantSeq uint16, wantTS uint32) {
		t.Helper()
		pkt := rtpPacket(99, seq, ts, unit)
		if _, ok := tr.splicer.rewrite(pkt, now.Add(time.Second)); !ok || rtp.SSRC(pkt) != ssrc ||
			rtp.Seq(pkt) != wantSeq || rtp.Timestamp(pkt) != wantTS {
			t.Errorf("passes %v: %d, %d of %d; want %d, %d of %d", ok, rtp.Seq(pkt), rtp.Timestamp(pkt), rtp.SSRC(pkt),
				wantSeq, wantTS, ssrc)
		}
	}
	f(video, 1, 4711, nalIDR, 7, 500, 99000)
	f(audio, 2, 4711, 0, 99, 65535, 48000-16)
	f(audio, 3, 4712, 0, 99, 0, 48001-16)
}

// If the new origin starts with buffered video and live audio, sender reports or RTP-Info keep the tracks in sync.
func TestSplicerSyncsTracks(t *testing.T) {
	f := func(tell func(video, audio *rtpSplicer)) {
		t.Helper()
		now := time.Now()
		s, video, audio := twoTracks(now)
		s.beginSplice(now)
		tell(video.splicer, audio.splicer)
		at := now.Add(2 * time.Second)
		sound, picture := rtpPacket(99, 1, 48000, 0), rtpPacket(98, 1, 0, nalIDR) // audio at 1 s, video at 0 s
		audio.splicer.rewrite(sound, at)
		video.splicer.rewrite(picture, at)
		if got := rtp.Timestamp(sound); got != 2*48000-16 {
			t.Errorf("audio at %d", got)
		}
		if got := rtp.Timestamp(picture); got != 90000+1000 {
			t.Errorf("video at %d, want %d", got, 90000+1000)
		}
	}
	f(func(video, audio *rtpSplicer) {
		ntp := time.Unix(1e9, 0)
		video.rewriteRTCP(senderReport(98, ntp, 0))
		audio.rewriteRTCP(senderReport(99, ntp.Add(time.Second), 48000))
	})
	f(func(video, audio *rtpSplicer) {
		video.info, audio.info = rtpClockAnchor{known: true}, rtpClockAnchor{known: true}
	})
}

// A difference between the origins' NTP clocks causes no jump in sender reports and keeps the tracks in sync. A small
// difference is slewed away gradually.
func TestSplicerSlewsNTP(t *testing.T) {
	f := func(off, want time.Duration) {
		t.Helper()
		now, ntp := time.Now(), time.Unix(1e9, 0)
		s, video, audio := twoTracks(now)
		video.lastReport = rtpClockAnchor{true, ntp, 1000}
		s.beginSplice(now)
		// report returns the offset of a track's sender report from the timeline before the failover.
		report := func(tr *track, after time.Duration) time.Duration {
			r := senderReport(50, ntp.Add(off+2*time.Second+after),
				uint32(after*time.Duration(tr.media.ClockRate)/time.Second))
			tr.splicer.rewriteRTCP(r)
			_, got, _, _ := rtp.ParseSenderReport(r)
			return rtp.FromNTP(got).Sub(ntp.Add(2*time.Second + after))
		}
		for _, tr := range []*track{video, audio} {
			tr.splicer.rewrite(rtpPacket(50, 1, 0, nalIDR), now.Add(2*time.Second))
			if d := report(tr, 0); d.Abs() > time.Microsecond {
				t.Errorf("%v apart: the first report is %v off", off, d)
			}
		}
		last := time.Duration(0)
		for i := range 200 {
			after := time.Duration(i+1) * 5 * time.Second
			d := report(video, after)
			if (d-last).Abs() > slewStep+time.Microsecond || (report(audio, after)-d).Abs() > time.Microsecond {
				t.Errorf("%v apart: reports step from %v to %v", off, last, d)
			}
			last = d
		}
		if (last - want).Abs() > time.Microsecond {
			t.Errorf("%v apart: in the end reports are %v off, want %v", off, last, want)
		}
	}
	f(0, 0)
	f(100*time.Millisecond, 100*time.Millisecond)
	f(-15*time.Millisecond, -15*time.Millisecond)
	f(-time.Hour, 0)
	f(time.Minute, 0)
}

// An SSRC change at the origin is spliced like a failover, but a retransmission stream is not mistaken for one.
func TestSplicerSSRCChange(t *testing.T) {
	now := time.Now()
	s, video, _ := twoTracks(now)
	s.beginSplice(now)
	f := func(ssrc uint32, seq uint16, kind byte, unit byte, want uint16) {
		t.Helper()
		pkt := rtpPacket(ssrc, seq, 5, unit)
		pkt[1] = kind
		if _, ok := video.splicer.rewrite(pkt, now.Add(time.Second)); ok != (want != 0) ||
			ok && (rtp.Seq(pkt) != want || rtp.SSRC(pkt) != 1) {
			t.Errorf("packet %d of %d: passes %v as %d of %d, want %d", seq, ssrc, ok, rtp.Seq(pkt),
				rtp.SSRC(pkt), want)
		}
	}
	f(50, 100, 96, nalIDR, 11)
	f(51, 7, 97, nalSlice, 0)
	f(50, 101, 96, nalSlice, 12)
	f(52, 9, 96, nalSlice, 0)
	f(52, 10, 96, nalIDR, 13)
}

// Video without a recognizable keyframe passes after keyframeTimeout.
func TestSplicerKeyframeTimeout(t *testing.T) {
	now := time.Now()
	s, video, _ := twoTracks(now)
	s.beginSplice(now)
	if _, ok := video.splicer.rewrite(rtpPacket(9, 1, 1, nalSlice), now.Add(keyframeTimeout-1)); ok {
		t.Error("passes early")
	}
	if _, ok := video.splicer.rewrite(rtpPacket(9, 2, 1, nalSlice), now.Add(keyframeTimeout)); !ok {
		t.Error("does not pass")
	}
}

func FuzzSplicer(f *testing.F) {
	f.Add([]byte{}, []byte{})
	f.Add(rtpPacket(9, 1, 1, nalIDR), senderReport(9, time.Unix(1e9, 0), 1))
	f.Fuzz(func(t *testing.T, pkt, report []byte) {
		now := time.Unix(1e9, 0)
		s, video, audio := twoTracks(now)
		s.beginSplice(now)
		for i, tr := range []*track{video, audio, video} {
			seq, ts := tr.splicer.num.Last()
			b := append([]byte(nil), pkt...)
			first := !tr.splicer.started
			if _, ok := tr.splicer.rewrite(b, now.Add(time.Duration(i)*time.Second)); ok {
				if rtp.SSRC(b) != tr.last.ssrc {
					t.Fatalf("SSRC %d", rtp.SSRC(b))
				}
				if first && (rtp.Seq(b) != seq+1 || int32(rtp.Timestamp(b)-ts) <= 0) {
					t.Fatalf("%d, %d after %d, %d", rtp.Seq(b), rtp.Timestamp(b), seq, ts)
				}
			}
			r := append([]byte(nil), report...)
			tr.splicer.rewriteRTCP(r)
			tr.splicer.rewriteFeedback(1, r)
		}
	})
}

// BenchmarkSplicer measures the extra cost per packet after a failover.
func BenchmarkSplicer(b *testing.B) {
	now := time.Now()
	s, video, _ := twoTracks(now)
	s.beginSplice(now)
	pkt := append(rtpPacket(9, 1, 1, nalIDR), make([]byte, 1200)...)
	in := append([]byte(nil), pkt[:rtp.HeaderLen]...)
	b.ReportAllocs()
	for b.Loop() {
		copy(pkt, in)
		video.splicer.rewrite(pkt, time.Now())
	}
}
