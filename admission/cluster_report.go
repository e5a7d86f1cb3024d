package admission

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A usage report is big-endian: the version, the sender's boot ID, its viewer count, its reserved bandwidth, and then
// per-stream and per-user viewer counts, largest first. The last byte is the sender's usageDemand.
const (
	reportVersion   = 1
	reportHeaderLen = 1 + 8 + 4 + 8
	reportCountLen  = 1 + 8 + 4
	maxReportCounts = (maxGossipSize - reportHeaderLen - 1) / reportCountLen
	// clusterReportBudget limits the combined size of all edges' usage reports, in bytes, because gossip sends every
	// report to every edge. Even in a large cluster, a report may still list minReportCounts streams or users.
	clusterReportBudget = 4000
	minReportCounts     = 8
)

// countsPerReport returns how many per-stream and per-user viewer counts one usage report may list in a cluster of the
// given size: 75 for up to 4 edges, 13 for 20, and 8 for 30 or more.
func countsPerReport(edges int) int {
	return min(maxReportCounts, max(minReportCounts, (clusterReportBudget/edges-reportHeaderLen)/reportCountLen))
}

// A usageReport is the viewer and bandwidth usage that an edge gossips to the others.
type usageReport struct {
	viewers int
	need    proxy.BitRate
	counts  []viewerCount // the largest counts, sorted by compareCounts; the capacity is the report's limit
	demand  usageDemand
}

// A usageDemand is the set of figures that an edge needs from the others to enforce its limits.
type usageDemand byte

const (
	demandViewers usageDemand = 1 << iota
	demandBandwidth
)

// demand returns what this edge's limits need. st.mu must be held.
func (st *viewerSlotTable) demand() (d usageDemand) {
	if st.o.MaxViewers > 0 || st.limit(countByStream) > 0 || st.limit(countBySubject) > 0 {
		d |= demandViewers
	}
	if st.o.Bandwidth > 0 {
		d |= demandBandwidth
	}
	return d
}

// differs reports whether r has changed from last in a figure that is demanded. The measured bandwidth is never
// constant, so it must change by 2%.
func (r *usageReport) differs(last *usageReport, d usageDemand) bool {
	return r.demand != last.demand ||
		d&demandViewers != 0 && (r.viewers != last.viewers || !slices.Equal(r.counts, last.counts)) ||
		d&demandBandwidth != 0 && max(r.need-last.need, last.need-r.need) > last.need/50
}

// A viewerCount is the number of viewers of one stream or one user.
type viewerCount struct {
	kind    byte
	name    string
	viewers int
}

// compareCounts sorts by descending number of viewers. Ties are broken by name, so that a report is stable while usage
// does not change.
func compareCounts(a, b viewerCount) int {
	return cmp.Or(cmp.Compare(b.viewers, a.viewers), cmp.Compare(a.kind, b.kind), strings.Compare(a.name, b.name))
}

// insertTop inserts c into the sorted slice top, keeping at most cap(top) elements. Callers hold a lock, so the common
// case of an element that does not qualify costs only one comparison.
func insertTop[T any](top []T, c T, order func(a, b T) int) []T {
	if n := len(top); n == cap(top) {
		if order(c, top[n-1]) >= 0 {
			return top
		}
		top = top[:n-1]
	}
	at, _ := slices.BinarySearchFunc(top, c, order)
	return slices.Insert(top, at, c)
}

// report returns this edge's current usage. It includes up to counts viewer counts, for the busiest streams and users.
// It lists streams only if there is a per-stream limit, and users only if there is a per-user limit.
func (st *viewerSlotTable) report(counts int) *usageReport {
	st.mu.Lock()
	defer st.mu.Unlock()
	g := &usageReport{st.counted, max(st.reserved, st.egress), make([]viewerCount, 0, counts), st.demand()}
	if st.limit(countByStream) > 0 {
		for name, s := range st.streams {
			g.counts = insertTop(g.counts, viewerCount{countByStream, name, s.viewers}, compareCounts)
		}
	}
	if st.limit(countBySubject) > 0 {
		for name, n := range st.subjects {
			g.counts = insertTop(g.counts, viewerCount{countBySubject, name, n}, compareCounts)
		}
	}
	return g
}

// limit returns the lowest viewer limit per stream (countByStream) or per user (countBySubject), or 0 if there is none.
// st.mu must be held.
func (st *viewerSlotTable) limit(of byte) int {
	switch {
	case of == countByStream:
		return st.o.PerStream
	case st.minSubjectLimit == 0 || st.o.PerUser > 0 && st.o.PerUser < st.minSubjectLimit:
		return st.o.PerUser
	}
	return st.minSubjectLimit
}

