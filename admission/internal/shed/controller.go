package shed

import (
	"math"
	"time"
)

const (
	interval = 250 * time.Millisecond // between two samples

	// A viewer's cost shows in the CPU usage within shortWindow. longWindow covers the bursts of segmented streams, so
	// that a lull between two segments does not look like room.
	shortWindow = time.Second
	longWindow  = 5 * time.Second

	// capacityWindow is the period from which the capacity is estimated. Up to rampLoad of that capacity, each sample
	// admits the fraction rampStep of the viewers that are missing.
	capacityWindow = 2 * time.Second
	rampLoad       = 0.85
	rampStep       = 0.125
	// joinCost is the playing time that costs as much as a viewer's handshake and its first GOP, or less.
	joinCost = time.Second

	// maxViewerCost is the cost of an expensive viewer, in CPUs. It prices the first few, whose average is mostly the
	// cost of the inputs.
	maxViewerCost = 0.003
	// maxDelay is the queueing delay at which no more viewers are admitted. Players stall at about three times that.
	maxDelay = 120 * time.Millisecond

	// The fractions by which the audience may grow per shortWindow.
	maxGrowth     = 2
	minGrowth     = 0.04 // just below the target, where the newcomers' own start is most of what keeps the usage up
	batchedGrowth = 0.25 // beyond the target

	// fullTarget is the lowest target that asks for the whole CPU. Batching only sets in there.
	fullTarget = 0.95
	// ceilingTTL is how long the audience stops growing beyond the target once the delay has reached maxDelay.
	ceilingTTL = time.Minute

	// handshakeBudget is the number of handshakes per second and CPU that may end in a refusal: about a tenth of it.
	handshakeBudget = 80
)

// A CPUSample is what the process has had of the CPU. The zero value stands for a system that does not report it.
type CPUSample struct {
	Used    time.Duration // since the process started
	Allowed float64       // CPUs, by GOMAXPROCS and the cgroup's quota
	Delay   time.Duration // for which a goroutine that is ready has to wait behind the others
}

// An Audience describes the admitted viewers.
type Audience struct {
	Viewers    int
	Continuous int           // those whose media flows evenly from their admission on, unlike segments
	Batched    int           // those that get several frames in one write when the edge is busy
	Delay      time.Duration // for which their media has been waiting to be sent
	// Prebuffered is the media that new viewers have requested ahead of real time, since the process started.
	Prebuffered time.Duration
}

type sample struct {
	at        time.Time
	late      time.Duration // by which its timer has fired
	cpu       CPUSample
	audience  Audience
	waiting   int       // viewers and handshakes
	ceilingAt time.Time // when the delay was last at maxDelay without newcomers
	supply    supply
	baseline  baseline
}

// A history holds the samples of longWindow, the oldest first.
type history []sample

// add returns h with a new sample.
func (h history) add(s sample) history {
	if len(h) > 0 {
		s.ceilingAt = h.latest().ceilingAt
		s.supply = h.latest().supply
		s.baseline = h.latest().baseline
	}
	h = append(h, s).last(longWindow)
	if h.isBacklogged() {
		h[len(h)-1].supply = h.measureSupply()
	}
	h[len(h)-1].baseline = h.nextBaseline()
	isSettled := s.audience.Viewers <= h.settled()
	if isSettled && !h.isLight() && h.delay(shortWindow) >= maxDelay {
		h[len(h)-1].ceilingAt = s.at
	}
	return h
}

// last returns the samples that span at least d, or all.
func (h history) last(d time.Duration) history {
	for len(h) > 1 && h.latest().at.Sub(h[1].at) >= d-interval/2 {
		h = h[1:]
	}
	return h
}

func (h history) latest() sample { return h[len(h)-1] }

// usage returns the mean number of CPUs in use during the last d.
func (h history) usage(d time.Duration) float64 {
	first, last := h.last(d)[0], h.latest()
	return float64(last.cpu.Used-first.cpu.Used) / float64(max(last.at.Sub(first.at), d-interval/2))
}

// delay returns the mean queueing delay during the last d.
func (h history) delay(d time.Duration) time.Duration {
	var sum time.Duration
	for _, s := range h.last(d) {
		sum += max(s.late+s.cpu.Delay, s.audience.Delay)
	}
	return sum / time.Duration(len(h.last(d)))
}

// settled returns the number of viewers whose cost shows in the CPU usage.
func (h history) settled() int {
	n := h.latest().audience.Viewers
	for _, s := range h.last(shortWindow) {
		n = min(n, s.audience.Viewers)
	}
	return n
}

// load returns the number of CPUs that the settled viewers need.
func (h history) load() float64 { return max(h.usage(shortWindow), h.usage(longWindow)) }

