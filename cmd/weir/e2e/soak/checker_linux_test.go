//go:build e2e

package soak

import (
	"fmt"
	"sync"
	"time"
)

// Limits for a viewer while nothing happens.
const (
	maxPause     = time.Second + slack // also its delay
	maxStart     = 4 * time.Second     // on top of that, for a first playlist
	maxAVOffset  = 150 * time.Millisecond
	maxSlip      = 2 * time.Second
	maxDateError = gop + maxPause
	// trendWindow is how long an offset must last to count.
	trendWindow = 5 * time.Second
)

// A checker checks the frames of one connection of a viewer.
type checker struct {
	viewer
	journal      *journal
	process      *process // that has accepted the connection
	born         time.Duration
	needsReports bool // only RTCP relates the timestamps of its tracks

	mu        sync.Mutex
	tracks    [2]trackState
	date      time.Time     // of the next video frame by its playlist, or zero
	mute      time.Duration // of video since the last audio
	slip      time.Duration // how far the timestamps have run ahead of the capture times
	resumedAt time.Duration // the end of the last pause, which accounts for the delay of earlier frames
	windowEnd time.Duration
	trends    struct{ delay, avOffset, slip, date, mute trend }
}

// A trackState describes the last frame of a track.
type trackState struct {
	label
	count        int
	signaledAt   int // the count at the last discontinuity
	pts, arrival time.Duration
	zero         time.Time // of the PTS, by the last sender report
	isSignaled   bool      // a discontinuity follows
}

// note records a finding that is not about one frame.
func (c *checker) note(what symptom, size time.Duration, detail string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.record(finding{what: what, size: size, detail: detail})
}

// record adds the viewer to a finding, and records it. c.mu must be held.
func (c *checker) record(f finding) {
	f.viewer, f.process, f.position = c.viewer, c.process, c.tracks[f.track].captured()
	c.journal.record(f)
}

// progress returns the number of video frames, and the time since the last.
func (c *checker) progress() (frames int, silence time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tracks[video].count, c.journal.now() - max(c.born, c.tracks[video].arrival)
}

func (c *checker) signalDiscontinuity(tracks ...track) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range tracks {
		c.tracks[t].isSignaled, c.tracks[t].signaledAt = true, c.tracks[t].count
	}
}

func (c *checker) setZero(t track, zero time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tracks[t].zero = zero
}

func (c *checker) setDate(date time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.date = date
}

func (c *checker) checkFrame(t track, data []byte, pts time.Duration) {
	l, ok := parseLabel(data)
	switch isFiller := t == audio && len(data) < 20; {
	case isFiller: // silence in a gap
	case !ok || l.track != t:
		c.note(corrupt, 0, fmt.Sprintf("track %d, %d bytes: %.16x", t, len(data), data))
	case !c.stream.has(l.stream):
		c.note(foreign, 0, fmt.Sprint("a frame of stream ", l.stream))
	default:
		c.advance(l, pts)
	}
}

// advance checks an intact frame against the one before it.
func (c *checker) advance(l label, pts time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.tracks[l.track]
	next := trackState{label: l, count: last.count + 1, pts: pts, arrival: c.journal.now(), zero: last.zero}
	next.signaledAt = last.signaledAt
	s := transition{c, last, next}
	if last.count > 0 {
		s.checkOrder()
		s.checkPTS()
	}
	if l.track == video {
		s.checkVideo()
	}
	c.tracks[l.track] = next
	c.journal.frames.Add(1)
	if l.track == audio {
		c.mute = 0
	} else if !c.lags() {
		c.checkTrends()
	}
}

// A transition is a pair of consecutive frames of a track.
type transition struct {
	c          *checker
	last, next trackState
}

func (t transition) isSwitch() bool {
	return t.last.stream != t.next.stream || t.last.encoder != t.next.encoder
}

func (t transition) isContinuous() bool { return t.next.n == t.last.n+1 && !t.isSwitch() }

