package rtp

import (
	"sync/atomic"
	"time"

	"weir/proxy/sys/moment"
)

// A source counts as stalled when it is silent for much longer than its typical gap between packets. Silence is the
// only sign of a crashed host or a cut link.
const (
	// A source is stalled when its silence exceeds both minStall and stallFactor times its typical gap between packets.
	// The typical gap is the longest recent one that has recurred, and decays with gapHalfLife.
	minStall    = time.Second
	stallFactor = 5
	gapHalfLife = 30 * time.Second
	// recurrenceTimeout is how soon a long gap must recur. A single one may be a pause of this process or of the
	// network, and would slow down failovers for minutes.
	recurrenceTimeout = 20 * time.Second
	// minDeadStall and deadStallFactor are the shorter stall thresholds for a source that health checks or agents
	// report as dead. They replace minStall and stallFactor. A short silence or such a report may each be a false
	// alarm, but rarely both together.
	minDeadStall    = 200 * time.Millisecond
	deadStallFactor = 2
	// learnTime is how long a StallDetector observes a source before it trusts the measured gap between packets,
	// because many sources send a burst and then nothing for seconds. Until then, only a silence longer than
	// initialStall can count as a stall. If StallDetector.Paced is set, pacedLearnTime replaces learnTime.
	learnTime      = 3 * time.Second
	pacedLearnTime = 400 * time.Millisecond
	initialStall   = 5 * time.Second
)

// A StallDetector learns the gaps between a source's packets, across all tracks, to distinguish a stall from a normal
// pause. Only one goroutine at a time may call Reset, Expect and Observe. The other methods are safe for concurrent
// use.
type StallDetector struct {
	Paced bool // the source sends in real time, not in bursts; only the caller of Observe may change it

	first, last moment.Time  // arrival times from the current source; zero before any packet
	typicalGap  atomic.Int64 // in nanoseconds
	longGap     atomic.Int64 // the last long gap, in nanoseconds
	longGapEnd  moment.Time
	known       atomic.Bool // the learning time has passed
}

// Reset prepares the detector for a new source. It keeps the typical gap between packets that it has learned.
func (s *StallDetector) Reset() {
	s.first.Store(time.Time{})
	s.last.Store(time.Time{})
}

// Expect is like Reset, but counts silence from now instead of from the first packet.
func (s *StallDetector) Expect(now time.Time) {
	s.first.Store(time.Time{})
	s.last.Store(now)
}

// Observe records the arrival of a packet or a burst. Concurrent calls from several UDP tracks are harmless: at worst,
// the detector misses a gap of nearly zero between their packets.
func (s *StallDetector) Observe(now time.Time) {
	last := s.last.Swap(now)
	first := s.first.Load()
	if first.IsZero() {
		s.first.Store(now)
		return
	}
	after := learnTime
	if s.Paced {
		after = pacedLearnTime
	}
	gap := int64(now.Sub(last))
	typical := s.typicalGap.Load()
	typical -= int64(float64(typical) * min(1, float64(gap)/float64(gapHalfLife)*0.69)) // ln 2
	if gap > typical {
		typical = max(typical, s.recurringPart(last, now))
	}
	s.typicalGap.Store(typical)
	if !s.known.Load() && now.Sub(first) >= after {
		s.known.Store(true)
	}
}

// recurringPart notes a gap, and returns as much of it as a recent one has had too. While the typical gap is unknown,
// that is all of it.
func (s *StallDetector) recurringPart(start, end time.Time) int64 {
	gap, earlier := int64(end.Sub(start)), s.longGap.Load()
	if start.Sub(s.longGapEnd.Load()) > recurrenceTimeout {
		earlier = 0
	}
	if gap >= earlier/2 {
		s.longGap.Store(gap)
		s.longGapEnd.Store(end)
	}
	if !s.known.Load() {
		return gap
	}
	return min(gap, earlier)
}

// ActiveFor returns the time between the current source's first and last packet. ok is false if it has sent none.
func (s *StallDetector) ActiveFor() (d time.Duration, ok bool) {
	first := s.first.Load()
	if first.IsZero() {
		return 0, false
	}
	return s.last.Load().Sub(first), true
}

// Silence returns the time since the last packet, or 0 if none is expected. The source is stalled if that exceeds
// limit, or deadLimit if it is also reported as dead.
func (s *StallDetector) Silence(now time.Time) (silence, limit, deadLimit time.Duration) {
	last, typical := s.last.Load(), time.Duration(s.typicalGap.Load())
	if !last.IsZero() {
		silence = now.Sub(last)
	}
	if !s.known.Load() || s.first.Load().IsZero() {
		return silence, max(initialStall, 2*typical), max(minStall, deadStallFactor*typical)
	}
	return silence, max(minStall, stallFactor*typical), max(minDeadStall, deadStallFactor*typical)
}

// TolerateGap records that the caller gave up on a source after a silence of length pause. If the typical gap between
// packets is still unknown, the detector allows the next source twice that silence, because all sources of the stream
// may pause that way.
func (s *StallDetector) TolerateGap(pause time.Duration) {
	if !s.known.Load() {
		s.typicalGap.Store(int64(pause))
	}
}
