package admission

import (
	"cmp"
	"slices"
	"time"

	"weir/proxy"
)

// egressSmoothing is the divisor of the moving average of outgoing bandwidth: each new sample has the weight
// 1/egressSmoothing. That averages over about three seconds, which evens out the bursts in which HLS players fetch.
const egressSmoothing = 3

// sample measures the bytes sent during the last sampleInterval, and frees expired HTTP slots.
func (st *viewerSlotTable) sample(now time.Time) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.expireIdle(now)
	st.expireDescribed(now)
	st.removeReplacedElsewhere()
	st.followRenames()
	st.onChange()
	var bytes, downloaded int64
	for _, p := range st.slots {
		if p.open > 0 {
			st.claim(p)
		}
		st.dropOthers(p, func(o otherTitle) bool { return now.Sub(o.usedAt) > overlapTimeout })
		if p.hasLagged.Swap(false) {
			p.lag.extend(now)
		}
		n := p.sent.Swap(0)
		p.total += n
		samples := 1 + int(now.Sub(p.since).Abs()/sampleInterval)
		p.egress = smoothEgress(p.egress, n, min(samples, httpSampleSpan))
		if p.download {
			downloaded += n
			st.sampleDownload(p, n)
			continue
		}
		bytes += n
		if p.meter.add(n, p.key != (httpSlotKey{})) {
			st.setMeasured(p, p.meter.rate())
		}
	}
	st.egress = smoothEgress(st.egress, bytes, egressSmoothing)
	st.downloadEgress = smoothEgress(st.downloadEgress, downloaded, egressSmoothing)
}

// smoothEgress adds the bytes of one sampleInterval to a moving average over about span samples.
func smoothEgress(average proxy.BitRate, bytes int64, span int) proxy.BitRate {
	return average + (proxy.BitRate(float64(bytes*8)/sampleInterval.Seconds())-average)/proxy.BitRate(span)
}

// setMeasured replaces a slot's reservation with its measured bitrate, and updates the average of its stream. st.mu
// must be held.
func (st *viewerSlotTable) setMeasured(p *viewerSlot, rate proxy.BitRate) {
	st.reserve(p, rate)
	s := st.streams[p.stream]
	s.rate = cmp.Or(s.rate, rate)
	s.rate += (rate - s.rate) / 4
}

// A download reserves at most 1/downloadShare of the bandwidth limit.
const downloadShare = 4

// requestRate returns the bandwidth to reserve for an HTTP viewer with an open request. Downloads ignore the measured
// bitrate of the stream. st.mu must be held.
func (st *viewerSlotTable) requestRate(id *viewerIdentity) proxy.BitRate {
	if !id.download {
		return st.estimateRate(id.stream, id.rate)
	}
	rate := cmp.Or(st.o.DownloadRate, id.rate, st.o.DefaultBitrate)
	if limit := st.bandwidthLimit(id.class); limit > 0 {
		rate = min(rate, limit/downloadShare)
	}
	return rate
}

// sampleDownload records the bytes sent to a download in the last interval. If the download is slower than the
// bandwidth reserved for it, the reservation drops to the measured rate. st.mu must be held.
func (st *viewerSlotTable) sampleDownload(p *viewerSlot, bytes int64) {
	if p.open > 0 && p.meter.add(bytes, true) {
		st.reserve(p, min(p.meter.rate(), st.requestRate(&p.viewerIdentity)))
	}
}

// promote reclassifies a viewer that has only downloaded files as a stream viewer, when it requests a playlist or
// segment. It fails if there is not enough bandwidth for the stream. st.mu must be held.
func (st *viewerSlotTable) promote(p *viewerSlot, id *viewerIdentity) error {
	if !p.download || id.download {
		return nil
	}
	rate := st.requestRate(id)
	if err := st.checkBandwidth(p.class, p.reserved, rate); err != nil && !p.hasMoved {
		return err
	}
	p.download, p.rate, p.meter = false, id.rate, bitrateMeter{}
	p.total += p.sent.Swap(0) // earlier bytes were downloads and must not be measured
	st.reserve(p, rate)
	p.estimated = id.rate == 0
	st.notify()
	return nil
}

const (
	sampleInterval = time.Second
	// httpSampleSpan is the number of sample intervals that form one HTTP sample. Segments are fetched in bursts, so an
	// average over less than a segment duration is meaningless.
	httpSampleSpan = 10
	// measureInterval is the playback time between updates of a viewer's measured bitrate.
	measureInterval = 10 * time.Second
)

