package outcome

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Twenty viewers request a segment of 2 s each 2 s, or as soon as they have the last one. wait passes the time of the
// ith request.
func TestLateSegments(t *testing.T) {
	const alert = `origin_slow "/live" viewers wait for the origin (o:80)`
	f := func(name, path string, isWanted bool, wait func(tr *Trace, i int)) {
		synctest.Test(t, func(t *testing.T) {
			r := newRecorder()
			r.cfg.LiveSegmentDuration = func(path string) time.Duration {
				return map[string]time.Duration{"/live/1.ts": 2 * time.Second}[path]
			}
			for i, began := 0, time.Now(); time.Since(began) < 5*time.Minute; i++ {
				rec := response(path, 200)
				wait(rec.Trace, i)
				for range 20 {
					r.Add(rec)
					serve(r, "/live/i.m3u8", 2)
				}
				<-time.After(2*time.Second - time.Since(rec.Start))
				got := alertsOf(r)
				isRight := strings.HasPrefix(got, alert) == isWanted && strings.Count(got, "\n") <= 1
				isEarly := got == "" && time.Since(began) < 20*time.Second
				if !isRight && !isEarly {
					t.Fatalf("%s: %q after %v", name, got, time.Since(began))
				}
			}
			<-time.After(windowDuration)
			if got := alertsOf(r); got != "" {
				t.Errorf("%s: %q afterward", name, got)
			}
		})
	}
	header := func(d time.Duration) func(*Trace, int) {
		return func(tr *Trace, _ int) {
			tr.BeginAttempt("o:80", false)
			<-time.After(d)
			tr.SetSupplier("o:80", false)
		}
	}
	body := func(perRead, perWrite time.Duration) func(*Trace, int) {
		return func(tr *Trace, _ int) {
			for range 10 {
				tr.AwaitBody(time.Now())
				<-time.After(perRead)
				tr.AwaitBody(time.Time{})
				<-time.After(perWrite)
			}
		}
	}
	f("a slow header", "/live/1.ts", true, header(3*time.Second))
	f("a slow body", "/live/1.ts", true, body(300*time.Millisecond, 0))
	f("the slow body of a prefetch", "/live/1.ts", true, func(tr *Trace, i int) {
		tr.SetSupplier("", false)
		tr.JoinBody(response("/live/1.ts", 200).Trace)
		body(300*time.Millisecond, 0)(tr, i)
	})
	f("slow viewers", "/live/1.ts", false, body(time.Millisecond, time.Second))
	f("a slow disk", "/live/1.ts", false, func(tr *Trace, i int) {
		tr.SetSupplier("", false)
		body(300*time.Millisecond, 0)(tr, i)
	})
	f("segments are sent as they are encoded", "/live/1.ts", false, body(215*time.Millisecond, 0))
	f("no listed segment", "/live/part.ts", false, header(3*time.Second))
	f("a slow response each half minute", "/live/1.ts", false, func(tr *Trace, i int) {
		if i%15 == 0 {
			header(6*time.Second)(tr, i)
		}
	})
}
