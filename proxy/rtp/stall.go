package rtp

import (
	"sync/atomic"
	"time"

	"weir/proxy/moment"
)

// A source that only pauses is waited for. One that pauses for much longer than it uses to may have a
// machine that has stopped, or a line that was cut, and neither says a word.
const (
	// silentLeast is the least pause that counts, and silentTimes how much longer than the longest usual
	// pause it must be. That is half forgotten after silentForget.
	minStall    = time.Second
	stallFactor = 5
	gapHalfLife = 30 * time.Second
	// goneLeast and goneTimes are that for a source that is believed to be dead: probes and agents may be
	// wrong, as silence may be, but hardly both.
	minDeadStall    = 200 * time.Millisecond
	deadStallFactor = 2
	// knownAfter is how long packets must have come for the usual pause to be known: many sources send
	// several at once, and then nothing for seconds. Before that a pause counts from unknownLeast on.
	// Who paces what he sends is known sooner.
	learnTime      = 3 * time.Second
	pacedLearnTime = 400 * time.Millisecond
	initialStall   = 5 * time.Second
)

// A Pulse is how regularly packets come from a source, on any track. It tells a source that has gone
// silent from one that only pauses. One goroutine at a time calls Begin, Expect and Beat; any may call the others.
type StallDetector struct {
	Paced bool // packets come when they are due, not many at once; set before use

	first, last moment.Time  // of the present source; zero: nothing came yet
	typicalGap  atomic.Int64 // the longest pause lately, ns
	known       atomic.Bool  // it was watched for long enough to know what is usual
}

// Begin tells that another source begins.
func (p *StallDetector) Reset() {
	p.first.Store(time.Time{})
	p.last.Store(time.Time{})
}

// Expect is Begin for a source that must send from now on.
func (p *StallDetector) Expect(now time.Time) {
	p.first.Store(time.Time{})
	p.last.Store(now)
}

// Beat is told of each packet, or of each burst. Tracks that come over UDP may tell at once: what is lost
// then is a pause of no length.
func (p *StallDetector) Observe(now time.Time) {
	last := p.last.Swap(now)
	first := p.first.Load()
	if first.IsZero() {
		p.first.Store(now)
		return
	}
	after := learnTime
	if p.Paced {
		after = pacedLearnTime
	}
	if !p.known.Load() && now.Sub(first) >= after {
		p.known.Store(true)
	}
	gap := int64(now.Sub(last))
	typical := p.typicalGap.Load()
	typical -= int64(float64(typical) * min(1, float64(gap)/float64(gapHalfLife)*0.69)) // ln 2
	p.typicalGap.Store(max(gap, typical))
}

// Plays reports whether the present source has sent anything, and for how long.
func (p *StallDetector) ActiveFor() (d time.Duration, ok bool) {
	first := p.first.Load()
	if first.IsZero() {
		return 0, false
	}
	return p.last.Load().Sub(first), true
}

// Silence returns for how long nothing has come, and from when on that is too long: limit, or gone for a
// source that is believed to be dead. Where nothing is expected, it lasts 0.
func (p *StallDetector) Silence(now time.Time) (silence, limit, deadLimit time.Duration) {
	last, typical := p.last.Load(), time.Duration(p.typicalGap.Load())
	if !last.IsZero() {
		silence = now.Sub(last)
	}
	if !p.known.Load() || p.first.Load().IsZero() {
		return silence, max(initialStall, 2*typical), max(minStall, deadStallFactor*typical)
	}
	return silence, max(minStall, stallFactor*typical), max(minDeadStall, deadStallFactor*typical)
}

// Forgive is told that a source was left for a pause. If the usual one is not known yet, the next must be
// twice as long: all sources of a stream may pause like that.
func (p *StallDetector) TolerateGap(pause time.Duration) {
	if !p.known.Load() {
		p.typicalGap.Store(int64(pause))
	}
}
