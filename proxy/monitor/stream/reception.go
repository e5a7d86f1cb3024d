package stream

import (
	"cmp"
	"math"
	"time"
)

const (
	meterInterval = 5 * time.Second
	// A stream is behind from alertLag on. A lag that has not grown by minGrowth for settleTime is a step in the
	// source's timestamps, or the drift of its clock, and no longer counts.
	alertLag   = 2 * time.Second
	minGrowth  = 500 * time.Millisecond
	settleTime = time.Minute
	// A stream is lossy once it has lost alertLoss of its packets in lossyIntervals in a row, which one outage does not
	// cause. That lasts until its mean loss is below a fifth of alertLoss.
	alertLoss      = 0.01
	lossyIntervals = 3
)

// EventOverHeader marks the manifests and the errors of a stream that its encoder has ended on purpose. While the edge
// waits for another encoder, they would otherwise look like an outage, also to a lower tier.
const EventOverHeader = "Weir-Event-Over"

// Reception says whether the media of a stream arrives whole and on time.
type Reception struct {
	Lag       float64 `json:"lag_s,omitempty"`      // how far it has fallen behind real time
	LossRatio float64 `json:"loss_ratio,omitempty"` // the share of its recent packets that were lost

	Speed       float64   `json:"-"` // seconds of media per second; 0 if unknown
	FrameRate   float64   `json:"-"` // frames per second of media; 0 if unknown
	BehindSince time.Time `json:"-"` // zero unless the lag needs an alert
	LossySince  time.Time `json:"-"` // likewise for the loss
}

// An Arrival is the progress of an input. Its counts are totals.
type Arrival struct {
	Position              time.Duration // the timestamp of the newest media
	At                    time.Time     // when that has arrived
	Jitter                time.Duration // how much earlier it may have been available
	Frames, Packets, Lost uint64
}

// zero returns when position 0 would have arrived with the same delay.
func (a Arrival) zero() time.Time { return a.At.Add(-a.Position) }

// A Meter measures the Reception of one input. Of each interval it uses the arrival with the least delay, so bursts
// cause no lag. Its zero value is ready for use. It is not safe for concurrent use.
type Meter struct {
	reception      Reception
	first          Arrival // of the current interval
	best, previous Arrival // of the current interval, and of the one before

	zero     time.Time     // the earliest Arrival.zero
	step     time.Duration // the most lag that one interval has added
	peak     time.Duration // the lag at grownAt
	grownAt  time.Time
	lossyRun int

	// Each interval halves these sums.
	elapsed, played, frames, packets, lost float64
}

// Observe takes a sample. Silence is neither lag nor loss, since a still screen may send nothing.
func (m *Meter) Observe(a Arrival) {
	switch {
	case m.first.At.IsZero():
		m.first, m.best = a, a
	case a.At.Sub(m.first.At) >= meterInterval:
		m.measureLag(m.best)
		m.measureLoss(a)
		m.first, m.best, m.previous = a, a, m.best
	case !a.zero().After(m.best.zero()):
		m.best = a
	}
}

func (m *Meter) measureLag(a Arrival) {
	if !m.previous.At.IsZero() {
		m.step = max(m.step, a.zero().Sub(m.previous.zero()))
		m.elapsed = m.elapsed/2 + a.At.Sub(m.previous.At).Seconds()
		m.played = m.played/2 + (a.Position - m.previous.Position).Seconds()
		m.frames = m.frames/2 + float64(a.Frames-m.previous.Frames)
	}
	lag := a.zero().Sub(m.zero)
	switch {
	case lag <= 0, a.At.Sub(m.grownAt) > settleTime:
		lag, m.zero, m.step, m.peak, m.grownAt = 0, a.zero(), 0, 0, a.At
	case lag > m.peak+minGrowth:
		m.peak, m.grownAt = lag, a.At
	}
	lag = max(lag-a.Jitter, 0)
	r := &m.reception
	r.Lag, r.Speed, r.FrameRate = math.Round(10*lag.Seconds())/10, ratio(m.played, m.elapsed), ratio(m.frames, m.played)
	switch {
	case lag-m.step >= alertLag: // one step is a pause in which the source's clock has stood still
		r.BehindSince = cmp.Or(r.BehindSince, a.At)
	case lag < alertLag-a.Jitter, m.peak == 0:
		r.BehindSince = time.Time{}
	}
}

func (m *Meter) measureLoss(a Arrival) {
	lost := float64(a.Lost - m.first.Lost)
	packets := lost + float64(a.Packets-m.first.Packets)
	m.lost, m.packets = m.lost/2+lost, m.packets/2+packets
	m.lossyRun++
	if ratio(lost, packets) < alertLoss {
		m.lossyRun = 0
	}
	r := &m.reception
	r.LossRatio = ratio(m.lost, m.packets)
	switch {
	case m.lossyRun >= lossyIntervals:
		r.LossySince = cmp.Or(r.LossySince, a.At)
	case r.LossRatio < alertLoss/5:
		r.LossySince = time.Time{}
	}
}

// Reception returns the latest result, or the zero value if the input has been silent since.
func (m *Meter) Reception() Reception {
	if time.Since(m.first.At) > 3*meterInterval+2*m.first.Jitter {
		return Reception{}
	}
	return m.reception
}

// ratio returns a / b with three decimals, or 0 unless b is positive.
func ratio(a, b float64) float64 {
	if b <= 0 {
		return 0
	}
	return math.Round(1000*a/b) / 1000
}

// Adjust returns a copy of tracks with the frame rate that arrives. It ignores a difference of up to a tenth, so that
// the rate of a healthy stream is steady.
func (r Reception) Adjust(tracks []Track) (all []Track) {
	for _, t := range tracks {
		rate := cmp.Or(r.FrameRate, t.FrameRate)
		if r.Lag > 0 && r.Speed > 0 {
			rate *= min(r.Speed, 1)
		}
		if t.FrameRate > 0 && math.Abs(rate/t.FrameRate-1) > 0.1 {
			t.FrameRate = math.Round(10*rate) / 10
		}
		all = append(all, t)
	}
	return all
}
