package uplink

import (
	"errors"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
)

// A testPull reports the samples of a stream until it is ended.
type testPull struct {
	*Stream
	isLingering atomic.Bool
	ended       chan error
}

// pull starts a stream with a bit rate in Mbit/s. speed returns the seconds of media that arrive per second, given the
// age and the lag of the stream. If it is nil, the stream keeps time.
func (l *testLink) pull(name string, bitrate float64, speed func(age, lag time.Duration) float64) *testPull {
	p := &testPull{Stream: l.NewStream(Config{Name: name, Path: name, CanEnd: true}), ended: make(chan error, 1)}
	l.wg.Go(func() {
		defer p.Close()
		var s Sample
		for began := time.Now(); proxy.Sleep(l.t.Context(), sampleInterval); {
			age, step := time.Since(began), sampleInterval
			if speed != nil {
				step = min(time.Duration(speed(age, age-s.Position)*float64(step)), age-s.Position)
			}
			if step > 0 {
				s.Arrived = time.Now()
			}
			s.Position += step
			s.Bytes, s.IsLingering = int(bitrate*mbit*step.Seconds()), p.isLingering.Load()
			if err := p.Observe(s); err != nil {
				p.ended <- err
				return
			}
		}
	})
	return p
}

func (l *testLink) linger(speed func(age, lag time.Duration) float64) *testPull {
	p := l.pull("/lingering", 4, speed)
	p.isLingering.Store(true)
	return p
}

func (l *testLink) wantRefusal(what string, err error, want bool) {
	l.t.Helper()
	if isRefused := err != nil && proxy.Refused(err).Reason == proxy.NoBandwidth; isRefused != want {
		l.t.Errorf("%s: got %v, want a refusal: %v", what, err, want)
	}
}

// heldWithin returns for how long background transfers wait in the coming time.
func (l *testLink) heldWithin(d time.Duration) (held time.Duration) {
	for range d / sampleInterval {
		time.Sleep(sampleInterval)
		if l.isHolding() {
			held += sampleInterval
		}
	}
	return held
}

func constantSpeed(speed float64) func(_, _ time.Duration) float64 {
	return func(_, _ time.Duration) float64 { return speed }
}

func TestAdmission(t *testing.T) {
	simulate(t, 10e6, func(l *testLink) {
		ctx := l.t.Context()
		start := func(name string, bitrate float64, wantWait, wantRefusal bool) *testPull {
			l.t.Helper()
			began, p := time.Now(), l.pull(name, bitrate, nil)
			l.wantRefusal(name, p.AwaitVerdict(ctx), wantRefusal)
			if waited := time.Since(began); waited > 0 != wantWait {
				l.t.Errorf("%s waited for %v", name, waited)
			}
			time.Sleep(3 * time.Second)
			return p
		}
		a, b := start("/a", 4, false, false), start("/b", 4, false, false)
		start("/c", 4, true, true)
		radio := start("/radio", 0.3, true, false)
		if err := l.Admit(ctx, "/c"); err == nil || !strings.Contains(err.Error(), "needs 4.00 Mbit/s") {
			l.t.Errorf("the second attempt: %v", err)
		}
		b.isLingering.Store(true)
		l.wantRefusal("in place of a lingering stream", l.Admit(ctx, "/c"), false)
		c := start("/c", 4, false, false)
		if err := <-b.ended; !errors.Is(err, ErrLingering) {
			l.t.Errorf("the lingering stream ended with %v", err)
		}
		moved := l.pull("/moved", 4, nil)
		moved.Reconnect(false)
		l.SetBandwidth(1e6)
		time.Sleep(time.Minute)
		for _, p := range []*testPull{a, radio, c, moved} {
			if len(p.ended) > 0 {
				l.t.Errorf("%s has ended: %v", p.Name, <-p.ended)
			}
		}
	})
}

