package live

import (
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/stream"
)

// srtConnections lists the SRT connections of all streams, and is the collector of their metrics. It is here because
// sources and pushes have only a feed to report to.
type srtConnections struct {
	mu    sync.Mutex // acquired before the lock of a connection
	open  map[*srtConnection]struct{}
	ended map[srtSeries]srtTotals // entries are never removed, since a counter must not decrease
}

type srtConnection struct {
	series srtSeries
	status func() stream.SRTConnection
}

type srtSeries struct {
	label string
	role  stream.SRTRole
}

type srtTotals struct {
	packets, lost, retransmitted, dropped uint64
	connections                           int     // that are open
	rtt                                   float64 // the longest of those
}

func (t srtTotals) add(c stream.SRTConnection) srtTotals {
	t.packets += c.Packets
	t.lost += c.Lost
	t.retransmitted += c.Retransmitted
	t.dropped += c.Dropped
	return t
}

// WatchSRT shows a connection in the API and the metrics until done is called. status must not block.
func (r *Registry) WatchSRT(status func() stream.SRTConnection) (done func()) {
	all, first := &r.srt, status()
	c := &srtConnection{srtSeries{r.Counters(first.Path).label, first.Role}, status}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.open == nil {
		all.open, all.ended = map[*srtConnection]struct{}{}, map[srtSeries]srtTotals{}
	}
	all.open[c] = struct{}{}
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.open, c)
		all.ended[c.series] = all.ended[c.series].add(status())
	}
}

// WatchSRT calls Registry.WatchSRT of the feed's registry.
func (f *Feed) WatchSRT(status func() stream.SRTConnection) (done func()) {
	return f.reg.WatchSRT(status)
}

// SRTConnections returns the connections that are being watched, in no particular order.
func (r *Registry) SRTConnections() (all []stream.SRTConnection) {
	r.srt.mu.Lock()
	open := slices.Collect(maps.Keys(r.srt.open))
	r.srt.mu.Unlock()
	for _, c := range open {
		all = append(all, c.status())
	}
	return all
}

func srtDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("weir_srt_"+name, help, []string{"stream", "role"}, nil)
}

var (
	srtOpen    = srtDesc("connections", "SRT connections of a stream. The role is publisher, source, viewer or push.")
	srtRTT     = srtDesc("rtt_seconds", "The longest round-trip time of a stream's SRT connections.")
	srtPackets = srtDesc("packets_total", "SRT data packets sent or received, each counted once.")
	srtLost    = srtDesc("lost_packets_total", "SRT packets found missing, whether or not they were repaired.")
	srtResent  = srtDesc("retransmitted_packets_total", "SRT retransmissions sent or received.")
	srtDropped = srtDesc("dropped_packets_total", "SRT packets given up as too late, which damages the media.")
)

// Describe implements prometheus.Collector.
func (*srtConnections) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{srtOpen, srtRTT, srtPackets, srtLost, srtResent, srtDropped} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (all *srtConnections) Collect(to chan<- prometheus.Metric) {
	for series, t := range all.totals() {
		send := func(d *prometheus.Desc, kind prometheus.ValueType, v float64) {
			to <- prometheus.MustNewConstMetric(d, kind, v, series.label, string(series.role))
		}
		send(srtOpen, prometheus.GaugeValue, float64(t.connections))
		send(srtRTT, prometheus.GaugeValue, t.rtt)
		send(srtPackets, prometheus.CounterValue, float64(t.packets))
		send(srtLost, prometheus.CounterValue, float64(t.lost))
		send(srtResent, prometheus.CounterValue, float64(t.retransmitted))
		send(srtDropped, prometheus.CounterValue, float64(t.dropped))
	}
}

func (all *srtConnections) totals() map[srtSeries]srtTotals {
	all.mu.Lock()
	defer all.mu.Unlock()
	totals := maps.Clone(all.ended)
	for c := range all.open {
		status := c.status()
		t := totals[c.series].add(status)
		t.connections, t.rtt = t.connections+1, max(t.rtt, status.RTT)
		totals[c.series] = t
	}
	return totals
}
