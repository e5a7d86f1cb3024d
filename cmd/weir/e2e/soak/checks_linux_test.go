//go:build e2e

package soak

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// Every kind of live viewer, in every mode, notices the damaged and the foreign frames of a source.
func TestViewersNoticeBadFrames(t *testing.T) {
	b := newTestbed(t, 1, "rtmp:bad,cached:bad,relayed:bad")
	audience := b.audience("rtsp,rtmp,flv,ts,mp4,srt,hls,llhls,whep")
	b.start(audience)
	for _, v := range audience {
		for _, what := range []symptom{corrupt, foreign, gap, noKeyframe} {
			proxytest.WaitFor(t, fmt.Sprint(what, " at ", v.kind, " of ", v.stream.spec), func() bool {
				return b.hasFault(func(f finding) bool { return f.viewer == v && f.what == what })
			})
		}
	}
}

func TestCheckerNoticesBadTiming(t *testing.T) {
	// f plays 30 s, and lets deliver handle the frames after the first 10 s.
	f := func(want symptom, deliver func(c *checker, f frame)) {
		synctest.Test(t, func(t *testing.T) {
			s, j := &stream{frameSize: 100}, newJournal(io.Discard)
			c := &checker{viewer: viewer{stream: s, kind: liveFLV}, journal: j}
			for n := range 150 {
				<-time.After(time.Duration(n)*period[video] - j.now())
				for _, f := range s.burst(0, n) {
					if n < 50 {
						c.checkFrame(f.track, f.data, f.captured())
					} else {
						deliver(c, f)
					}
				}
			}
			if j.hasFault(func(f finding) bool { return want == "" || f.what == want }) != (want != "") {
				t.Errorf("want %q, got %v", want, j.faults)
			}
		})
	}
	shifted := func(by ...time.Duration) func(*checker, frame) {
		return func(c *checker, f frame) { c.checkFrame(f.track, f.data, f.captured()+by[f.track]) }
	}
	intact := shifted(0, 0)
	late := func(c *checker, f frame) {
		<-time.After(f.captured() + 2*time.Second - c.journal.now())
		intact(c, f)
	}
	f("", intact)
	f(avOffset, shifted(0, 200*time.Millisecond))
	f(ptsJump, shifted(time.Second, time.Second))
	f(ptsBack, shifted(-time.Second, -time.Second))
	f(pause, late)
	f(delay, late)
	f(slip, func(c *checker, f frame) { c.checkFrame(f.track, f.data, 2*f.captured()) })
	f(repeat, func(c *checker, f frame) {
		intact(c, f)
		intact(c, f)
	})
	f(date, func(c *checker, f frame) {
		c.setDate(c.journal.began)
		intact(c, f)
	})
	f(mute, func(c *checker, f frame) {
		if f.track == video {
			intact(c, f)
		}
	})
}

func TestOnlyTheManualExcuses(t *testing.T) {
	v := viewer{stream: &stream{encoders: []*encoder{{kind: camera}}}, kind: liveRTSP, edge: &edge{}}
	f := func(want bool, atPeer action, what symptom, size, after time.Duration) {
		t.Helper()
		events := []*event{{step: step{action: atPeer}, edge: &edge{index: 1}}}
		page := finding{viewer: v, what: what, size: size, at: after, position: after}.allowedBy(events)
		if (page != "") != want {
			t.Errorf("%s of %v, %v after %s: allowed by %q", what, size, after, atPeer, page)
		}
	}
	f(true, kill, pause, 2*time.Second, 0)
	f(false, kill, pause, 4*time.Second, 0)
	f(false, kill, pause, 2*time.Second, time.Minute)
	f(false, kill, disconnect, 0, 0)
	f(false, kill, corrupt, 0, 0)
	f(true, upgrade, gap, gop, 0)
	f(false, upgrade, gap, 2*gop, 0)
	f(false, reload, pause, 2*time.Second, 0)
}
