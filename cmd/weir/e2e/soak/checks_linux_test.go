//go:build e2e

package soak

import (
	"fmt"
	"io"
	"slices"
	"strings"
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
		rule := finding{viewer: v, what: what, size: size, at: after, position: after}.allowedBy(events)
		if (rule != nil) != want {
			t.Errorf("%s of %v, %v after %s: allowed by %v", what, size, after, atPeer, rule)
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
	v.kind = lowHLS
	f(true, freeze, pause, 5*time.Second, 4*time.Second)
	f(false, freeze, pause, 7*time.Second, 4*time.Second)
	f(false, freeze, gap, 2*time.Second, 9*time.Second)
}

// No event excuses a finding of any size, whatever its stream and viewer.
func TestEveryAllowanceHasALimit(t *testing.T) {
	b, p := &testbed{t: t, edges: []*edge{{}, {}, {}}}, &process{}
	for spec := range strings.SplitSeq(usualStreams, ",") {
		b.addStream(spec, 0)
	}
	sized := []symptom{
		gap, repeat, pause, stuck, mute, ptsBack, ptsJump, avOffset, delay, slip, date, disconnect, refused, pulls,
		pushes, fills,
	}
	for _, s := range b.streams {
		var events []*event
		for _, a := range deck {
			events = append(events,
				&event{step: step{action: a}, edge: b.edges[0], processes: []*process{p}, encoders: s.encoders})
		}
		for _, kind := range slices.Concat(liveKinds, pastKinds, []viewerKind{clip, platform, publisher, server}) {
			f := finding{viewer: viewer{s, kind, b.edges[0], slow}, process: p, isSwitch: true, isAtStart: true}
			f.size, f.count = 61*time.Second, 5
			for _, f.what = range sized {
				if a := f.allowedBy(events); a != nil {
					t.Fatalf("%q allows %v", a.name, f)
				}
			}
		}
	}
}

func TestAllowancesAreCounted(t *testing.T) {
	j := newJournal(io.Discard)
	for _, size := range []time.Duration{time.Second, 3 * time.Second, 2 * time.Second, time.Hour} {
		j.record(finding{viewer: viewer{stream: &stream{}, habit: slow}, what: gap, size: size})
	}
	if got := strings.Join(strings.Fields(j.formatUses()), " "); !strings.Contains(got, "slow viewer gap 3 3.00s") {
		t.Errorf("got %s", got)
	}
}
