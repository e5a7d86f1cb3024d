package admission

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A gauge on the wire: version, boot, viewers, need, and counts, those with the most
// viewers first; all big endian.
const (
	reportVersion   = 1
	reportHeaderLen = 1 + 8 + 4 + 8
	reportCountLen  = 1 + 8 + 4
	maxReportCounts = (maxGossipSize - reportHeaderLen) / reportCountLen
	// allGauges is how many bytes the gauges of all edges together may have, since each
	// of them goes through each edge; leastCounts there are in any case.
	clusterReportBudget = 4000
	minReportCounts     = 8
)

// countsAmong is how many counts each of so many edges tells: 75 of up to four, 13 of
// twenty, and 8 of thirty or more.
func countsPerReport(edges int) int {
	return min(maxReportCounts, max(minReportCounts, (clusterReportBudget/edges-reportHeaderLen)/reportCountLen))
}

// A gauge is what an edge tells of its viewers.
type usageReport struct {
	viewers int
	need    proxy.BitRate
	counts  []viewerCount // the largest, in the order of larger; with the room there was
}

// tellable is a count that may go into a gauge.
type viewerCount struct {
	kind    byte
	name    string
	viewers int
}

// larger compares so that those with more viewers come first. Among equals the same
// ones do each time, or a gauge would change while nothing does.
func compareCounts(a, b viewerCount) int {
	return cmp.Or(cmp.Compare(b.viewers, a.viewers), cmp.Compare(a.kind, b.kind), strings.Compare(a.name, b.name))
}

// among puts c among the first, which are sorted, if it is one of them. Most are not,
// and cost a comparison: whoever calls it holds a lock.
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

// gauge is how things are, with at most so many counts: only what some limit is on
// is worth telling.
func (l *slotTable) report(counts int) *usageReport {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := &usageReport{len(l.slots), max(l.reserved, l.egress), make([]viewerCount, 0, counts)}
	if l.limit(countByStream) > 0 {
		for name, s := range l.streams {
			g.counts = insertTop(g.counts, viewerCount{countByStream, name, s.viewers}, compareCounts)
		}
	}
	if l.limit(countBySubject) > 0 {
		for name, n := range l.subjects {
			g.counts = insertTop(g.counts, viewerCount{countBySubject, name, n}, compareCounts)
		}
	}
	return g
}

// limit is the least there is on counts of a kind, 0 for none. It needs mu.
func (l *slotTable) limit(of byte) int {
	switch {
	case of == countByStream:
		return l.o.PerStream
	case l.minSubjectLimit == 0 || l.o.PerSubject > 0 && l.o.PerSubject < l.minSubjectLimit:
		return l.o.PerSubject
	}
	return l.minSubjectLimit
}

// far reports whether what was told is too far from what is, so that others have to
// know soon: by more than a twentieth, or one, and in any case by more than a
// twentieth of the limit, of small ones by anything. Without a limit nothing is.
func hasDrifted[T int | proxy.BitRate](bans, is, one, limit T) bool {
	return max(bans-is, is-bans) > min(max(one, bans/20), limit/20) && limit > 0
}

// far reports whether anything in g, which was told, is too far from what is.
func (l *slotTable) hasDrifted(g, is *usageReport) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if hasDrifted(g.viewers, is.viewers, 1, l.o.Viewers) || hasDrifted(g.need, is.need, l.o.Assume, l.o.Bandwidth) {
		return true
	}
	return slices.ContainsFunc(g.counts, func(c viewerCount) bool { return hasDrifted(c.viewers, l.currentCount(c), 1, l.limit(c.kind)) }) ||
		slices.ContainsFunc(is.counts, func(c viewerCount) bool { return hasDrifted(g.count(c), c.viewers, 1, l.limit(c.kind)) })
}

// counting is how many viewers a stream or subject has now. It needs mu.
func (l *slotTable) currentCount(c viewerCount) int {
	if c.kind == countByStream {
		return l.streamViewers(c.name)
	}
	return l.subjects[c.name]
}

// count is what g tells of a stream or subject. Of one that had no room it is as if
// it told the most that it may have had, or those that are no larger than the ones in
// it would change g for ever.
func (g *usageReport) count(c viewerCount) int {
	for _, t := range g.counts {
		if t.kind == c.kind && t.name == c.name {
			return t.viewers
		}
	}
	if n := len(g.counts); n > 0 && n == cap(g.counts) {
		return min(g.counts[n-1].viewers, c.viewers)
	}
	return 0
}

// encode is what is told. boot tells this edge from others.
func (g *usageReport) encode(boot uint64) []byte {
	b := append(make([]byte, 0, maxGossipSize), reportVersion)
	b = binary.BigEndian.AppendUint64(b, boot)
	b = binary.BigEndian.AppendUint32(b, uint32(g.viewers))
	b = binary.BigEndian.AppendUint64(b, uint64(g.need))
	for _, c := range g.counts {
		b = append(b, c.kind)
		b = binary.BigEndian.AppendUint64(b, hash(c.name))
		b = binary.BigEndian.AppendUint32(b, uint32(c.viewers))
	}
	return b
}

// A teller tells what has changed, and anything now and then. It is one goroutine's.
type usagePublisher struct {
	slots       *slotTable
	peers       proxy.Peers
	boot        uint64
	changed     bool         // somebody has come or gone since it looked
	checkedAt   time.Time    // when it did last
	publishedAt time.Time    // when it told last
	last        *usageReport // and what
}

// turn tells if it is time to: after tellAgain in any case, and of what is too far
// from what was told as soon as it is tellEvery ago.
func (t *usagePublisher) publishIfDue(now time.Time) {
	due := t.last == nil || now.Sub(t.publishedAt) >= refreshInterval
	if !due && (!t.changed || now.Sub(t.checkedAt) < publishInterval) {
		return
	}
	t.checkedAt, t.changed = now, false
	if g := t.slots.report(countsPerReport(t.slots.edges())); due || t.slots.hasDrifted(t.last, g) {
		t.publish(g)
		t.publishedAt, t.last = now, g
	}
}

func (t *usagePublisher) publish(g *usageReport) {
	t.peers.Tell(usageTopic, g.encode(t.boot), reportTTL)
}

// edges is how many edges tell, this one included.
func (l *slotTable) edges() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.remote.edges + 1
}