// hasDrifted reports whether a usage figure has changed enough since it was published to justify an early report. The
// change must exceed either 5% of limit, or both unit and 5% of the published figure. The result is false if there is
// no limit.
func hasDrifted[T int | proxy.BitRate](published, current, unit, limit T) bool {
	return max(published-current, current-published) > min(max(unit, published/20), limit/20) && limit > 0
}

// hasDrifted compares the last published usage report, g, with the current one. It reports whether any figure has
// changed enough to publish a new report early.
func (st *viewerSlotTable) hasDrifted(g, is *usageReport) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if hasDrifted(g.viewers, is.viewers, 1, st.o.MaxViewers) || hasDrifted(g.need, is.need, st.o.DefaultBitrate,
		st.o.Bandwidth) {
		return true
	}
	return slices.ContainsFunc(g.counts, func(c viewerCount) bool {
		return hasDrifted(c.viewers, st.currentCount(c), 1, st.limit(c.kind))
	}) ||
		slices.ContainsFunc(is.counts, func(c viewerCount) bool {
			return hasDrifted(g.count(c), c.viewers, 1, st.limit(c.kind))
		})
}

// currentCount returns the current number of viewers of the stream or user of c. st.mu must be held.
func (st *viewerSlotTable) currentCount(c viewerCount) int {
	if c.kind == countByStream {
		return st.streamViewers(c.name)
	}
	return st.subjects[c.name]
}

// count returns the number of viewers that the report lists for the stream or user of c. A full report may have had no
// room for it, so count then returns c.viewers, capped at the report's smallest count. With 0, a stream that ties for
// last place would always look changed and trigger needless reports.
func (r *usageReport) count(c viewerCount) int {
	for _, t := range r.counts {
		if t.kind == c.kind && t.name == c.name {
			return t.viewers
		}
	}
	if n := len(r.counts); n > 0 && n == cap(r.counts) {
		return min(r.counts[n-1].viewers, c.viewers)
	}
	return 0
}

// encode returns the report as a gossip message. The message includes boot, the ID of this process, so that the sender
// can recognize its own messages.
func (r *usageReport) encode(boot uint64) []byte {
	b := append(make([]byte, 0, maxGossipSize), reportVersion)
	b = binary.BigEndian.AppendUint64(b, boot)
	b = binary.BigEndian.AppendUint32(b, uint32(r.viewers))
	b = binary.BigEndian.AppendUint64(b, uint64(r.need))
	for _, c := range r.counts {
		b = append(b, c.kind)
		b = binary.BigEndian.AppendUint64(b, hashName(c.name))
		b = binary.BigEndian.AppendUint32(b, uint32(c.viewers))
	}
	return append(b, byte(r.demand))
}

// A usagePublisher gossips usage reports, when they have changed. It is used by one goroutine.
type usagePublisher struct {
	slots       *viewerSlotTable
	peers       proxy.Peers
	boot        uint64
	retained    *usageReport // the last retained report
	demand      usageDemand  // of all edges, when it was retained
	changed     bool         // a viewer has joined or left since checkedAt
	checkedAt   time.Time
	publishedAt time.Time
	last        *usageReport // the last published report
}

// publishIfDue makes a report every refreshInterval, or after publishInterval if usage has drifted.
func (p *usagePublisher) publishIfDue(now time.Time) {
	due := p.last == nil || now.Sub(p.publishedAt) >= refreshInterval
	if !due && (!p.changed || now.Sub(p.checkedAt) < publishInterval) {
		return
	}
	p.checkedAt, p.changed = now, false
	if g := p.slots.report(countsPerReport(p.slots.remoteUsage().edges + 1)); due || p.slots.hasDrifted(p.last, g) {
		p.publish(g)
		p.publishedAt, p.last = now, g
	}
}

// publish retains a report if it differs from the last in what a limit on any edge needs.
func (p *usagePublisher) publish(g *usageReport) {
	demand := g.demand | p.slots.remoteUsage().demand
	if demand == 0 {
		g = &usageReport{} // rather than figures that become stale
	}
	if p.retained == nil || demand != p.demand || g.differs(p.retained, demand) {
		p.peers.Retain(usageTopic, g.encode(p.boot))
		p.retained, p.demand = g, demand
	}
}

// remoteUsage returns the sum of the other edges' reports, which is immutable.
func (st *viewerSlotTable) remoteUsage() *clusterUsage {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.remote
}
