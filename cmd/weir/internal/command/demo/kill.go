package demo

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// A packetGapTracker measures the longest gap between two packets of any viewer. The zero value is ready to use.
type packetGapTracker struct {
	mu      sync.Mutex
	last    map[int]time.Time // arrival of the latest packet, by viewer
	longest time.Duration
}

// record notes that a viewer received a packet.
func (p *packetGapTracker) record(viewer int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if last, ok := p.last[viewer]; ok {
		p.longest = max(p.longest, now.Sub(last))
	} else if p.last == nil {
		p.last = map[int]time.Time{}
	}
	p.last[viewer] = now
}

// remove stops tracking a viewer.
func (p *packetGapTracker) remove(viewer int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.last, viewer)
}

// take returns the longest gap since the previous call, counting gaps still in progress, and the number of viewers.
func (p *packetGapTracker) take() (longest time.Duration, viewers int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	longest = p.longest
	for _, last := range p.last {
		longest = max(longest, time.Since(last))
	}
	p.longest = 0
	return longest, len(p.last)
}

// killOrigins crashes the active origin every killInterval, restarts it half an interval later, and prints the effect
// on the viewers.
func (d *demo) killOrigins(ctx context.Context, log *zap.Logger) {
	tick := time.NewTicker(d.killInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		i := d.activeOrigin()
		if i < 0 {
			continue
		}
		d.gaps.take()
		d.origins[i].Die()
		d.killed.Add(1)
		proxy.Sleep(ctx, d.killInterval/2)
		gap, left := d.gaps.take()
		d.mu.Lock()
		d.longestGap = max(d.longestGap, gap)
		d.mu.Unlock()
		d.printf("Origin %d was killed: %d of %d viewers kept playing; the longest gap between packets was %.0f ms.\n",
			i+1, left, d.viewers, milliseconds(gap))
		if err := d.origins[i].Revive(); err != nil && ctx.Err() == nil {
			log.Error("cannot restart the embedded origin", zap.Error(err))
		}
	}
}
