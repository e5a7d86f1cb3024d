package srt

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
	"weir/splitter/internal/transport/srtconn"
)

// Connections lists the SRT connections of all streams, and is the collector of their metrics.
type Connections struct {
	feeds *live.Registry

	mu    sync.Mutex // acquired before the lock of a connection
	open  map[*connection]struct{}
	ended map[account]totals // an entry lasts as long as its stream's label
}

type connection struct {
	account
	conn  *srtconn.Conn
	path  string
	since time.Time
}

func (c *connection) status() stream.SRTConnection {
	s := c.conn.Stats()
	return stream.SRTConnection{
		Path: c.path, Role: c.role, Address: c.conn.RemoteAddr().String(), Since: c.since, KeyBits: s.KeyBits,
		Latency: s.Latency.Seconds(), RTT: s.RTT.Round(time.Microsecond).Seconds(),
		Packets: s.Packets, Lost: s.Lost, Retransmitted: s.Retransmitted, Dropped: s.Dropped,
	}
}

// An account is what the connections of one series have in common.
type account struct {
	counters *live.StreamCounters
	role     stream.SRTRole
}

func (a account) series() series { return series{a.counters.Label(), a.role} }

type series struct {
	label string
	role  stream.SRTRole
}

type totals struct {
	packets, lost, retransmitted, dropped uint64
	connections                           int     // that are open
	rtt                                   float64 // the longest of those
}

func (t totals) add(c stream.SRTConnection) totals {
	t.packets += c.Packets
	t.lost += c.Lost
	t.retransmitted += c.Retransmitted
	t.dropped += c.Dropped
	return t
}

// NewConnections returns an empty list for the streams of feeds.
func NewConnections(feeds *live.Registry) *Connections {
	return &Connections{feeds: feeds, open: map[*connection]struct{}{}, ended: map[account]totals{}}
}

// watch shows a connection in the API and the metrics until the returned function is called. log must name the
// stream.
func (all *Connections) watch(conn *srtconn.Conn, path string, role stream.SRTRole, log *zap.Logger) func() {
	c := &connection{account{all.feeds.Counters(path), role}, conn, path, time.Now()}
	conn.OnProblem(func(problem error) { all.report(c, problem, log) })
	all.mu.Lock()
	defer all.mu.Unlock()
	all.open[c] = struct{}{}
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.open, c)
		if _, ok := all.ended[c.account]; !ok {
			all.dropReleased()
		}
		all.ended[c.account] = all.ended[c.account].add(c.status())
	}
}

// dropReleased forgets the streams that have given their labels back. all.mu must be held.
func (all *Connections) dropReleased() {
	maps.DeleteFunc(all.ended, func(a account, _ totals) bool { return a.counters.IsReleased() })
}

// report logs a problem of a connection. Unless only a viewer has it, the stream's status shows it too.
func (all *Connections) report(c *connection, problem error, log *zap.Logger) {
	level := zap.InfoLevel
	if c.role != stream.SRTViewer {
		level = zap.WarnLevel
		for _, f := range all.feeds.AtPath(c.path) {
			f.Warn(fmt.Sprintf("SRT %s: %v", c.role, problem))
		}
	}
	// A publisher's log has the keys role and address already.
	log.Log(level, "SRT connection impaired", zap.String("connection", string(c.role)),
		zap.Stringer("remote", c.conn.RemoteAddr()), zap.Error(problem))
}

// watchSource is watch for the source of a feed. It leaves out the test of a source, which has a registry of its own.
func (all *Connections) watchSource(conn *srtconn.Conn, f *live.Feed) (done func()) {
	if !slices.Contains(all.feeds.AtPath(f.Path), f) {
		return func() {}
	}
	return all.watch(conn, f.Path, stream.SRTSource, f.Log)
}

// List returns the open connections, in no particular order.
func (all *Connections) List() (list []stream.SRTConnection) {
	all.mu.Lock()
	open := slices.Collect(maps.Keys(all.open))
	all.mu.Unlock()
	for _, c := range open {
		list = append(list, c.status())
	}
	return list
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
func (*Connections) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{srtOpen, srtRTT, srtPackets, srtLost, srtResent, srtDropped} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (all *Connections) Collect(to chan<- prometheus.Metric) {
	for series, t := range all.bySeries() {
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

func (all *Connections) bySeries() map[series]totals {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.dropReleased()
	sums := map[series]totals{}
	for a, t := range all.ended {
		sums[a.series()] = t
	}
	for c := range all.open {
		if c.counters.IsReleased() {
			continue
		}
		status := c.status()
		t := sums[c.series()].add(status)
		t.connections, t.rtt = t.connections+1, max(t.rtt, status.RTT)
		sums[c.series()] = t
	}
	return sums
}