func TestAsManyStreamsAsFitSurviveAJointStart(t *testing.T) {
	for bandwidth, want := range map[proxy.BitRate]int{0: 30, 100e6: 22} {
		simulate(t, bandwidth, func(l *testLink) {
			var all []*testPull
			for i := range 30 {
				all = append(all, l.pull(strconv.Itoa(i), 4, constantSpeed(0.8)))
			}
			time.Sleep(time.Minute)
			running := 0
			for _, p := range all {
				running += 1 - len(p.ended)
			}
			if running != want {
				l.t.Errorf("%d streams run with %v, want %d", running, bandwidth, want)
			}
		})
	}
}

func TestCongestedStreamGetsTheLink(t *testing.T) {
	simulate(t, 0, func(l *testLink) {
		speed := func(age, lag time.Duration) float64 {
			if lag > 1500*time.Millisecond {
				l.t.Errorf("%v behind after %v", lag, age)
			}
			if age < 3*time.Second || l.isHolding() {
				return 1.2
			}
			return 0.5
		}
		l.pull("/a", 4, speed)
		lingering, warm := l.linger(speed), l.download(proxy.BackgroundDemand())
		viewer := l.download(new(proxy.Demand))
		time.Sleep(30 * time.Second)
		if len(lingering.ended) == 0 || len(l.Delays()) > 0 {
			l.t.Errorf("%d lingering pulls have ended; alerts: %v", len(lingering.ended), l.Delays())
		}
		if warm.Load() > viewer.Load()/2 || viewer.Load() < 29*100*mbit {
			l.t.Errorf("warming got %d bytes, and a viewer %d", warm.Load(), viewer.Load())
		}
	})
}

func TestSlowSourceCostsOthersNothing(t *testing.T) {
	f := func(name string, maxHeld time.Duration, wantLag float64, speed func(age, lag time.Duration) float64) {
		simulate(t, 0, func(l *testLink) {
			lingering := l.linger(nil)
			l.read(proxy.BackgroundDemand(), 1<<40, 1)
			l.pull("/a", 4, speed)
			if held := l.heldWithin(10 * time.Minute); held > maxHeld || len(lingering.ended) > 0 {
				l.t.Errorf("%s: held for %v, and ended %d lingering pulls", name, held, len(lingering.ended))
			}
			alerts := l.Delays()
			if alerts[stream.Key{Path: "/a"}].Lag != wantLag || len(alerts) > 0 != (wantLag > 0) {
				l.t.Errorf("%s: alerts %v, want %v s", name, alerts, wantLag)
			}
		})
	}
	f("half speed", 5*time.Second, 300, constantSpeed(0.5))
	f("slightly slow", 5*time.Second, 30, constantSpeed(0.95))
	f("a pause, and then slow", 5*time.Second, 62, func(age, _ time.Duration) float64 {
		if age > sampleInterval && age <= sampleInterval+2*time.Second {
			return 0
		}
		return 0.9
	})
	f("slow after a minute", 5*time.Second, 108, func(age, _ time.Duration) float64 {
		if age < time.Minute {
			return 1
		}
		return 0.8
	})
	f("a drifting clock", 0, 0, constantSpeed(0.995))
	f("bursts", 0, 0, func(age, _ time.Duration) float64 {
		if age%(6*time.Second) < time.Second {
			return 6
		}
		return 0
	})
	f("a step in the timestamps", 0, 0, func(age, _ time.Duration) float64 {
		if age/(5*time.Second) == 2 {
			return 0
		}
		return 1
	})
}

func TestSlowSegmentsRaiseAnAlert(t *testing.T) {
	simulate(t, 0, func(l *testLink) {
		for range 10 {
			l.segment("/a", "/a", 6, 4)
		}
		if alerts := l.Delays(); len(alerts) != 1 || alerts[stream.Key{Path: "/a"}].Lag != 10 {
			l.t.Errorf("alerts: %v", alerts)
		}
		for range 10 { // now the encoder is late
			l.segment("/a", "/a", 6, 50)
			time.Sleep(3 * time.Second)
		}
		if len(l.Delays()) > 0 || l.IsBusy() {
			l.t.Errorf("alerts: %v; busy: %v", l.Delays(), l.IsBusy())
		}
	})
}

