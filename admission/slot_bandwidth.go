package admission

import (
	"cmp"
	"slices"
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

// downloadShare is the part of the limit that a download counts at most.
const downloadShare = 4

// aside is what is set aside for a viewer over HTTP with an open request. It needs
// mu. Of downloads, what others were seen to need says nothing.
func (l *slotTable) requestRate(id *viewerIdentity) proxy.BitRate {
	if !id.download {
		return l.estimateRate(id.stream, id.rate)
	}
	rate := cmp.Or(l.o.Pace, id.rate, l.o.Assume)
	if limit := l.bandwidthLimit(id.class); limit > 0 {
		rate = min(rate, limit/downloadShare)
	}
	return rate
}

// sampleDownload measures what was sent for files, to find out who needs less than
// was set aside. It needs mu.
func (l *slotTable) sampleDownload(p *slot, bytes int64) {
	if p.open > 0 && p.meter.add(bytes, true) {
		l.reserve(p, min(p.meter.rate(), l.requestRate(&p.viewerIdentity)))
	}
}

// watch makes a viewer who is in for files only one of a stream, if that is what he
// asks for now and there is the bandwidth. It needs mu.
func (l *slotTable) promote(p *slot, id *viewerIdentity) error {
	if !p.download || id.download {
		return nil
	}
	rate := l.requestRate(id)
	if err := l.checkBandwidth(p.class, p.reserved, rate); err != nil {
		return err
	}
	p.download, p.rate, p.meter = false, id.rate, bitrateMeter{}
	p.total += p.sent.Swap(0) // what was sent before were files
	l.reserve(p, rate)
	p.estimated = id.rate == 0
	l.notify()
	return nil
}

const (
	sampleInterval = time.Second
	// webSamples is how many of these make one over HTTP, where segments come in
	// bursts: a mean over less than a segment says nothing.
	httpSampleSpan = 10
	// settled is after how much media what was measured counts, and how often it is
	// looked at.
	measureInterval = 10 * time.Second
)

// A meter finds out what a viewer needs: the 95th percentile of what was sent to
// it. Time in which nothing was, in a pause, does not count.
type bitrateMeter struct {
	rates   [30]proxy.BitRate // the last ones, in a ring
	n       int               // ever
	pending int64             // bytes of a sample that is not complete
	ticks   int               // of that
}

// add takes what was sent in the last sampleEvery. It reports whether there is
// something new to be had from rate.
func (m *bitrateMeter) add(bytes int64, isHTTP bool) bool {
	span := 1
	if isHTTP {
		span = httpSampleSpan
	}
	m.pending += bytes
	if m.pending == 0 {
		return false
	}
	if m.ticks++; m.ticks < span {
		return false
	}
	m.rates[m.n%len(m.rates)] = proxy.BitRate(m.pending * 8 / int64(span))
	m.n++
	m.pending, m.ticks = 0, 0
	every := int(measureInterval/sampleInterval) / span
	return m.n%max(every, 1) == 0
}

// rate is the 95th percentile of the samples there are, of which there is one.
func (m *bitrateMeter) rate() proxy.BitRate {
	n := min(m.n, len(m.rates))
	last := m.rates
	slices.Sort(last[:n])
	return last[(n*95+99)/100-1]
}