// A bitrateMeter measures a viewer's bitrate as the 95th percentile of recent samples. It ignores time in which nothing
// was sent, such as a pause.
type bitrateMeter struct {
	rates   [30]proxy.BitRate // ring of the latest samples
	n       int               // total number of samples
	pending int64             // bytes of the incomplete sample
	ticks   int               // intervals in the incomplete sample
}

// add records the bytes sent in the last sampleInterval, and reports whether a new measurement is due.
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

// rate returns the 95th percentile of the samples. There must be at least one.
func (m *bitrateMeter) rate() proxy.BitRate {
	n := min(m.n, len(m.rates))
	last := m.rates
	slices.Sort(last[:n])
	return last[(n*95+99)/100-1]
}

// correctEstimate replaces the estimated bandwidth reserved for a slot with the stream's declared bitrate. The total
// may then exceed the bandwidth limit. In that case this viewer stays, and new viewers are refused.
func (st *viewerSlotTable) correctEstimate(p *viewerSlot, rate proxy.BitRate) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if !p.released && p.estimated && rate > 0 {
		st.reserve(p, rate)
	}
}

// reserve sets the bandwidth reserved for a slot. st.mu must be held.
func (st *viewerSlotTable) reserve(p *viewerSlot, rate proxy.BitRate) {
	if p.isCounted {
		st.reserved += rate - p.reserved
	}
	p.reserved, p.estimated = rate, false
}

// checkBandwidth returns a refusal if a reservation cannot change from prev to next. When the limit is used up, it
// refuses even a viewer whose bitrate is still unknown. st.mu must be held.
func (st *viewerSlotTable) checkBandwidth(class string, prev, next proxy.BitRate) error {
	limit := st.bandwidthLimit(class)
	if limit == 0 {
		return nil
	}
	others := max(st.reserved, st.egress) - prev + st.remote.need
	if others >= limit || others+next > limit {
		return refuseAtLimit(proxy.NoBandwidth, "bandwidth limit reached (-admission.bandwidth)")
	}
	return nil
}

// bandwidthLimit returns the bandwidth that a class may use, or 0 if there is no limit.
func (st *viewerSlotTable) bandwidthLimit(class string) proxy.BitRate {
	return proxy.BitRate(st.o.Classes.share(class, int64(st.o.Bandwidth)))
}

// estimateRate returns rate if it is known, or else the measured bitrate of the stream, or else Options.DefaultBitrate.
// st.mu must be held.
func (st *viewerSlotTable) estimateRate(stream string, rate proxy.BitRate) proxy.BitRate {
	if rate > 0 {
		return rate
	}
	if s := st.streams[stream]; s != nil && s.rate > 0 {
		return s.rate
	}
	return st.o.DefaultBitrate
}

// declare reserves bandwidth for slot p at its stream's declared bitrate, or at an estimate if rate is 0. It returns a
// refusal if that would exceed the bandwidth limit.
func (st *viewerSlotTable) declare(p *viewerSlot, rate proxy.BitRate) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	declared := withOverhead(rate)
	rate = st.estimateRate(p.stream, declared)
	if p.released || p.meter.n > 0 { // a measurement takes precedence
		return nil
	}
	st.raiseEstimates(p, declared)
	if err := st.checkBandwidth(p.class, p.reserved, rate); err != nil && !p.hasMoved {
		return err
	}
	st.reserve(p, rate)
	p.estimated = declared == 0
	st.notify()
	return nil
}

// raiseEstimates applies the first known bitrate of p's stream to the other viewers, which have come before it was
// known. st.mu must be held.
func (st *viewerSlotTable) raiseEstimates(p *viewerSlot, rate proxy.BitRate) {
	s := st.streams[p.stream]
	if s.rate > 0 || s.slots == 1 || rate <= st.o.DefaultBitrate {
		return
	}
	s.rate = rate
	for _, other := range st.slots {
		isAssumed := other.estimated && other.reserved > 0
		if isAssumed && other != p && other.stream == p.stream {
			st.reserve(other, rate)
			other.estimated = true
		}
	}
}

// withOverhead adds 10% for packet and container overhead to a media bitrate.
func withOverhead(rate proxy.BitRate) proxy.BitRate { return rate + rate/10 }