// In pass-through, and for a response that the cache does not store, the viewer reads the origin's body.
func TestSlowViewerIsNoSlowOrigin(t *testing.T) {
	f := func(name string, wantAlert bool, originRate float64, viewerRates ...float64) {
		simulate(t, 0, func(l *testLink) {
			const size, chunk = 60 * mbit, mbit / 4
			ctx, seg := l.t.Context(), proxy.LiveSegment{
				Rendition: "/a", Title: "/a", Path: "/a", Duration: 10 * time.Second, Interval: 10 * time.Second,
			}
			for _, rate := range viewerRates {
				l.wg.Go(func() {
					for ctx.Err() == nil {
						next := time.Now().Add(seg.Interval)
						body, _ := l.get(&proxy.Demand{Segment: seg}, size, originRate)
						for range int(size / chunk) {
							io.CopyN(io.Discard, body, chunk)
							proxy.Sleep(ctx, time.Duration(chunk/mbit/rate*float64(time.Second)))
						}
						body.Close()
						proxy.Sleep(ctx, time.Until(next))
					}
				})
			}
			hasAlert, held := false, time.Duration(0)
			for range 120 {
				held += l.heldWithin(time.Second)
				hasAlert = hasAlert || len(l.Delays()) > 0
			}
			if hasAlert != wantAlert || held > 0 != wantAlert {
				l.t.Errorf("%s: alert: %v; background transfers waited for %v", name, hasAlert, held)
			}
		})
	}
	f("a slow viewer", false, 100, 1.6)
	f("a paused viewer beside a fast one", false, 100, 0.001, 100)
	f("a slow origin", true, 1.6, 100)
	f("a slow origin and a paused viewer", true, 1.6, 0.001, 100)
}

func TestRenditionsAreBounded(t *testing.T) {
	simulate(t, 0, func(l *testLink) {
		for i := range 2 * maxNames {
			l.segment("/a", strconv.Itoa(i), 0.01, 0.2)
		}
		if l.renditions.Len() > maxNames || len(l.streams) > 100 {
			l.t.Errorf("%d renditions, %d streams", l.renditions.Len(), len(l.streams))
		}
	})
}

// SRS writes one PCR per keyframe, and the first GOPs arrive at once.
func TestCoarseTimestamps(t *testing.T) {
	simulate(t, 10e6, func(l *testLink) {
		st, s := l.NewStream(Config{Name: "/a", CanEnd: true}), Sample{Bytes: 6 * mbit / 5}
		for i := range 100 {
			time.Sleep(sampleInterval)
			s.Arrived = time.Now()
			if i%10 == 0 {
				s.Position += max(100*time.Millisecond, time.Duration(min(i/30, 1))*2*time.Second)
			}
			l.wantRefusal("6 Mbit/s", st.Observe(s), false)
		}
	})
}

func TestStreamsOfAnotherProcessCount(t *testing.T) {
	simulate(t, 10e6, func(l *testLink) {
		old, sibling := &testLink{Scheduler: New(), t: l.t}, l.NewSibling()
		l.t.Cleanup(old.wg.Wait)
		old.pull("/a", 7, nil)
		proxy.Sleep(l.t.Context(), sampleInterval/2) // a sample and an exchange at the same instant run in any order
		l.wg.Go(func() {
			for proxy.Sleep(l.t.Context(), sampleInterval) {
				sibling.Exchange(old.LiveBytes())
			}
		})
		l.wantRates(map[*meter]float64{l.download(new(proxy.Demand)): 2})
		l.wantRefusal("a new stream", l.pull("/b", 4, nil).AwaitVerdict(l.t.Context()), true)
	})
}
