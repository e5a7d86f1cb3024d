package flow

import (
	"math"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// A driftingSource is a source whose audio clock runs fast or slow relative to its video clock.
type driftingSource struct {
	*camera
	start time.Time
	off   float64 // relative error of the audio clock
	sr    bool    // the origin sends sender reports
	zero  time.Time
	lag   func(n int) time.Duration // network delay of packet n
	last  time.Time                 // arrival time of the last packets
}

// run sends media for d, and returns the sync error in media time between the last video and audio packets.
func (s *driftingSource) run(from, d time.Duration) (apart time.Duration) {
	const every = 500 * time.Millisecond
	for n, at := 0, from; at < from+d; n, at = n+1, at+every {
		arrives := s.start.Add(at)
		if s.lag != nil {
			arrives = arrives.Add(s.lag(n))
		}
		s.last = arrives
		sec := at.Seconds()
		s.TS[0] = uint32(int64(sec * 90000))
		s.TS[1] = uint32(int64(sec * 48000 * (1 + s.off)))
		if s.sr && n%10 == 0 {
			ntp := rtp.NTP(s.zero.Add(at))
			s.SenderReport(0, ntp, s.TS[0])
			s.SenderReport(1, ntp, s.TS[1])
		}
		s.Send(0, arrives, true, 0x65, 1)
		s.Send(1, arrives, true, 1, 2)
	}
	v, a := s.tracks[0], s.tracks[1]
	return v.Time(v.num.MapTimestamp(s.TS[0])).Sub(a.Time(a.num.MapTimestamp(s.TS[1])))
}

// Audio and video clocks drift apart by tens of ppm, up to a third of a second per hour. Sender reports follow in steps
// too small to notice.
func TestReportsFollowDrift(t *testing.T) {
	t.Parallel()
	f := func(what string, off float64, sr bool, lag func(int) time.Duration) {
		t.Helper()
		s := &driftingSource{camera: newCamera(t, avSDP), start: time.Now(), off: off, sr: sr, lag: lag,
			zero: time.Date(2011, 1, 1, 0, 0, 0, 0, time.UTC)}
		s.newEpoch(s.start)
		apart := s.run(0, 2*time.Second)
		for d := 2 * time.Second; d < time.Hour; d += 5 * time.Second {
			now := s.run(d, 5*time.Second)
			if step := now - apart; step.Abs() > 2*maxSlew+time.Millisecond {
				t.Fatalf("%s: a step of %v after %v", what, step, d)
			}
			if apart = now; apart.Abs() > 30*time.Millisecond {
				t.Fatalf("%s: the tracks are %v apart after %v", what, apart, d)
			}
		}
		if s.clock.fromOrigin != sr {
			t.Errorf("%s: the clock is the origin's: %v", what, s.clock.fromOrigin)
		}
		// Players discard sender reports that are far from the current timestamps.
		o := s.FindStart(StartBurst, s.last)
		for i, to := range o.Tracks {
			_, _, ts := parseSenderReport(t, to.Report)
			_, last := s.tracks[i].num.Last()
			if d := s.tracks[i].Duration(ts - last); d.Abs() > 500*time.Millisecond {
				t.Errorf("%s: track %d: the report is %v from the last packet", what, i, d)
			}
		}
	}
	jitter := func(n int) time.Duration { return time.Duration(n*7919%80) * time.Millisecond }
	f("as the origin says", 50e-6, true, nil)
	f("as the origin says, late", 50e-6, true, jitter)
	f("slow", -50e-6, true, nil)
	f("by arrival", 50e-6, false, nil)
	f("by arrival, slow", -50e-6, false, jitter)
	f("none", 0, false, jitter)
}

// Media time does not move when the origin sets its clock in mid-stream.
func TestReportsIgnoreClockJumps(t *testing.T) {
	s := &driftingSource{camera: newCamera(t, avSDP), start: time.Now(), sr: true, zero: time.Unix(1e9, 0)}
	s.newEpoch(s.start)
	s.run(0, 10*time.Second)
	before := s.tracks[0].Time(s.tracks[0].num.MapTimestamp(0))
	s.zero = time.Unix(15e8, 0)
	if apart := s.run(10*time.Second, time.Minute); apart.Abs() > time.Millisecond {
		t.Errorf("the tracks are %v apart", apart)
	}
	if d := s.tracks[0].Time(s.tracks[0].num.MapTimestamp(0)).Sub(before); math.Abs(d.Seconds()) > 0.1 {
		t.Errorf("media time leapt by %v with the origin's clock", d)
	}
}

// After a reconnect to an origin with another time of day, media time continues and still follows drift.
func TestReportsFollowDriftAfterReconnect(t *testing.T) {
	t.Parallel()
	s := &driftingSource{camera: newCamera(t, avSDP), start: time.Now(), sr: true, zero: time.Unix(1e9, 0)}
	s.newEpoch(s.start)
	s.run(0, 10*time.Second)
	s.newEpoch(s.start.Add(11 * time.Second))
	s.zero, s.off = time.Unix(17e8, 0), 50e-6
	var apart time.Duration
	for d := 12 * time.Second; d < time.Hour; d += 5 * time.Second {
		if apart = s.run(d, 5*time.Second); apart.Abs() > 30*time.Millisecond {
			t.Fatalf("the tracks are %v apart after %v", apart, d)
		}
	}
	if at := s.clock.now(s.start.Add(time.Hour)); at.Sub(time.Unix(1e9, 0)).Round(time.Second) > time.Hour+time.Second {
		t.Errorf("media time changed over to %v", at)
	}
}

// A sender report during a source's initial burst of cached media must not become the baseline for drift.
func TestReportDuringStartBurst(t *testing.T) {
	c := newCamera(t, avSDP)
	now := time.Now()
	c.newEpoch(now)
	live := func(d time.Duration) {
		for end := now.Add(d); now.Before(end); now = now.Add(40 * time.Millisecond) {
			c.SendFrame(false, 1, now)
			c.SendAudio(now)
			c.SendAudio(now)
		}
	}
	apart := func() time.Duration {
		v, a := c.tracks[0], c.tracks[1]
		_, picture := v.num.Last()
		_, audio := a.num.Last()
		return v.Time(picture).Sub(a.Time(audio))
	}
	c.SendFrame(true, 1, now)
	live(10 * time.Second)
	now = now.Add(2 * time.Second)
	c.reconnect(now)
	c.reports.last = now.Add(-reportInterval) // a report is due on reconnect
	c.SendAudio(now)
	for i := range 50 { // cached video, but no cached audio
		c.SendFrame(i == 0, 1, now)
	}
	live(time.Second)
	was := apart()
	live(5 * time.Minute)
	if d := apart() - was; d.Abs() > time.Millisecond {
		t.Errorf("audio and frame have moved apart by %v in five minutes", d)
	}
}
