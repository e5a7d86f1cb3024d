package admission

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/proxytest"
)

func TestViewersBehind(t *testing.T) {
	type scene struct {
		protocol              string
		viewers, slow, rounds int
		isOriginSlow          bool
	}
	f := func(s scene, want bool) {
		synctest.Test(t, func(t *testing.T) {
			g := newTestGate(t)
			text, files := flatOrigin("/a/cam.m3u8")
			g.streams.Add("/a/cam.m3u8", []byte(text))
			recorder := outcome.New(outcome.Config{RecordSendTime: g.RecordSendTime})
			lag := func(v *proxy.Viewer, ticket proxy.Ticket) {
				if s.protocol != "http" {
					ticket.RecordLag()
					return
				}
				rec := outcome.NewRecord(v)
				rec.Status, rec.Bytes, rec.Trace = 200, 1e6, new(outcome.Trace)
				rec.Trace.BeginAttempt("origin", false)
				rec.Trace.AwaitBody(time.Time{})
				if s.isOriginSlow {
					rec.Trace.AwaitBody(time.Now())
				}
				time.AfterFunc(3*time.Second, func() { recorder.Add(&rec) })
			}
			for i := range s.viewers {
				v := proxytest.NewViewer(s.protocol, files[0], i)
				ticket, err := recorder.Gate(g).Admit(t.Context(), v)
				proxytest.Must(t, err)
				for round := 0; round < s.rounds && i < s.slow; round++ {
					time.AfterFunc(time.Duration(round)*6*time.Second, func() { lag(v, ticket) })
				}
			}
			for range 20 {
				g.slots.sample(<-time.After(sampleInterval))
			}
			got := g.Alerts()
			if hasAlert := len(got) == 1 && strings.Contains(got[0].Message, "-admission.bandwidth"); hasAlert != want {
				t.Errorf("%+v: %v", s, got)
			}
			<-time.After(behindTTL)
			if got := g.Alerts(); got != nil {
				t.Errorf("%+v, afterward: %v", s, got)
			}
		})
	}
	for _, protocol := range []string{"http", "rtmp"} {
		f(scene{protocol: protocol, viewers: 30, slow: 20, rounds: 3}, true)
		f(scene{protocol: protocol, viewers: 30, slow: 12, rounds: 3}, false)
		f(scene{protocol: protocol, viewers: 5, slow: 5, rounds: 3}, false)
		f(scene{protocol: protocol, viewers: 30, slow: 30, rounds: 1}, false)
	}
	f(scene{protocol: "http", viewers: 30, slow: 30, rounds: 3, isOriginSlow: true}, false)
}

func TestPlaybackClock(t *testing.T) {
	f := func(name string, interval, sendTime time.Duration, want bool) {
		var c playbackClock
		now, got := time.Now(), false
		for range 20 {
			now = now.Add(interval)
			got = c.add(now, 2*time.Second, sendTime) || got
		}
		if got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
	f("a full link behind large socket buffers", 2700*time.Millisecond, time.Second, true)
	f("a link that just suffices", 2*time.Second, 1800*time.Millisecond, false)
	f("a slow encoder", 2700*time.Millisecond, 0, false)
}
