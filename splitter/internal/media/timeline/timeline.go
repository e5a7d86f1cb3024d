// Package timeline normalizes the RTP timestamps of a live source, so that packagers see continuous, synchronized
// tracks.
//
//	source timestamp ──► remove jumps and strays ──► follow the reference track ──► normalized timestamp
//	                     (jumps.go, bframes.go)      (sync.go)
//
// The first track is the reference, and keeps its own clock. The evidence is arrival time and RTCP sender reports.
// Nothing is buffered, so normalizing adds no latency, and tidy timestamps pass unchanged. A [GaplessAudioAligner] then
// lays audio frames end to end on the normalized timeline.
//
// No type in this package is safe for concurrent use.
package timeline

import (
	"time"

	"weir/proxy/format/rtp"
)

// maxDrift is the largest clock drift of a source that is compensated, as a fraction of elapsed time.
const maxDrift = 0.025

// A StreamNormalizer normalizes the timestamps of one stream's tracks. The zero value is ready to use.
type StreamNormalizer struct {
	// HasOneClock says that the timestamps of all tracks come from one clock, as in MPEG-TS.
	HasOneClock bool

	tracks      []*TrackNormalizer
	periodStart time.Time // of the period over which arrival delays are measured
	settled     bool      // the tracks' initial sync is final
	trusts      bool      // sender reports give the offset between tracks, and not only its changes
}

// A TrackConfig describes an audio or video track.
type TrackConfig struct {
	Rate  int // RTP clock rate; must be positive
	Video bool
	// IsOnDemand says that the track pauses while it is not needed, and may resume with a keyframe from the past. It
	// has the reference's clock, but may be downloaded on its own, so its arrival times say nothing about its sync.
	IsOnDemand bool
	// Date returns the time at which packagers present a normalized timestamp, on a clock that all tracks share.
	Date func(ts uint32) time.Time
}

// Add adds a track. The first track added is the reference, with which the others are kept in sync.
func (n *StreamNormalizer) Add(c TrackConfig) *TrackNormalizer {
	t := &TrackNormalizer{cfg: c, n: n}
	n.tracks = append(n.tracks, t)
	return t
}

// Settle enables A/V sync correction. Call it once the tracks' TrackConfig.Date functions are final. If trustReports is
// false, the tracks are assumed to be in sync now, and RTCP sender reports are used only to detect drift.
func (n *StreamNormalizer) Settle(trustReports bool) { n.settled, n.trusts = true, trustReports }

// NoteEstimatedArrivals says that the arrival times of the current source are too rough to overrule its sender reports.
func (n *StreamNormalizer) NoteEstimatedArrivals() {
	for _, t := range n.tracks {
		t.delays.isEstimated = true
	}
}

// A TrackNormalizer normalizes the timestamps of one track.
type TrackNormalizer struct {
	// Reorders declares that the track may have B-frames. If it is false, they are learned from the timestamps.
	Reorders bool

	cfg TrackConfig
	n   *StreamNormalizer
	trackRunState
}

// A trackRunState is a track's state between Start and Stop.
type trackRunState struct {
	began      time.Time // zero if the track is stopped
	arrived    time.Time // of the last timestamp
	lateness   time.Duration
	resumedAt  time.Time // the end of the last pause
	reportedAt time.Time // arrived, at the last sender report
	timestampJumpFilter
	group  miniGOP
	runs   bFrameRunLengthRange
	slips  time.Duration // the sum of the jumps that have passed the filter and were recognized later
	delays arrivalDelayWindow
	clock  senderClock
	sync   avSyncState
}

// Start starts the track, or restarts it for a new source. Source timestamp in becomes normalized timestamp out.
func (t *TrackNormalizer) Start(in, out uint32, now time.Time) {
	t.trackRunState = trackRunState{
		began: now, arrived: now, timestampJumpFilter: timestampJumpFilter{offset: out - in, high: out, floor: out},
	}
	if t.cfg.Video {
		t.floor -= t.ticks(time.Second) // the leading frames of an open GOP
	}
	t.previousHigh = t.floor
	t.pace.Observe(out)
	t.delays.baseTime = now
	t.delays.note(0, 0, 0)
	t.notePeer(now)
	for _, o := range t.n.tracks {
		if o.peer() == t {
			o.peerAt, o.peerFloor, o.sync = 0, 0, avSyncState{correction: o.sync.correction}
		}
	}
}

