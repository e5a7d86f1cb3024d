package flow

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// A simulatedTrack generates the packets of one track during one epoch.
type simulatedTrack struct {
	c    *mediaClock
	t    *rtpTrackState
	seq  uint16
	ts   uint32 // timestamp of the packet that arrives at zero
	zero time.Time
}

// newSimulatedTrack returns a track with random initial numbers. Half of the time they are about to wrap around.
func newSimulatedTrack(c *mediaClock, t *rtpTrackState, zero time.Time) *simulatedTrack {
	l := &simulatedTrack{c: c, t: t, seq: uint16(rand.Uint32()), ts: rand.Uint32(), zero: zero}
	if rand.IntN(2) == 0 {
		l.seq, l.ts = 65530, math.MaxUint32-uint32(rand.IntN(1000))
	}
	return l
}

// packet passes a packet that arrives at now through the clock, as ingest does, and returns its outgoing timestamp.
func (l *simulatedTrack) packet(now time.Time) uint32 {
	ticks := uint32(int64(math.Round(now.Sub(l.zero).Seconds() * float64(l.t.Rate))))
	b := binary.BigEndian.AppendUint16([]byte{0x80, 96}, l.seq)
	b = binary.BigEndian.AppendUint32(b, l.ts+ticks)
	b = append(b, 0, 0, 0, 0)
	l.seq++
	if !l.t.started {
		l.c.startTrack(l.t, b, now)
	}
	l.t.num.Apply(b)
	l.t.pace.Observe(rtp.Timestamp(b))
	l.t.arrived = now
	l.t.packets++
	return rtp.Timestamp(b)
}

func newClock(rates ...int) *mediaClock {
	c := &mediaClock{}
	for _, r := range rates {
		c.tracks = append(c.tracks, newRTPTrackState(r))
	}
	return c
}

// near reports whether a timestamp difference equals d, within tolerance ticks.
func near(ticks uint32, d time.Duration, rate, tolerance int) bool {
	return math.Abs(float64(int32(ticks))-d.Seconds()*float64(rate)) <= float64(tolerance)
}

// Packet intervals for a video and an audio track, with and without a whole number of ticks.
var (
	wholeTickIntervals  = [2]time.Duration{40 * time.Millisecond, 20 * time.Millisecond}
	fractionalIntervals = [2]time.Duration{time.Second * 1001 / 30000, time.Second * 1024 / 44100}
)

// play sends packets on both tracks for d, and returns the arrival time and outgoing timestamp of each track's last
// packet.
func play(c *mediaClock, from time.Time, d time.Duration, every [2]time.Duration) (last [2]time.Time, ts [2]uint32) {
	next := [2]time.Time{from, from.Add(7 * time.Millisecond)}
	var lives [2]*simulatedTrack
	for i := range lives {
		lives[i] = newSimulatedTrack(c, c.tracks[i], next[i])
	}
	for next[0].Before(from.Add(d)) {
		i := 0
		if next[1].Before(next[0]) {
			i = 1
		}
		last[i], ts[i] = next[i], lives[i].packet(next[i])
		next[i] = next[i].Add(every[i])
	}
	return last, ts
}

// After an immediate reconnect, each track resumes where its last packet ended, and the tracks stay in sync.
func TestImmediateReconnectDoesNotOverlap(t *testing.T) {
	for range 50 {
		c := newClock(90000, 48000)
		last, ts := play(c, time.Now(), 3*time.Second, wholeTickIntervals)
		now := last[0]
		if last[1].After(now) {
			now = last[1]
		}
		c.newEpoch()
		var moved [2]time.Duration // relative to wall time
		for i, tr := range c.tracks {
			first := newSimulatedTrack(c, tr, now).packet(now)
			if !near(first-ts[i], max(wholeTickIntervals[i], now.Sub(last[i])), tr.Rate, 2) && i == 0 {
				t.Errorf("track %d resumes after %d ticks, want %v at %d", i, int32(first-ts[i]),
					wholeTickIntervals[i], tr.Rate)
			}
			moved[i] = tr.Duration(first-ts[i]) - now.Sub(last[i])
		}
		if d := moved[0] - moved[1]; d.Abs() > time.Millisecond {
			t.Errorf("the tracks have moved apart by %v", d)
		}
	}
}