func (t transition) note(what symptom, size time.Duration) {
	t.c.record(finding{
		what: what, size: size, track: t.next.track, isSwitch: t.last.count > 0 && t.isSwitch(),
		isAtStart: time.Duration(t.last.count)*period[t.last.track] <= 2*gop,
		detail: fmt.Sprintf("frame %.2f of s%d-%d after %.2f of s%d-%d, PTS %+.3f, signaled %t",
			t.next.captured().Seconds(), t.next.stream, t.next.encoder, t.last.captured().Seconds(), t.last.stream,
			t.last.encoder, (t.next.pts - t.last.pts).Seconds(), t.last.isSignaled),
	})
}

func (t transition) checkOrder() {
	switch missing := t.next.captured() - t.last.captured() - period[t.next.track]; {
	case missing < 0:
		t.note(repeat, -missing)
	case missing > 0:
		t.note(gap, missing)
	}
}

func (t transition) checkPTS() {
	if t.last.isSignaled || t.last.count <= 3*gopFrames { // a viewer may start with compressed timestamps
		return
	}
	step := t.next.pts - t.last.pts
	switch off := step - (t.next.captured() - t.last.captured()); {
	case step < 0:
		t.note(ptsBack, -step)
	case off > gop+maxPause, t.isContinuous() && off.Abs() > slack:
		t.note(ptsJump, off)
	case t.last.count <= t.last.signaledAt+gopFrames: // a compressed GOP makes up for the step that was not counted
	case t.next.track == video:
		t.c.slip += off
	}
}

func (t transition) checkVideo() {
	if !t.next.isKey() && !t.isContinuous() {
		t.note(noKeyframe, 0)
	}
	limit := maxPause + t.c.buffer()
	if t.last.count == 0 {
		limit += maxStart
	}
	if silence := t.next.arrival - max(t.c.born, t.last.arrival); silence > limit {
		t.note(pause, silence)
		t.c.resumedAt = t.next.arrival
	}
}

// checkTrends runs after each video frame.
func (c *checker) checkTrends() {
	v, a, t := c.tracks[video], c.tracks[audio], &c.trends
	isRelated := !c.needsReports || !a.zero.IsZero() && !v.zero.IsZero()
	if a.count > 0 && isRelated {
		t.avOffset.observe(a.zero.Sub(v.zero) + (a.pts - a.captured()) - (v.pts - v.captured()))
	}
	if !c.date.IsZero() {
		t.date.observe(c.date.Sub(c.journal.began) - v.captured())
		c.date = time.Time{}
	}
	if !c.isPast() && v.captured() >= max(c.born, c.resumedAt) { // during an outage, the GOP cache is old
		t.delay.observe(v.arrival - v.captured())
		t.slip.observe(c.slip)
	}
	if c.kind != whep { // WebRTC has no AAC
		c.mute += period[video]
		t.mute.observe(c.mute)
	}
	if v.arrival < c.windowEnd {
		return
	}
	isComplete := c.windowEnd > 0 && v.arrival < c.windowEnd+trendWindow/2 // or a pause has taken much of it
	check := func(what symptom, t *trend, limit time.Duration) {
		if isComplete && t.hasChanged(limit) {
			c.record(finding{what: what, size: t.least, detail: fmt.Sprint("connected at ", c.born)})
		}
		t.samples = 0
	}
	check(avOffset, &t.avOffset, maxAVOffset)
	check(date, &t.date, maxDateError)
	check(delay, &t.delay, maxPause+c.buffer())
	check(slip, &t.slip, maxSlip)
	check(mute, &t.mute, maxPause+c.buffer())
	c.windowEnd = v.arrival + trendWindow
}

// A trend is the smallest error of a trendWindow.
type trend struct {
	least, noted time.Duration
	samples      int
}

func (t *trend) observe(v time.Duration) {
	if t.samples == 0 || v.Abs() < t.least.Abs() {
		t.least = v
	}
	t.samples++
}

// hasChanged reports whether the error is above the limit, and was not about the same in the last report.
func (t *trend) hasChanged(limit time.Duration) bool {
	switch {
	case t.samples < 2: // a single one is that of the frame that ends a pause
	case t.least.Abs() < limit/2:
		t.noted = 0
	case t.least.Abs() > limit && (t.least-t.noted).Abs() > limit/2:
		t.noted = t.least
		return true
	}
	return false
}
