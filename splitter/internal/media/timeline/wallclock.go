package timeline

// This file maps the timestamps of a live stream to dates. Live HLS, DASH, ladders and recordings all take
// their dates from a Mapper, by these rules:
//
//   - A date says when the media reached the edge. It is up to about 0.5 s after that, or 1 s before it, except
//     while a backlog is passing. Dates are compared with the clock each time, so errors do not add up.
//   - Media that has arrived before the first date is needed is dated backward from its end.
//   - Dates increase, and one that has been returned never changes.
//   - Within the limits, dates keep the rate of the timestamps, and only follow the drift of a quartz clock. At a
//     limit, media is compressed or stretched: that of a later backlog, or of a source with a wrong clock.
//   - A gap means that nothing arrived. If the timestamps leave a pause out, its gap comes at the first segment
//     boundary at which it is clear that no burst makes up for it.
//   - The tracks and renditions of a stream share one Mapper, and so keep their offsets.

import (
	"slices"
	"sort"
	"time"
)

const (
	// maxLead and maxLag are how far a date may be after and before the arrival.
	maxLead, maxLag = 500 * time.Millisecond, time.Second
	// An error beyond those is corrected over this much media. Renditions that cut at other times would otherwise be
	// stretched unevenly by jitter. That adds at most maxOvershoot to the lead.
	smoothing, maxOvershoot = 2 * time.Second, 400 * time.Millisecond
	// minPause is the shortest silence that can become a gap.
	minPause = time.Second
	// datePeriod is the length of one measurement of the arrival times.
	datePeriod = 500 * time.Millisecond

	// An error above minDrift is reduced by one part in slewRatio of the media, and by at most maxSlew at a time.
	// Players do not notice such a step between segments.
	minDrift, maxSlew = 10 * time.Millisecond, 3 * time.Millisecond
	slewRatio         = 600

	// Compressed frames keep distinct timestamps, and segments distinct milliseconds.
	maxCompression = 200
	minCompressed  = 2 * time.Millisecond

	// sameCut is how much the times may differ at which the renditions of a stream make the same cut.
	sameCut = 300 * time.Millisecond
	// maxPoints is how many dates are remembered for renditions that are behind.
	maxPoints = 128
)

// A Mapper dates the media of one timeline. The zero value is ready for Observe. It is not safe for concurrent use.
type Mapper struct {
	// KeepsRate turns compressing and stretching off, for media that need not arrive in real time.
	KeepsRate bool

	points []point // the dates so far, by media time

	// An estimate is the date of media time 0 that an arrival implies. Network delay can only make it later.
	arrived     time.Time
	estimates   [3]time.Time // the earliest of each datePeriod, newest first
	periodStart time.Time
	beforePause time.Time // the estimate before a silence that is not accounted for; zero if there is none
}

// A point fixes the date of a media time. Between two points, the correction changes evenly, and a gap comes last.
type point struct {
	at         time.Duration
	zero       time.Time
	correction time.Duration // the sum of all changes of zero, other than gaps
	gaps       int64
}

// A Span holds the dates of a segment.
type Span struct {
	Zero    time.Time     // the date of its start, minus the media time of that
	Stretch time.Duration // how much longer it lasts by the dates than by its timestamps
	Overlap time.Duration // with the next segment, after a step back that is too small for Stretch
	Gaps    int64         // how many gaps before it are not in the timestamps
	Knots   []Knot
}

// A Knot is where the stretching of a segment changes its rate, at a cut of another rendition.
type Knot struct {
	Share   float64       // of the segment, between 0 and 1
	Stretch time.Duration // up to there
}

// StretchAt returns how far the stretching moves the media at a share of the segment.
func (s Span) StretchAt(share float64) time.Duration {
	from, to := Knot{}, Knot{1, s.Stretch}
	for _, k := range s.Knots {
		if k.Share > share {
			to = k
			break
		}
		from = k
	}
	return from.Stretch + scaleDuration(to.Stretch-from.Stretch, (share-from.Share)/(to.Share-from.Share))
}

