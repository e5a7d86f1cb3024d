package tsrtp

import (
	"context"
	"sync"
	"time"

	"weir/proxy"
)

// A pace waits until media is due, by the clock in it.
type Pacer struct {
	PID     int           // of a transport stream, whose clock it is: each segment says it anew, for advertisements come from elsewhere
	MaxWait time.Duration // that is waited for: beyond that the clock has begun anew

	mu    sync.Mutex
	at    time.Time // when the clock was at ticks; zero before
	ticks uint32    // of 90 kHz
}

const (
	// late is by how much a packet may be late before all that follow have that much more time.
	MaxLateness = 100 * time.Millisecond
	// hole is how long nothing may be given if all comes by one playlist. Segments that are missing would take longer, and a source
	// that is silent is opened again.
	MaxGap = 2 * time.Second
)

// wait waits until packets of a transport stream are due.
func (p *Pacer) Wait(ctx context.Context, ts []byte) {
	for ; len(ts) > 0; ts = ts[PacketSize:] {
		if ticks, ok := parsePCR(ts); ok && (p.PID == UnknownPID || p.PID == PID(ts)) {
			p.PID = PID(ts)
			p.WaitUntil(ctx, ticks)
		}
	}
}

// until waits until a time of the clock, or the end of ctx. Any goroutine may call it.
func (p *Pacer) WaitUntil(ctx context.Context, ticks uint32) {
	proxy.Sleep(ctx, p.delay(ticks, time.Now()))
}

// late is by how much a time of the clock is over; 0 if it is not, or nothing has been due yet.
func (p *Pacer) Lateness(ticks uint32, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at.IsZero() {
		return 0
	}
	return max(0, -p.remaining(ticks, now))
}

// left is how long it is until then.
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

// to is how long it is until a time of the clock, below 0 if it is over; mu is held.
func (p *Pacer) remaining(ticks uint32, now time.Time) time.Duration {
	return p.at.Add(time.Duration(int32(ticks-p.ticks)) * time.Second / ClockRate).Sub(now)
}