// timeliness falls from 1 to 0 as the queueing delay approaches maxDelay, like a scaled trigger of Envoy.
func (h history) timeliness() float64 {
	if h.isLight() {
		return 1
	}
	delay := max(h.delay(shortWindow), h.delay(longWindow))
	return max(1-float64(delay)/float64(maxDelay), 0)
}

// spare returns the number of CPUs that are left for newcomers. target is a fraction of the allowed CPUs.
func (h history) spare(target float64) float64 {
	if h.usage(interval) >= h.limit(target) { // the last newcomers are still filling their buffers
		return 0
	}
	return h.limit(target) - h.load()
}

// room returns the number of viewers that fit beside the settled ones.
func (h history) room(target float64) (room float64) {
	if spare := h.spare(target); spare > 0 {
		growth := min(max(spare/h.load(), minGrowth), maxGrowth)
		spare = min(spare, h.limit(target)-h.usage(interval)) // viewers may cost more than maxViewerCost
		room = max(spare/maxViewerCost, growth*float64(h.settled()))
	}
	return max(room*h.timeliness(), h.batchedRoom(target))
}

// batchedRoom returns the number of viewers that fit beyond the target, because their writes are joined.
func (h history) batchedRoom(target float64) float64 {
	s := h.latest()
	if target < fullTarget || s.at.Sub(s.ceilingAt) <= ceilingTTL {
		return 0
	}
	// Only the delay gives warning, and late, so it counts twice.
	return h.timeliness() * h.timeliness() * batchedGrowth * float64(s.audience.Batched)
}

// isOverloaded reports whether there is evidence for a refusal: the usage leaves no room for a viewer below the
// target, or the viewers are served too late for one. The rest of the controller only makes newcomers wait.
func (h history) isOverloaded(target float64) bool {
	viewerCost := min(h.load()/float64(max(h.settled(), 1)), maxViewerCost)
	isAtTarget := h.load()+viewerCost >= target*h.latest().cpu.Allowed
	isLate := h.timeliness() < 0.5 && h.room(target) < 1
	return isAtTarget || isLate
}

// mayBatch reports whether all waiting viewers will soon fit beyond the target.
func (h history) mayBatch(target float64) bool {
	const rounds = 4 // of shortWindow
	return float64(h.latest().waiting) < rounds*h.batchedRoom(target)
}

// newcomers returns the number of viewers to admit until the next sample. Those that have just been admitted have used
// a part of the room. One step takes at most a third of it, in case the newcomers cost more than the others.
func (h history) newcomers(target float64) int {
	unsettled := h.latest().audience.Viewers - h.settled()
	room := int(math.Round(h.room(target)))
	return max(min(room-unsettled, (room+2)/3), h.ramp(target), h.burst(target))
}

// capacity returns the number of viewers that the edge can serve once their starts are over. It divides the usage by
// the media that has been sent, of which an HLS player takes three segments at once.
func (h history) capacity(target float64) float64 {
	window := h.last(capacityWindow)
	before, now := window[0].audience, h.last(interval)[0].audience // the latest starts are not in the usage yet
	starts := now.Prebuffered - before.Prebuffered + time.Duration(max(now.Viewers-before.Viewers, 0))*joinCost
	served := float64(starts) / float64(max(h.latest().at.Sub(window[0].at), capacityWindow))
	for _, s := range window {
		served += float64(s.audience.Viewers) / float64(len(window))
	}
	return served * h.limit(target) / max(h.usage(capacityWindow), h.usage(longWindow), maxViewerCost)
}

// ramp returns the number of newcomers that keep the CPU busy while the edge is well below its capacity. A start costs
// as much as 5 to 15 s of playing. room takes that for lasting load, and would let a crowd that fits time out.
func (h history) ramp(target float64) int {
	isPrebuffering := h.latest().audience.Prebuffered > h.last(shortWindow)[0].audience.Prebuffered
	isFull := h.usage(interval) >= h.limit(target) && !isPrebuffering
	if isFull || h.delay(0) > maxDelay {
		return 0
	}
	viewers := float64(h.latest().audience.Viewers)
	step := rampStep * (rampLoad*h.capacity(target) - viewers)
	step = min(step, float64(h.settled())) // viewers cost nothing until their stream has started
	// The first viewers come before any estimate, while the crowd's handshakes take the CPU.
	span := max(h.latest().at.Sub(h[0].at), interval)
	first := (h.limit(target) - h.usage(span)) / maxViewerCost / 2
	return int(math.Ceil(max(step, first-viewers, 0)))
}

// mayFit reports whether the edge can probably serve all waiting viewers. Each costs less at a busier edge.
func (h history) mayFit(target float64) bool {
	return float64(h.latest().audience.Viewers+h.latest().waiting) <= 1.25*h.capacity(target)
}

// spareHandshakes returns the number of handshakes to allow until the next sample, beyond those of the newcomers.
func (h history) spareHandshakes() int {
	return 1 + int(handshakeBudget*h.limit(1)*interval.Seconds()*h.timeliness())
}
