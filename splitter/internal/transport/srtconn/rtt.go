package srtconn

import "time"

const (
	initialRTT = 100 * time.Millisecond // §4.10
	maxRTT     = 5 * time.Second
	// congestionDelay is the growth of the delay that shows a queue at the link's bottleneck.
	congestionDelay = 20 * time.Millisecond
)

// An rttEstimate is what a receiver measures, and reports to the sender in its ACKs (§4.10).
type rttEstimate struct {
	mean, variation time.Duration
	least           time.Duration // of the means with little variation; the initial value has much
	hasSample       bool
}

func newRTTEstimate() rttEstimate {
	return rttEstimate{mean: initialRTT, variation: initialRTT / 2, least: maxRTT}
}

func (e *rttEstimate) set(mean, variation time.Duration) {
	e.mean, e.variation = min(mean, maxRTT), min(variation, maxRTT)
	if variation < congestionDelay/2 {
		e.least = min(e.least, mean)
	}
}

func (e *rttEstimate) add(sample time.Duration) {
	if !e.hasSample {
		e.hasSample = true
		e.set(sample, sample/2)
	}
	e.set(e.mean+(sample-e.mean)/8, e.variation+((sample-e.mean).Abs()-e.variation)/4)
}

// limit returns how long a round trip may take.
func (e *rttEstimate) limit() time.Duration { return e.mean + 4*e.variation }

// floor returns how long a round trip takes at least, at present. Unlike the mean, it does not grow with jitter.
func (e *rttEstimate) floor() time.Duration { return max(e.mean-2*e.variation, min(e.least, e.mean)) }
