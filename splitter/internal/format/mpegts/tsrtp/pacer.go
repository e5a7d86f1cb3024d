package tsrtp

import (
	"context"
	"sync"
	"time"

	"weir/proxy"
)

// A Pacer delays stored media until its timestamps are due.
type Pacer struct {
	PID     int           // the PCR PID, or UnknownPID; reset it for each segment, since ads are muxed separately
	MaxWait time.Duration // a longer wait is taken as a discontinuity
	Speedup float64       // the fraction by which each wait is shorter than the timestamps say

	mu    sync.Mutex
	at    time.Time // the wall-clock time of ticks; zero before the first use
	ticks uint32    // at 90 kHz
}

const (
	// MaxLateness is how late a packet may be before a Pacer stops catching up and paces the stream from that packet
	// on.
	MaxLateness = 100 * time.Millisecond
	// MaxGap is the Pacer.MaxWait for an HLS source with a single playlist. Missing segments can leave a longer gap in
	// the timestamps. The Pacer skips such a gap, because the source would time out while waiting.
	MaxGap = 2 * time.Second
)

// Wait blocks until the PCRs in the given TS packets are due.
func (p *Pacer) Wait(ctx context.Context, ts []byte) {
	for ; len(ts) > 0; ts = ts[PacketSize:] {
		if ticks, ok := parsePCR(ts); ok && (p.PID == UnknownPID || p.PID == PID(ts)) {
			p.PID = PID(ts)
			p.WaitUntil(ctx, ticks)
		}
	}
}

// WaitUntil blocks until a timestamp is due or ctx is done. It is safe for concurrent use.
func (p *Pacer) WaitUntil(ctx context.Context, ticks uint32) {
	proxy.Sleep(ctx, p.delay(ticks, time.Now()))
}

// Lateness returns how long ago a timestamp was due. It returns 0 if the timestamp is not due yet, or if the Pacer has
// not been used yet.
func (p *Pacer) Lateness(ticks uint32, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at.IsZero() {
		return 0
	}
	return max(0, -p.remaining(ticks, now))
}

// delay returns the time until a timestamp is due. If the timestamp is the first, or is too late or too far ahead,
// delay returns 0 and paces later timestamps relative to it.
func (p *Pacer) delay(ticks uint32, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.remaining(ticks, now)
	if p.at.IsZero() || d < -MaxLateness || d > p.MaxWait {
		p.at, p.ticks = now, ticks
		return 0
	}
	return d
}

// remaining returns the time until a timestamp is due, which is negative if it is past. p.mu must be held.
func (p *Pacer) remaining(ticks uint32, now time.Time) time.Duration {
	d := time.Duration(int32(ticks-p.ticks)) * time.Second / ClockRate
	return p.at.Add(d - time.Duration(p.Speedup*float64(d))).Sub(now)
}