// Stop clears the state that the track has gathered since Start. Call it when the track's source is lost.
func (t *TrackNormalizer) Stop() { t.trackRunState = trackRunState{} }

func (t *TrackNormalizer) isRunning() bool { return t != nil && !t.began.IsZero() }

// hasOwnClock reports whether the track can drift from the others, so that arrival times say something about its sync.
func (t *TrackNormalizer) hasOwnClock() bool { return !t.n.HasOneClock && !t.cfg.IsOnDemand }

// Lateness returns how much later the last burst of timestamps has arrived than the one before it predicts.
// The backlog after a pause counts as one burst with the timestamp that follows it.
func (t *TrackNormalizer) Lateness() time.Duration { return t.lateness }

// Normalize returns the normalized timestamp of the next frame or audio packet. Call it once per source timestamp, in
// the order of arrival. lasting is false if out is a one-time substitute for an implausible timestamp; the caller must
// then not apply the offset out-in to later timestamps.
func (t *TrackNormalizer) Normalize(in uint32, now time.Time) (out uint32, lasting bool) {
	t.n.endPeriod(now)
	before := t.high
	ts, lasting := t.filter(in, now)
	step := t.duration(t.high - before)
	t.noteArrival(step, now)
	t.notePeer(now)
	t.follow(step)
	return ts + t.ticks(t.sync.correction), lasting
}

func (t *TrackNormalizer) noteArrival(step time.Duration, now time.Time) {
	waited, followsBacklog := now.Sub(t.arrived), t.arrived.Sub(t.resumedAt) < minFrozenPause
	if waited > t.interval()/2 && !followsBacklog {
		t.lateness = 0
		if waited-step > minFrozenPause {
			t.resumedAt = now
		}
	}
	t.arrived, t.lateness = now, t.lateness+waited-step
}

// Newest returns the highest normalized timestamp so far.
func (t *TrackNormalizer) Newest() uint32 { return t.high + t.ticks(t.sync.correction) }

// peer returns the track that t is compared with. That is the reference (first) track, or the second track if t is the
// reference. It returns nil if t is the only track.
func (t *TrackNormalizer) peer() *TrackNormalizer {
	for _, o := range t.n.tracks {
		if o != t {
			return o
		}
	}
	return nil
}

// notePeer records how far the other track is at the arrival of one of t's timestamps.
func (t *TrackNormalizer) notePeer(now time.Time) {
	if p := t.peer(); p.isRunning() {
		t.peerAt, t.peerFloor = p.position(now), p.delays.floor()
	}
}

// position returns how much media the track has delivered. It advances smoothly between frames.
func (t *TrackNormalizer) position(now time.Time) time.Duration {
	if !t.isRunning() {
		return 0
	}
	position := t.sinceStart(t.high) + min(now.Sub(t.arrived), t.interval())
	if t.group.step > 0 {
		position -= max(t.group.earliness, 0) // it may be a jump
	}
	return position
}

// sinceStart returns the media time from the track's start to a timestamp from which jumps have been removed.
func (t *TrackNormalizer) sinceStart(ts uint32) time.Duration {
	return rtp.Duration(t.elapsed+int64(int32(ts-t.high)), t.cfg.Rate)
}

// interval returns the usual step between timestamps.
func (t *TrackNormalizer) interval() time.Duration { return t.duration(t.pace.Step()) }

// duration converts the difference of two RTP timestamps, which may be negative, to a time.Duration.
func (t *TrackNormalizer) duration(ticks uint32) time.Duration {
	return rtp.Duration(int64(int32(ticks)), t.cfg.Rate)
}

func (t *TrackNormalizer) ticks(d time.Duration) uint32 { return uint32(rtp.Ticks(d, t.cfg.Rate)) }

// agreed returns the one of two estimates that is nearer to zero, or zero if their signs differ.
func agreed[T ~int64 | float64](a, b T) T { return max(min(a, b), min(max(a, b), 0)) }

func scale(d time.Duration, by float64) time.Duration { return time.Duration(float64(d) * by) }
