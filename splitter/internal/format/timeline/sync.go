package timeline

import (
	"math"
	"time"

	"weir/proxy/rtp"
)

// These constants set how fast an A/V sync error is corrected. An error within the measurement noise is corrected at
// the rate slowSlew, which is several times the drift of a quartz clock. A larger one is corrected at fastSlew, which
// is faster than two clocks can drift apart. An error that exceeds the noise by more than maxSlewed is corrected at
// once.
const (
	minSyncError = 500 * time.Microsecond
	reportNoise  = 15 * time.Millisecond
	arrivalNoise = 40 * time.Millisecond
	maxSlewed    = 50 * time.Millisecond
	slowSlew     = 0.0005
	fastSlew     = 0.06
)

const (
	// reportInterval is the usual time between sender reports (RFC 3550 §6.2).
	reportInterval = 5 * time.Second
	// reportTTL is how long a measured drift is extrapolated without a new sender report.
	reportTTL = 30 * time.Second
)

// A senderReport relates a track's media time to the sender's wall clock (RFC 3550 §6.4.1).
type senderReport struct {
	ntp time.Time     // zero if unset
	at  time.Duration // since the track's start
}

// A senderClock models a track's clock from its sender reports.
type senderClock struct {
	last, base senderReport // drift is measured from base
	drift      float64      // how much faster the sender's wall clock runs than the track's
	hasDrift   bool
}

// time returns the sender's wall clock at a media time.
func (c *senderClock) time(at time.Duration) time.Time {
	return c.last.ntp.Add(at - c.last.at + scale(at-c.last.at, c.drift))
}

// add records a sender report, and returns whether its wall-clock time is consistent with the earlier reports.
func (c *senderClock) add(r senderReport) (continues bool) {
	first := c.last.ntp.IsZero()
	uncertain := (r.at - c.last.at).Abs()
	if c.hasDrift {
		uncertain = min(uncertain, reportInterval)
	}
	continues = first || r.ntp.Sub(c.time(r.at)).Abs() < minTolerance+scale(uncertain, maxDrift)
	c.last = r
	if span := r.at - c.base.at; first || !continues {
		c.base = r
	} else if span >= period {
		if drift := float64(r.ntp.Sub(c.base.ntp)-span) / float64(span); math.Abs(drift) <= maxDrift {
			if c.hasDrift {
				drift = (drift + c.drift) / 2
			}
			c.drift, c.hasDrift = drift, true
		}
		c.base = r
	}
	return continues
}

// syncState holds the measurements and the correction that keep a track in sync with the reference track.
type syncState struct {
	correction time.Duration // added to the track's timestamps

	calibrated bool
	bias       time.Duration // the part of the reported error that is not corrected
	inDoubt    bool          // a sender report broke with the earlier ones, and arrival time has not confirmed it

	skews       [2]time.Duration // arrival delay minus the reference's, in the last two periods
	baseline    time.Duration    // the skew at which the tracks are in sync
	hasBaseline bool
}

// Report records an RTCP sender report, which says that the source's RTP timestamp in corresponds to the wall-clock
// time ntp.
func (t *Track) Report(ntp time.Time, in uint32) {
	if !t.isRunning() || t.clock.add(senderReport{ntp, t.sinceStart(in + t.offset)}) {
		return
	}
	for _, o := range t.n.tracks {
		o.sync.inDoubt = o.sync.inDoubt || o == t || t == t.n.tracks[0]
	}
}

// follow adjusts t's timestamp correction to keep it in sync with the reference track. step is how far t has just
// advanced. follow first compensates for known clock drift, and then reduces the remaining error.
func (t *Track) follow(step time.Duration) {
	ref := t.n.tracks[0]
	if t == ref || !t.n.settled || !ref.isRunning() {
		return
	}
	if t.clock.hasDrift && ref.clock.hasDrift && t.hasReport() && ref.hasReport() {
		s, d := &t.sync, scale(step, t.clock.drift-ref.clock.drift)
		s.correction += d
		s.skews = [2]time.Duration{s.skews[0] + d, s.skews[1] + d} // as they would be measured now
	}
	off, noise := t.syncError(ref)
	limit := scale(step, slowSlew)
	switch size := off.Abs(); {
	case size < minSyncError:
		return
	case size > noise+maxSlewed:
		limit = size
	case size > noise:
		limit = scale(step, fastSlew)
	}
	t.sync.correction += min(max(off, -limit), limit)
}