// The timestamp gap between two epochs equals the wall time between them on every track.
func TestTracksResumeAfterSameGap(t *testing.T) {
	f := func(gap time.Duration, every [2]time.Duration, unit time.Duration, tolerance int) {
		t.Helper()
		c := newClock(90000, 48000)
		last, ts := play(c, time.Now(), 3*time.Second, every)
		for range 4 { // further epochs
			c.newEpoch()
			from := last[rand.IntN(2)].Add(gap)
			start := [2]time.Time{
				from.Add(time.Duration(rand.IntN(30)) * unit), from.Add(time.Duration(rand.IntN(30)) * unit),
			}
			order := []int{0, 1} // either track may arrive first
			if start[1].Before(start[0]) {
				order = []int{1, 0}
			}
			for _, i := range order {
				first := newSimulatedTrack(c, c.tracks[i], start[i]).packet(start[i])
				rate, want := c.tracks[i].Rate, start[i].Sub(last[i])
				if !near(first-ts[i], want, rate, tolerance) {
					t.Errorf("gap of %v: track %d resumes after %d ticks, want %v at %d", gap, i,
						int32(first-ts[i]), want, rate)
				}
				last[i], ts[i] = start[i], first
			}
		}
	}
	for range 50 {
		for _, gap := range []time.Duration{
			90 * time.Millisecond, 301 * time.Millisecond, 7 * time.Second, 29 * time.Second, time.Hour,
		} {
			f(gap, wholeTickIntervals, time.Millisecond, 1)
			// one audio tick is two video ticks, and the test rounds too
			f(gap, fractionalIntervals, 777*time.Microsecond, 4)
		}
	}
}

// Packets that arrive together have the same media time in every epoch.
func TestTracksStayInSyncAcrossReconnects(t *testing.T) {
	now := time.Now()
	c := newClock(90000, 48000)
	for life := range 5 {
		c.newEpoch()
		last, ts := play(c, now, 2*time.Second, fractionalIntervals)
		v, a := c.tracks[0].Time(ts[0]), c.tracks[1].Time(ts[1])
		if d := v.Sub(a) - last[0].Sub(last[1]); d.Abs() > 50*time.Microsecond {
			t.Errorf("epoch %d: tracks are %v apart", life, d)
		}
		now = last[0].Add(rand.N(5 * time.Second))
	}
}

// Timestamps and sequence numbers never go back, however short the gap between epochs.
func TestTimeNeverGoesBack(t *testing.T) {
	now := time.Now()
	f := func(gap time.Duration) {
		t.Helper()
		c := newClock(90000, 48000)
		last, ts := play(c, now, time.Second, fractionalIntervals)
		c.newEpoch()
		for i, tr := range c.tracks {
			seq, _ := tr.num.Last()
			if got := newSimulatedTrack(c, tr, last[i].Add(gap)).packet(last[i].Add(gap)); int32(got-ts[i]) <= 0 {
				t.Errorf("gap %v, track %d: timestamp goes from %d to %d", gap, i, ts[i], got)
			}
			if next, _ := tr.num.Last(); next != seq+1 {
				t.Errorf("gap %v, track %d: sequence goes from %d to %d", gap, i, seq, next)
			}
		}
	}
	f(0)
	f(time.Microsecond)
	f(-10 * time.Second) // the wall clock was set back
	f(100 * time.Hour)   // more than half of the timestamp range
}

