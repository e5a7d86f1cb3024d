package rtp

import (
	"time"
)

// MaxTrackSkew is the largest offset between two tracks that is accepted from a source's RTCP sender reports. Cameras
// with a broken clock report offsets of hours.
const MaxTrackSkew = 5 * time.Second

// A ClockMapping relates a track's RTP timestamps to time: timestamp TS corresponds to At. Rate is the clock rate in Hz
// and must be positive.
type ClockMapping struct {
	Rate int
	At   time.Time
	TS   uint32
}

// Duration converts a signed 32-bit difference of timestamps to a duration.
func (m *ClockMapping) Duration(n uint32) time.Duration { return Duration(int64(int32(n)), m.Rate) }

// Time returns the time of a timestamp that is within 2^31 ticks of TS.
func (m *ClockMapping) Time(ts uint32) time.Time { return m.At.Add(m.Duration(ts - m.TS)) }

// Timestamp is the inverse of Time.
func (m *ClockMapping) Timestamp(at time.Time) uint32 {
	d := at.Sub(m.At)
	sec, rest := int64(d/time.Second), int64(d%time.Second)
	return m.TS + uint32(sec*int64(m.Rate)+rest*int64(m.Rate)/int64(time.Second))
}

// Splice continues the track with a new source, whose first packet has sequence number inSeq and timestamp inTS. That
// packet gets the outgoing timestamp for time at, or a later one if it would overlap the previous packet. Splice
// returns this extra delay, which the caller must apply to the other tracks too.
func (r *Rewriter) Splice(
	s *ClockMapping, tracker *TimestampTracker, inSeq uint16, inTS uint32, at time.Time,
) (later time.Duration) {
	ts := s.Timestamp(at)
	next := r.lastTS + min(tracker.Step(), uint32(s.Rate/2)) // gaps in sparse tracks are not frame durations
	if d := next - ts; int32(d) > 0 {
		ts, later = next, s.Duration(d)
	}
	r.Begin(inSeq, inTS, ts)
	return later
}

// Duration converts ticks of a clock with the given rate in Hz to a duration. It does not overflow for long times.
func Duration[R int | int64](ticks int64, rate R) time.Duration {
	switch rate { // a frame takes dozens of calls, and the compiler turns a division by a constant into a multiplication
	case 90000:
		return durationOf(ticks, 90000)
	case 48000:
		return durationOf(ticks, 48000)
	case 44100:
		return durationOf(ticks, 44100)
	}
	return durationOf(ticks, int64(rate))
}

func durationOf(ticks, r int64) time.Duration {
	return time.Duration(ticks/r)*time.Second + time.Duration(ticks%r)*time.Second/time.Duration(r)
}

// Ticks is the inverse of Duration, rounded to the nearest tick.
func Ticks(d time.Duration, rate int) int64 {
	r := int64(rate)
	return int64(d/time.Second)*r + (int64(d%time.Second)*r+int64(time.Second)/2)/int64(time.Second)
}