// Observe records that the media up to end has arrived by now.
func (m *Mapper) Observe(end time.Duration, now time.Time) {
	estimate := now.Add(-end)
	if m.arrived.IsZero() {
		m.estimates = [3]time.Time{estimate, estimate, estimate}
	}
	if m.beforePause.IsZero() && now.Sub(m.arrived) > minPause {
		m.beforePause = m.estimates[0]
	}
	if estimate.Sub(m.beforePause) < minPause {
		m.beforePause = time.Time{}
	}
	if now.Sub(m.periodStart) >= datePeriod {
		m.estimates, m.periodStart = [3]time.Time{estimate, m.estimates[0], m.estimates[1]}, now
	} else if estimate.Before(m.estimates[0]) {
		m.estimates[0] = estimate
	}
	m.arrived = now
}

// Estimate returns the date of media time 0 by the recent arrivals alone.
func (m *Mapper) Estimate() time.Time { return slices.MinFunc(m.estimates[:], time.Time.Compare) }

// Continue takes over from another mapper, which has returned s for the given media time.
func (m *Mapper) Continue(at time.Duration, s Span) {
	now := time.Now() // a date from another process has no monotonic reading
	m.points = []point{{at: at, zero: now.Add(s.Zero.Round(0).Sub(now)), gaps: s.Gaps}}
}

// SkipLoss leaves a gap if more media than the tolerance has been lost between Continue and the next arrivals. It must
// be called before Span.
func (m *Mapper) SkipLoss(tolerance time.Duration) {
	if p := &m.points[0]; m.Estimate().Sub(p.zero) > tolerance {
		p.zero = m.Estimate()
	}
}

// Span returns the dates of media that has arrived. Zero and Gaps do not depend on the duration.
func (m *Mapper) Span(start, duration time.Duration) Span {
	from, to := m.pointAt(start), m.pointAt(start+duration)
	s := Span{Zero: from.zero, Gaps: from.gaps}
	if stretch := to.correction - from.correction; stretch.Abs() > duration/slewRatio+time.Microsecond {
		s.Stretch, s.Knots = stretch, m.knots(from, to)
	} else {
		s.Overlap = max(-stretch, 0)
	}
	return s
}

// knots returns the points between two others.
func (m *Mapper) knots(from, to point) (all []Knot) {
	for _, p := range m.points {
		if from.at < p.at && p.at < to.at {
			all = append(all, Knot{float64(p.at-from.at) / float64(to.at-from.at), p.correction - from.correction})
		}
	}
	return all
}

func (m *Mapper) pointAt(at time.Duration) point {
	if m.points == nil {
		m.points = []point{{at: at, zero: m.Estimate()}}
	}
	if last := m.points[len(m.points)-1]; at > last.at {
		m.points = append(m.points[max(len(m.points)+1-maxPoints, 0):], m.advance(last, at))
	}
	i := sort.Search(len(m.points), func(i int) bool { return m.points[i].at >= at })
	next := m.points[i]
	if i == 0 || next.at-at < time.Millisecond { // converted timestamps have rounding errors
		return next
	}
	p := m.points[i-1]
	step := scaleDuration(next.correction-p.correction, float64(at-p.at)/float64(next.at-p.at))
	return point{at, p.zero.Add(step), p.correction + step, p.gaps}
}

// advance returns the point that follows p at a later media time.
func (m *Mapper) advance(p point, at time.Duration) point {
	length, lag := at-p.at, m.Estimate().Sub(p.zero)
	lead := p.zero.Add(at).Sub(m.arrived)
	isCatchingUp := m.estimates[2].Sub(m.estimates[1]) > datePeriod/5
	share := min(float64(length)/float64(smoothing), 1)
	var step time.Duration
	switch {
	case m.arrived.IsZero():
	case lead > maxLead+maxSlew && !m.KeepsRate:
		shortest := max(length/maxCompression, min(length, minCompressed))
		cut := max(scaleDuration(lead-maxLead, share), lead-maxLead-maxOvershoot)
		step = -min(cut, length-shortest)
	case lag > 0 && isCatchingUp:
	case !m.beforePause.IsZero():
		if length > sameCut && m.Estimate().Sub(m.beforePause) >= minPause {
			p.zero, p.gaps, m.beforePause = p.zero.Add(max(lag, 0)), p.gaps+1, time.Time{}
		}
	case lag > maxLag+maxSlew && !m.KeepsRate:
		step = scaleDuration(lag-maxLag, share)
	case lag.Abs() > minDrift:
		limit := min(length/slewRatio, maxSlew)
		step = min(max(lag, -limit), limit)
	}
	return point{at, p.zero.Add(step), p.correction + step, p.gaps}
}

func scaleDuration(d time.Duration, by float64) time.Duration { return time.Duration(float64(d) * by) }