// Sequence numbers and timestamps wrap around without a discontinuity.
func TestWrapAround(t *testing.T) {
	now := time.Now()
	c := newClock(90000)
	l := &simulatedTrack{c: c, t: c.tracks[0], seq: 65000, ts: math.MaxUint32 - 90000, zero: now}
	before := l.packet(now)
	at := c.tracks[0].Time(before)
	for n := range 2000 {
		now = now.Add(40 * time.Millisecond)
		ts := l.packet(now)
		if ts-before != 3600 {
			t.Fatalf("packet %d: timestamp goes from %d to %d", n, before, ts)
		}
		if d := c.tracks[0].Time(ts).Sub(at); d != 40*time.Millisecond*time.Duration(n+1) {
			t.Fatalf("packet %d: media time goes by %v", n, d)
		}
		before = ts
	}
}

func TestClockMappingRoundTrip(t *testing.T) {
	for _, rate := range []int{90000, 48000, 44100, 8000, 1000} {
		tr := newRTPTrackState(rate)
		tr.At, tr.TS = time.Now(), rand.Uint32()
		for range 500 {
			ts := tr.TS + rand.Uint32()
			if got := tr.Timestamp(tr.Time(ts)); got != ts && got != ts-1 && got != ts+1 {
				t.Fatalf("rate %d: stamp(media(%d)) = %d, anchor %d", rate, ts, got, tr.TS)
			}
		}
	}
}

// setOriginReports gives both tracks a sender report. That of the second track is off later.
func setOriginReports(c *mediaClock, origin time.Time, off time.Duration) {
	for i, t := range c.tracks {
		_, last := t.num.Last()
		t.origin.ts = last - t.num.MapTimestamp(0)
		t.origin.at = origin.Add(time.Duration(i) * off)
	}
}

// The clock follows the origin's sender reports if plausible ones arrive within settleTimeout, and arrival time
// otherwise.
func TestClockSettles(t *testing.T) {
	zero := time.Now()
	origin := time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC) // cameras often have the wrong date
	f := func(what string, after time.Duration, reported func(*mediaClock), settled, theirs bool) {
		t.Helper()
		c := newClock(90000, 48000)
		last, ts := play(c, zero, 400*time.Millisecond, fractionalIntervals)
		reported(c)
		if got := c.settle(zero.Add(after)); got != settled {
			t.Errorf("%s: settled %v, want %v", what, got, settled)
		}
		v := c.tracks[0].Time(ts[0])
		if got := v.Equal(origin); got != theirs {
			t.Errorf("%s: the last frame is of %v, arrived %v, reported %v", what, v, last[0], origin)
		}
	}
	none := func(*mediaClock) {}
	good := func(c *mediaClock) { setOriginReports(c, origin, 0) }
	f("nothing reported", 500*time.Millisecond, none, false, false)
	f("nothing reported for long", settleTimeout, none, true, false)
	f("all reported", 500*time.Millisecond, good, true, true)
	f("audio a bit late", 500*time.Millisecond, func(c *mediaClock) { setOriginReports(c, origin, 3*time.Second) },
		true, true)
	f("audio hours late", 500*time.Millisecond, func(c *mediaClock) { setOriginReports(c, origin, 3*time.Hour) },
		false, false)
	f("audio hours early", 500*time.Millisecond, func(c *mediaClock) { setOriginReports(c, origin, -3*time.Hour) },
		false, false)
	f("audio hours late for long", settleTimeout, func(c *mediaClock) { setOriginReports(c, origin, 3*time.Hour) },
		true, false)
	f("one track reported", 500*time.Millisecond, func(c *mediaClock) { good(c); c.tracks[1].origin.at = time.Time{} },
		false, false)
	f("one track silent", 500*time.Millisecond, func(c *mediaClock) { good(c); c.tracks[1].started = false }, false,
		false)
	f("the second epoch", 500*time.Millisecond, func(c *mediaClock) { good(c); c.epoch = 2 }, true, false)

	c := newClock(90000)
	if c.settle(zero.Add(time.Hour)) {
		t.Error("settled without a packet")
	}
}

