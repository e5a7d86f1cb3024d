package timeline

import (
	"math"
	"time"

	"weir/proxy/format/rtp"
)

// These constants set how fast an A/V sync error is corrected. An error within the measurement noise is corrected at
// the rate slowSlew, which is several times the drift of a quartz clock. A larger one is corrected at fastSlew, which
// is faster than two clocks can drift apart. An error that exceeds the noise by more than maxSlewed is corrected at
// once.
const (
	minSyncError = 500 * time.Microsecond
	reportNoise  = 15 * time.Millisecond
	arrivalNoise = 30 * time.Millisecond
	maxSlewed    = 35 * time.Millisecond
	slowSlew     = 0.0005
	fastSlew     = 0.06
)

const (
	// reportInterval is the usual time between sender reports (RFC 3550 §6.2).
	reportInterval = 5 * time.Second
	// reportTTL is how long a measured drift is extrapolated without a new sender report.
	reportTTL = 30 * time.Second
	// syncCheckInterval is how often tracks that are in sync are compared. Doing so for each packet takes 3% of the
	// CPU of a stream with one viewer.
	syncCheckInterval = 200 * time.Millisecond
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
	measured   float64      // the drift between the last two reports
	hasDrift   bool
	surprise   time.Duration // how much later the last report's wall-clock time was than predicted
}

// time returns the sender's wall clock at a media time.
func (c *senderClock) time(at time.Duration) time.Time {
	return c.last.ntp.Add(at - c.last.at + scale(at-c.last.at, c.drift))
}

// add records a sender report, and returns whether its wall-clock time is consistent with the earlier reports.
func (c *senderClock) add(r senderReport) (continues bool) {
	if c.last.ntp.IsZero() {
		c.last, c.base = r, r
		return true
	}
	span, tolerance := r.at-c.base.at, minTolerance
	if !c.hasDrift {
		tolerance += scale(span.Abs(), maxDrift)
	}
	c.surprise, c.last = r.ntp.Sub(c.time(r.at)), r
	if span >= period {
		c.addDrift(float64(r.ntp.Sub(c.base.ntp)-span) / float64(span))
	}
	if continues = c.surprise.Abs() < tolerance; !continues || span >= period {
		c.base = r
	}
	return continues
}

// addDrift records the drift between two reports. The clock's drift changes only as far as two measurements in a row
// agree, because one alone may be a step of either clock.
func (c *senderClock) addDrift(drift float64) {
	if math.Abs(drift) > maxDrift {
		return
	}
	if c.hasDrift {
		c.drift += agreed(drift-c.drift, c.measured-c.drift)
	} else {
		c.drift = drift
	}
	c.measured, c.hasDrift = drift, true
}

// avSyncState holds the measurements and the correction that keep a track in sync with the reference track.
type avSyncState struct {
	correction time.Duration // added to the track's timestamps
	nextCheck  time.Duration // the media time until the error is measured again

	calibrated  bool
	unconfirmed time.Duration // the last correction that rests on one measurement, which reports may undo
	bias        time.Duration // the part of the reported error that is not corrected
	inDoubt     bool          // a sender report broke with the earlier ones, and arrival time has not confirmed it

	skews       [2]time.Duration // arrival delay minus the reference's, in the last two periods
	baseline    time.Duration    // the skew at which the tracks are in sync
	hasBaseline bool

	nextBaseline   time.Duration // replaces baseline once later sender reports show that the tracks were in sync
	nextBaselineAt time.Time     // when it was measured; zero if there is none
}

// Report records an RTCP sender report, which says that the source's RTP timestamp in corresponds to the wall-clock
// time ntp.
func (t *TrackNormalizer) Report(ntp time.Time, in uint32) {
	if t.reportedAt = t.arrived; t.isRunning() && !t.clock.add(senderReport{ntp, t.sinceStart(in + t.offset)}) {
		t.doubtReports()
	}
}

// removeJumpFromReport corrects the last sender report, if it came after a jump that has only now been recognized.
func (t *TrackNormalizer) removeJumpFromReport(jump time.Duration) {
	if c := &t.clock; (c.surprise + jump).Abs() < jump.Abs()/2 {
		c.last.at -= jump
		c.base, c.surprise = c.last, 0
		t.doubtReports()
	}
}

// doubtReports makes the sync that t's sender reports give depend on a confirmation by arrival times.
func (t *TrackNormalizer) doubtReports() {
	for _, o := range t.n.tracks {
		if o == t || t == t.n.tracks[0] {
			o.sync.inDoubt, o.sync.nextBaselineAt = true, time.Time{}
		}
	}
}

// follow adjusts t's timestamp correction to keep it in sync with the reference track. step is how far t has just
// advanced. follow first compensates for known clock drift, and then reduces the remaining error.
func (t *TrackNormalizer) follow(step time.Duration) {
	ref := t.n.tracks[0]
	if t == ref || !t.n.settled || !ref.isRunning() {
		return
	}
	s := &t.sync
	if t.clock.hasDrift && ref.clock.hasDrift && t.hasReport() && ref.hasReport() {
		s.correction += scale(step, t.clock.drift-ref.clock.drift)
	}
	s.nextCheck = max(s.nextCheck-step, 0)
	if s.nextCheck > 0 {
		return
	}
	off, noise := t.syncError(ref)
	limit := scale(step, slowSlew)
	switch size := off.Abs(); {
	case size < minSyncError:
		s.nextCheck = syncCheckInterval
		return
	case size > noise+maxSlewed:
		limit = size
	case size > noise:
		limit = scale(step, fastSlew)
	}
	s.correction += min(max(off, -limit), limit)
}

