package admission

import (
	"time"

	"weir/proxy"
)

// egressFade is by how much the measured rate of all viewers moves towards the
// last sample: HLS viewers load in bursts, and three seconds even them out.
const egressSmoothing = 3

// sample measures what was sent since it was last called, sampleEvery ago, and
// forgets who has left.
func (l *slotTable) sample(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireIdle(now)
	var bytes int64
	for _, p := range l.slots {
		n := p.sent.Swap(0)
		p.total += n
		if p.download {
			l.sampleDownload(p, n)
			continue
		}
		bytes += n
		if p.meter.add(n, p.key != (httpSlotKey{})) {
			l.setMeasured(p, p.meter.rate())
		}
	}
	l.egress += (proxy.BitRate(float64(bytes*8)/sampleInterval.Seconds()) - l.egress) / egressSmoothing
}

// measured replaces what was declared by what was seen. It needs mu.
func (l *slotTable) setMeasured(p *slot, rate proxy.BitRate) {
	l.reserve(p, rate)
	s := l.streams[p.stream]
	if s.rate == 0 {
		s.rate = rate
	}
	s.rate += (rate - s.rate) / 4
}
