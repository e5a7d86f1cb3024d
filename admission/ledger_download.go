package admission

import (
	"cmp"

	"weir/proxy"
)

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