// syncError returns how much later t should be presented to be in sync with ref, and the noise of that measurement. It
// uses RTCP sender reports if both tracks have them, and arrival times otherwise. A sudden change in the reports counts
// only if arrival times confirm it. It may be a timestamp jump too small to detect, but it may also be a camera setting
// its wall clock, or one bad report.
func (t *TrackNormalizer) syncError(ref *TrackNormalizer) (off, noise time.Duration) {
	s := &t.sync
	arrived, noise := t.arrivalError(ref), arrivalNoise
	if ref.isReordering(t.arrived) { // the least delay depends on the number of B-frames
		noise += ref.delays.jitter() + ref.runSpread()
	}
	if !t.hasReport() || !ref.hasReport() {
		return arrived, noise
	}
	reported := t.reportedLag() - ref.reportedLag() - s.bias
	if !s.calibrated {
		return t.calibrate(reported, arrived), 0
	}
	if s.inDoubt && (reported+s.unconfirmed).Abs() < reported.Abs()/4 {
		s.baseline, s.unconfirmed = s.baseline+s.unconfirmed, 0
		return reported, reportNoise
	}
	s.inDoubt = s.inDoubt && (reported-arrived).Abs() > reported.Abs()/2 && reported.Abs() > maxSlewed
	if s.inDoubt || t.clock.hasDrift != ref.clock.hasDrift { // a drift that both share would count for only one
		return arrived, noise
	}
	// Until the second reports, only arrival times show a drift.
	if !t.clock.hasDrift && t.arrived.Sub(t.began) < 2*reportInterval && s.hasBaseline && ref.runSpread() == 0 &&
		t.delays.showsDrift() && ref.delays.showsDrift() {
		return min(max(reported, arrived-reportNoise), arrived+reportNoise), 0
	}
	return reported, reportNoise
}

// calibrate takes the first sync error measured from sender reports, and returns how much of it to correct. If the
// reports are untrusted or implausible, it returns 0 and records a bias to subtract from later ones.
func (t *TrackNormalizer) calibrate(reported, arrived time.Duration) time.Duration {
	s := &t.sync
	s.calibrated = true
	if t.n.trusts && reported.Abs() < rtp.MaxTrackSkew {
		s.baseline, s.unconfirmed = s.baseline-reported+arrived, reported
		return reported
	}
	s.bias = reported - arrived
	return 0
}

// hasReport reports whether the track has a sender report that still holds. A source whose tracks share one clock, like
// the MPEG-TS demuxer, sends only one.
func (t *TrackNormalizer) hasReport() bool {
	c := &t.clock
	return !c.last.ntp.IsZero() && (!c.hasDrift || t.sinceStart(t.high)-c.last.at < reportTTL)
}

// reportedLag compares two times for the track's newest timestamp. It returns the wall-clock time that the RTCP sender
// reports give it, minus the presentation time that TrackConfig.Date gives it.
func (t *TrackNormalizer) reportedLag() time.Duration {
	return t.clock.time(t.sinceStart(t.high)).Sub(t.cfg.Date(t.Newest()))
}

// arrivalError estimates the track's A/V sync error from packet arrival times. A positive result means that the track
// should be presented later. It returns the smaller error of the last two measurement periods, or 0 if their signs
// differ.
func (t *TrackNormalizer) arrivalError(ref *TrackNormalizer) time.Duration {
	s := &t.sync
	if !s.hasBaseline || !t.hasOwnClock() {
		return 0
	}
	inSync := s.baseline - t.skewOffset(ref, t.arrived)
	return agreed(s.skews[0]-inSync, s.skews[1]-inSync)
}

// skewOffset returns what must be added to the skew between the arrival delays of t and ref to get that between their
// normalized timestamps.
func (t *TrackNormalizer) skewOffset(ref *TrackNormalizer, now time.Time) time.Duration {
	return t.delays.trend(now) - ref.delays.trend(now) - t.slips + ref.slips - t.sync.correction
}

// measureSkew records the difference between the arrival delays of t and the reference track, at the end of a
// measurement period. While sender reports keep the tracks in sync, it also updates the baseline, which is the
// difference that counts as in sync.
func (t *TrackNormalizer) measureSkew(now time.Time) {
	s, ref := &t.sync, t.n.tracks[0]
	age := min(now.Sub(t.began), now.Sub(ref.began))
	if !t.delays.isRecent || !ref.delays.isRecent || age < startup {
		return
	}
	skew := t.delays.previous.least - ref.delays.previous.least
	s.skews = [2]time.Duration{skew, s.skews[0]}
	switch off := skew + t.skewOffset(ref, now); {
	case !s.hasBaseline && min(t.delays.driftSamples, ref.delays.driftSamples) == 0 && age < 2*startup:
	case !s.hasBaseline:
		// The tracks were in sync at their start, so what the drift has added since then is an error.
		s.baseline = off - agreed(off-s.baseline, scale(age, t.delays.drift-ref.delays.drift))
		s.skews[1], s.hasBaseline = skew, true
	case s.inDoubt || !t.clock.hasDrift || !ref.clock.hasDrift || (skew-s.skews[1]).Abs() > arrivalNoise:
	case s.nextBaselineAt.IsZero():
		s.nextBaseline, s.nextBaselineAt = off, now
	case t.reportedAt.After(s.nextBaselineAt) && ref.reportedAt.After(s.nextBaselineAt):
		s.baseline, s.nextBaseline, s.nextBaselineAt = s.nextBaseline, off, now
	}
}
