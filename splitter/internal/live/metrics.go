package live

import (
	"strconv"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"weir/proxy"
)

// Metrics are the counters that all protocols share.
type Metrics struct {
	Slow prometheus.Counter // viewers disconnected by a write timeout

	pulls, jumps             prometheus.Counter
	refused, packagerChanges *prometheus.CounterVec
}

// CountPackagerChange counts a stream whose HLS and DASH this process has taken over.
func (m *Metrics) CountPackagerChange(isSeamless bool) {
	m.packagerChanges.WithLabelValues(strconv.FormatBool(isSeamless)).Inc()
}

// CountRefused counts a refused request.
func (m *Metrics) CountRefused(why proxy.Reason) { m.refused.WithLabelValues(string(why)).Inc() }

func (r *Registry) registerMetrics() {
	const prefix = "weir_splitter_"
	auto, pool := promauto.With(r.cfg.Metrics), r.cfg.Pool
	counter := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: prefix + name, Help: help}
	}
	gauge := func(name, help string, value func() float64) {
		auto.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, value)
	}
	r.Metrics = &Metrics{
		Slow: auto.NewCounter(counter("slow_total",
			"Viewers disconnected because they accepted no data for -splitter.write-timeout.")),
		pulls:   auto.NewCounter(counter("pulls_total", "Pulls that started to play, including reconnects.")),
		jumps:   auto.NewCounter(counter("jumps_total", "Times a slow viewer skipped to the newest keyframe.")),
		refused: auto.NewCounterVec(counter("refused_total", "Requests refused."), []string{"reason"}),
		packagerChanges: auto.NewCounterVec(counter("packager_changes_total",
			"Streams whose HLS and DASH this process has taken over, by whether it has continued them frame by frame."),
			[]string{"seamless"}),
	}
	r.Metrics.packagerChanges.WithLabelValues("true")
	r.Metrics.packagerChanges.WithLabelValues("false")
	r.paths = &streamMetricsCollector{
		reg: r, byLabel: map[string]*StreamCounters{}, limited: map[string]*StreamCounters{},
	}
	r.cfg.Metrics.MustRegister(r.paths)
	auto.NewCounterFunc(counter("sent_bytes_total", "Bytes of media sent to viewers."),
		func() float64 { sent, _ := r.paths.totals(); return float64(sent) })
	auto.NewCounterFunc(counter("past_dropped_total",
		"Times a feed dropped its GOP cache because all GOP caches together exceeded their limit."),
		func() float64 { _, dropped := pool.CacheStats(); return float64(dropped) })
	gauge("past_bytes", "Bytes in the GOP caches of all feeds.",
		func() float64 { cached, _ := pool.CacheStats(); return float64(cached) })
	gauge("feeds", "Live streams that are running or opening.", func() float64 { return float64(len(r.Streams())) })
	gauge("viewers",
		"Viewers over RTSP and HTTP, including edges that pull from this one. weir_admission_viewers excludes those.",
		func() float64 { return float64(r.viewerCount()) })
}

func (r *Registry) viewerCount() int {
	_, n := r.paths.totals()
	for _, f := range r.All() {
		n += f.ViewerCount()
	}
	return n
}

// streamMetricsCollector is the collector of the metrics with a stream label. Only the bytes sent are counted per
// packet; the rest is read at scrape time.
type streamMetricsCollector struct {
	reg *Registry

	mu           sync.Mutex
	byLabel      map[string]*StreamCounters
	limited      map[string]*StreamCounters // those of byLabel that count toward proxy.MaxLabelValues
	releasedSent uint64                     // by the streams that have given their labels back
}

func streamDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("weir_splitter_stream_"+name, help, []string{"stream"}, nil)
}

var (
	streamViewers  = streamDesc("viewers", "Viewers of a stream.")
	streamAway     = streamDesc("away", "1 while a stream's viewers wait for its source to reconnect.")
	streamReceived = streamDesc("received_bytes_total", "Bytes of media received from a stream's source.")
	streamLost     = streamDesc("lost_total",
		"RTP packets, or MPEG-TS packets, that were lost between a stream's source and this edge.")
	streamSent = streamDesc("sent_bytes_total", "Bytes of media sent to a stream's viewers.")
)

// collectInput adds the bytes that f has received, and the packets that it has lost, since the last call to f.Counters.
// The feed must be open.
func (m *streamMetricsCollector) collectInput(f *Feed) {
	if f.IsInput() { // the feed of its path counts the same media
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := ingestCounters{f.Flow.BytesReceived(), f.LostPackets()}
	f.Counters.input.bytes += now.bytes - f.collected.bytes
	f.Counters.input.lostPackets += now.lostPackets - f.collected.lostPackets
	f.collected = now
}

func (m *streamMetricsCollector) totals() (sent uint64, vodViewers int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sent = m.releasedSent
	for _, c := range m.byLabel {
		sent += c.sent.Load()
		vodViewers += int(c.VODViewers.Load())
	}
	return sent, vodViewers
}

func (m *streamMetricsCollector) snapshot() map[*StreamCounters]ingestCounters {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := make(map[*StreamCounters]ingestCounters, len(m.byLabel))
	for _, c := range m.byLabel {
		all[c] = c.input
	}
	return all
}

// Describe implements prometheus.Collector.
func (m *streamMetricsCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{streamViewers, streamAway, streamReceived, streamLost, streamSent} {
		to <- d
	}
}

// Collect implements prometheus.Collector. It holds no lock while it sends: a send can block until another collector
// has taken the same lock.
func (m *streamMetricsCollector) Collect(to chan<- prometheus.Metric) {
	for _, path := range m.reg.Sources() {
		if m.reg.ListOf(path).Path == "" { // a list has too many channels; each gets series when it is pulled
			m.reg.Counters(path)
		}
	}
	m.limitRemovedSources()
	viewers, away := map[*StreamCounters]int64{}, map[*StreamCounters]float64{}
	for _, f := range m.reg.Streams() {
		if !f.IsOpen() {
			continue
		}
		m.collectInput(f)
		viewers[f.Counters] += int64(f.ViewerCount())
		if f.State() == Away {
			away[f.Counters] = 1
		}
	}
	for c, input := range m.snapshot() {
		send := func(d *prometheus.Desc, t prometheus.ValueType, v float64) {
			to <- prometheus.MustNewConstMetric(d, t, v, c.label)
		}
		send(streamViewers, prometheus.GaugeValue, float64(viewers[c]+c.VODViewers.Load()))
		send(streamAway, prometheus.GaugeValue, away[c])
		send(streamReceived, prometheus.CounterValue, float64(input.bytes))
		send(streamLost, prometheus.CounterValue, float64(input.lostPackets))
		send(streamSent, prometheus.CounterValue, float64(c.sent.Load()))
	}
}
