package rtp

import (
	"time"
)

// Plausible bounds how far apart a source's own reports may put two tracks that arrive together. Cameras
// with a broken clock put them hours apart.
const MaxTrackSkew = 5 * time.Second

// A Scale says which time a track's time stamps mean. TS is at At; Rate is in ticks a second, more than 0.
type ClockMapping struct {
	Rate int
	At   time.Time
	TS   uint32
}

// Ticks is how long a difference of time stamps lasts, within 2^31 either way.
func (s *ClockMapping) Duration(n uint32) time.Duration {
	return time.Duration(int64(int32(n)) * int64(time.Second) / int64(s.Rate))
}

// Time is the time of a time stamp near TS.
func (s *ClockMapping) Time(ts uint32) time.Time { return s.At.Add(s.Duration(ts - s.TS)) }

// Stamp is the inverse of Time.
func (s *ClockMapping) Timestamp(at time.Time) uint32 {
	d := at.Sub(s.At)
	sec, rest := int64(d/time.Second), int64(d%time.Second)
	return s.TS + uint32(sec*int64(s.Rate)+rest*int64(s.Rate)/int64(time.Second))
}

// Follow has another source go on where the last one has ended. Its first packet stands at the given time,
// but not before the last one is over. It returns by how much later it stands for that: the other tracks
// must be as late.
func (n *Rewriter) Splice(s *ClockMapping, tracker *TimestampTracker, inSeq uint16, inTS uint32, at time.Time) (later time.Duration) {
	ts := s.Timestamp(at)
	next := n.lastTS + min(tracker.Step(), uint32(s.Rate/2)) // steps of text and other data are no lengths
	if d := next - ts; int32(d) > 0 {
		ts, later = next, s.Duration(d)
	}
	n.Begin(inSeq, inTS, ts)
	return later
}

// Span is how long ticks last, of which a clock has so many a second. It is right for days of them.
func Duration[R int | int64](ticks int64, rate R) time.Duration {
	r := int64(rate)
	return time.Duration(ticks/r)*time.Second + time.Duration(ticks%r)*time.Second/time.Duration(r)
}

// Ticks is the opposite, rounded.
func Ticks(d time.Duration, rate int) int64 {
	r := int64(rate)
	return int64(d/time.Second)*r + (int64(d%time.Second)*r+int64(time.Second)/2)/int64(time.Second)
}