// syncError returns how much later t should be presented to be in sync with ref, and the noise of that measurement. It
// uses RTCP sender reports if both tracks have them, and arrival times otherwise. A sudden change in the reports counts
// only if arrival times confirm it. It may be a timestamp jump too small to detect, but it may also be a camera setting
// its wall clock, or one bad report.
func (t *Track) syncError(ref *Track) (off, noise time.Duration) {
	s := &t.sync
	arrived, noise := s.arrivalError(), arrivalNoise
	if ref.isReordering(t.arrived) { // the least delay depends on the number of B-frames
		noise += ref.delays.jitter()
	}
	if !t.hasReport() || !ref.hasReport() {
		return arrived, noise
	}
	reported := t.reportedLag() - ref.reportedLag() - s.bias
	if !s.calibrated {
		return t.calibrate(reported, arrived), 0
	}
	s.inDoubt = s.inDoubt && (reported-arrived).Abs() > reported.Abs()/2 && reported.Abs() > maxSlewed
	if s.inDoubt || t.clock.hasDrift != ref.clock.hasDrift { // a drift that both share would count for only one
		return arrived, noise
	}
	return reported, reportNoise
}

// calibrate takes the first sync error measured from sender reports, and returns how much of it to correct. If the
// reports are untrusted or implausible, it returns 0 and records a bias to subtract from later ones.
func (t *Track) calibrate(reported, arrived time.Duration) time.Duration {
	s := &t.sync
	s.calibrated = true
	if t.n.trusts && reported.Abs() < rtp.MaxTrackSkew {
		s.baseline -= reported - arrived
		return reported
	}
	s.bias = reported - arrived
	return 0
}

// hasReport reports whether the track has a sender report that still holds. A source whose tracks share one clock, like
// the MPEG-TS demuxer, sends only one.
func (t *Track) hasReport() bool {
	c := &t.clock
	return !c.last.ntp.IsZero() && (!c.hasDrift || t.sinceStart(t.high)-c.last.at < reportTTL)
}

// reportedLag compares two times for the track's newest timestamp. It returns the wall-clock time that the RTCP sender
// reports give it, minus the presentation time that Config.Date gives it.
func (t *Track) reportedLag() time.Duration {
	return t.clock.time(t.sinceStart(t.high)).Sub(t.cfg.Date(t.Newest()))
}

// arrivalError estimates the track's A/V sync error from packet arrival times. A positive result means that the track
// should be presented later. It returns the smaller error of the last two measurement periods, or 0 if their signs
// differ.
func (s *syncState) arrivalError() time.Duration {
	if !s.hasBaseline {
		return 0
	}
	a, b := s.skews[0]-s.baseline-s.correction, s.skews[1]-s.baseline-s.correction
	return max(min(a, b), min(max(a, b), 0))
}

// measureSkew records the difference between the arrival delays of t and the reference track, at the end of a
// measurement period. While sender reports keep the tracks in sync, it also slowly updates the baseline, which is the
// difference that counts as in sync.
func (t *Track) measureSkew(now time.Time) {
	s, ref := &t.sync, t.n.tracks[0]
	if !t.delays.current.known || !ref.delays.current.known || min(now.Sub(t.began), now.Sub(ref.began)) < startup {
		return
	}
	skew := t.delays.current.least - ref.delays.current.least
	s.skews = [2]time.Duration{skew, s.skews[0]}
	switch {
	case !s.hasBaseline:
		s.skews[1], s.baseline, s.hasBaseline = skew, skew-s.correction, true
	case !s.inDoubt && t.hasReport() && ref.hasReport():
		s.baseline += (skew - s.correction - s.baseline) / 64
	}
}
