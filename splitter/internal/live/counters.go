package live

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/sys/udp"
)

// labelTTL is how long a stream without a feed keeps its label after a request, as for a recording.
const labelTTL = time.Minute

// StreamCounters accumulate the metrics of all feeds that share a stream label.
//
// The series of an ended stream last until a new stream needs the label. They then disappear, and are not added to
// those of proxy.OverflowLabel, whose rates would jump. If the stream returns, its counters start at 0.
type StreamCounters struct {
	VODViewers atomic.Int64 // viewers that play a VOD asset at this path, and are therefore not subscribed to a feed

	label    string
	jumps    prometheus.Counter
	sent     atomic.Uint64
	overflow atomic.Pointer[StreamCounters] // counts in their place once the label is released

	// These are guarded by streamMetricsCollector.mu.
	input     ingestCounters
	feeds     int       // that are open
	usedUntil time.Time // when the last feed ended, or labelTTL after the last request
}

type ingestCounters struct{ bytes, lostPackets uint64 }

// Label returns the value of the stream label.
func (c *StreamCounters) Label() string { return c.label }

// IsReleased reports whether the stream has given its label back.
func (c *StreamCounters) IsReleased() bool { return c.overflow.Load() != nil }

// isUnusedAt reports whether the stream had ended by the given time. streamMetricsCollector.mu must be held.
func (c *StreamCounters) isUnusedAt(at time.Time) bool {
	return c.feeds == 0 && c.VODViewers.Load() == 0 && !c.usedUntil.After(at)
}

func (c *StreamCounters) current() *StreamCounters {
	if overflow := c.overflow.Load(); overflow != nil {
		return overflow
	}
	return c
}

// Sent counts n bytes of media sent to viewers.
func (c *StreamCounters) Sent(n int) { c.current().sent.Add(uint64(n)) }

// Jumped counts that a slow viewer skipped to a later keyframe.
func (c *StreamCounters) Jumped() { c.jumps.Inc() }

// Counters returns the metric counters for path, which must name an existing stream. Each configured source has its own
// stream label. Other paths share a limited number of labels, since clients choose those paths.
func (r *Registry) Counters(path string) *StreamCounters {
	isLimited := r.hasLimitedLabel(path)
	r.paths.mu.Lock()
	defer r.paths.mu.Unlock()
	c := r.paths.countersOf(path, isLimited)
	c.usedUntil = time.Now().Add(labelTTL)
	return c
}

func (r *Registry) hasLimitedLabel(path string) bool {
	_, _, isGroup := udp.ParseUDPXYPath(path)
	return isGroup || !r.IsSource(path) || r.ListOf(path).Path != ""
}

// acquire is Registry.Counters for a feed, which keeps the label until it calls release.
func (m *streamMetricsCollector) acquire(path string) *StreamCounters {
	isLimited := m.reg.hasLimitedLabel(path)
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.countersOf(path, isLimited)
	c.feeds++
	return c
}

// release records that a feed has ended.
func (m *streamMetricsCollector) release(c *StreamCounters) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c.feeds--
	c.usedUntil = time.Now()
}

// countersOf returns the counters of path, or the shared ones if no label is free. m.mu must be held.
func (m *streamMetricsCollector) countersOf(path string, isLimited bool) *StreamCounters {
	if !isLimited {
		label := strings.ToValidUTF8(path, "\uFFFD")
		delete(m.limited, label)
		return m.withLabel(label)
	}
	label := proxy.RedactPath(path)
	if c := m.byLabel[label]; c != nil {
		return c
	}
	if len(m.limited) >= proxy.MaxLabelValues && !m.freeLabel() {
		return m.withLabel(proxy.OverflowLabel)
	}
	c := m.withLabel(label)
	m.limited[c.label] = c
	return c
}

func (m *streamMetricsCollector) withLabel(label string) *StreamCounters {
	c := m.byLabel[label]
	if c == nil {
		c = &StreamCounters{label: strings.Clone(label), jumps: m.reg.Metrics.jumps}
		m.byLabel[c.label] = c
	}
	return c
}

// limitRemovedSources counts the labels of removed sources toward the limit. It follows a call of Registry.Counters for
// each source, which is thus in use.
func (m *streamMetricsCollector) limitRemovedSources() {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for label, c := range m.byLabel {
		if label != proxy.OverflowLabel && c.isUnusedAt(now) {
			m.limited[label] = c
		}
	}
	for len(m.limited) > proxy.MaxLabelValues && m.freeLabel() {
	}
}

// freeLabel removes the series of the stream that ended first, and reports whether there is one. m.mu must be held.
func (m *streamMetricsCollector) freeLabel() bool {
	var oldest *StreamCounters
	before := time.Now()
	for _, c := range m.limited {
		if c.isUnusedAt(before) {
			oldest, before = c, c.usedUntil
		}
	}
	if oldest == nil {
		return false
	}
	oldest.overflow.Store(m.withLabel(proxy.OverflowLabel))
	m.releasedSent += oldest.sent.Load()
	delete(m.limited, oldest.label)
	delete(m.byLabel, oldest.label)
	return true
}