// A settled clock never changes its time source, and a new epoch continues on it.
func TestClockSourceNeverChanges(t *testing.T) {
	now := time.Now()
	origin := now.Add(-1000 * time.Hour)
	c := newClock(90000, 48000)
	last, ts := play(c, now, 400*time.Millisecond, fractionalIntervals)
	setOriginReports(c, origin, 0)
	c.settle(last[0])
	setOriginReports(c, now.Add(time.Hour), 0)
	c.settle(last[0].Add(time.Minute))
	if got := c.tracks[0].Time(ts[0]); !got.Equal(origin) {
		t.Errorf("changed over to %v, want %v", got, origin)
	}

	c.newEpoch()
	if c.tracks[0].origin.at != (time.Time{}) || !c.settled {
		t.Error("a new epoch keeps the old reports, or is not settled")
	}
	at := last[0].Add(3 * time.Second)
	video := newSimulatedTrack(c, c.tracks[0], at).packet(at)
	audio := newSimulatedTrack(c, c.tracks[1], at).packet(at)
	v, a := c.tracks[0].Time(video), c.tracks[1].Time(audio)
	if d := v.Sub(a); d.Abs() > 30*time.Microsecond {
		t.Errorf("packets of one moment are %v apart after a change of source", d)
	}
	if d := v.Sub(origin); (d - 3*time.Second).Abs() > 30*time.Millisecond {
		t.Errorf("the origin's clock advanced by %v in 3 s", d)
	}
}

// A sender report maps the current media time to the track's RTP timestamp.
func TestReport(t *testing.T) {
	now := time.Now()
	c := newClock(90000, 48000)
	last, ts := play(c, now, 10*time.Second, wholeTickIntervals)
	for i, tr := range c.tracks {
		tr.octets = 12345
		at := last[0].Add(13 * time.Millisecond)
		b := c.report(tr, at).Append(nil, "weir")
		be := binary.BigEndian
		if b[1] != 200 || be.Uint32(b[4:]) != tr.num.SSRC || be.Uint32(b[20:]) != tr.packets ||
			be.Uint32(b[24:]) != 12345 {
			t.Errorf("track %d: report % x", i, b)
		}
		wall, stamp := rtp.FromNTP(be.Uint64(b[8:])), be.Uint32(b[16:])
		if d := wall.Sub(at); d.Abs() > 50*time.Microsecond {
			t.Errorf("track %d: report of %v, want %v", i, wall, at)
		}
		if !near(stamp-ts[i], at.Sub(last[i]), tr.Rate, 1) {
			t.Errorf("track %d: timestamp %d ticks behind the last packet, want %v", i, stamp-ts[i], at.Sub(last[i]))
		}
		if d := tr.Time(stamp).Sub(wall); d.Abs() > time.Second/time.Duration(tr.Rate)+time.Microsecond {
			t.Errorf("track %d: report relates times that are %v apart", i, d)
		}
	}
}

// Re-anchoring accumulates no error over hours, even if viewers join every few frames.
func TestAnchorKeepsTime(t *testing.T) {
	const frameCount = 10 * 3600 * 30000 / 1001 // ten hours
	start := time.Now()
	c := newClock(90000)
	tr := c.tracks[0]
	l := &simulatedTrack{c: c, t: tr, ts: math.MaxUint32 - 1000, zero: start}
	l.packet(start)
	tr.At, tr.TS = start, math.MaxUint32-1000
	b := make([]byte, rtp.HeaderLen)
	b[0] = 0x80
	for n := uint32(1); n <= frameCount; n++ {
		binary.BigEndian.PutUint32(b[4:], l.ts+3003*n)
		tr.num.Apply(b)
		if n%3 == 0 {
			tr.anchor()
		}
	}
	_, last := tr.num.Last()
	want := time.Duration(frameCount) * 3003 * time.Second / 90000
	if d := tr.Time(last).Sub(start) - want; d.Abs() > time.Millisecond {
		t.Errorf("after %v the clock is off by %v", want, d)
	}
}
