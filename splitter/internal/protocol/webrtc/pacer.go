package webrtc

import "time"

// Rates of a pacer, as multiples of the stream's.
const (
	// catchUpFactor is for the cached GOP. A line of 20 Mbit/s lost nothing at four times a stream's 4 Mbit/s, and lost
	// more packets than the GOP had at thirty times. A line below minCatchUpFactor is too narrow to catch up on.
	catchUpFactor    = 4
	minCatchUpFactor = 2
	// Moderate loss may be random, which a lower rate does not cure, and whose retransmissions need room.
	moderateLossFactor = 1.5
	minFactor          = 1.15
)

const (
	minCatchUpRate = 1 << 20 // bytes per second, for streams of a low bitrate
	maxBurst       = 20 * time.Millisecond
	// feedbackDelay is how long a pacer outlasts a catch-up, so that late NACKs still lower its rate.
	feedbackDelay = time.Second
	// After congestion, the rate stays for probeDelay, and then rises by a quarter every probeInterval.
	probeDelay    = 30 * time.Second
	probeInterval = 10 * time.Second
)

// A pacer limits the bytes of video that a viewer gets, retransmissions included. A viewer has one while it catches up,
// and after its line has been congested.
type pacer struct {
	rate        float64 // bytes per second
	isCongested bool
	until       time.Time // when the rate is next raised, or the pacer ends
	budget      float64
	filled      time.Time
}

func catchUpRate(w *window) float64 { return max(catchUpFactor*w.byteRate(), minCatchUpRate) }

func newPacer(w *window, now time.Time) *pacer {
	return &pacer{rate: catchUpRate(w), until: now.Add(feedbackDelay), budget: 4 * maxPayload, filled: now}
}

// fill adds the budget for the time that has passed. A late timer or a pause earns only a short burst.
func (p *pacer) fill(w *window, now time.Time) {
	rate := max(p.rate, minFactor*w.byteRate())
	p.budget, p.filled = min(p.budget+rate*now.Sub(p.filled).Seconds(), rate*maxBurst.Seconds()), now
}

// limit lowers the rate after congestion.
func (p *pacer) limit(rate float64, now time.Time) {
	p.rate, p.isCongested, p.until = min(p.rate, rate), true, now.Add(probeDelay)
}

// probe raises the rate when that is due, and reports whether the pacer is still needed. hasMore is whether packets
// wait for it.
func (p *pacer) probe(w *window, hasMore bool, now time.Time) (isNeeded bool) {
	switch {
	case !p.isCongested && hasMore:
		p.until = now.Add(feedbackDelay)
	case now.Before(p.until):
	case p.isCongested && p.rate < 2*catchUpRate(w):
		p.rate, p.until = p.rate*1.25, now.Add(probeInterval)
	default:
		return hasMore
	}
	return true
}

// A lossBurst counts packets for as long as more than a fifth of them are lost, which random loss rarely does for long.
type lossBurst struct {
	next            int64 // extended sequence number of the first packet that has not been counted
	lost, delivered int64
	gaps            int
}

// add counts a packet that is reported lost, and those before it as delivered. It ignores repeated reports.
func (b *lossBurst) add(index int64) {
	delivered := index - b.next
	switch {
	case delivered < 0:
		return
	case b.delivered+delivered >= 4*b.lost:
		*b = lossBurst{gaps: 1}
	case delivered > 0:
		b.delivered, b.gaps = b.delivered+delivered, b.gaps+1
	}
	b.next, b.lost = index+1, b.lost+1
}

// isCongestion reports whether eight more packets are lost than a fifth.
func (b *lossBurst) isCongestion() bool { return b.lost-b.delivered/4 >= 8 }

// share returns the part of the packets that the line has carried. A full queue lets packets through at the line's
// rate, and drops those between. ok is false for one or two long gaps, which may as well be an outage.
func (b *lossBurst) share() (share float64, ok bool) {
	return float64(b.delivered+1) / float64(b.lost+b.delivered+1), b.gaps >= 3
}
