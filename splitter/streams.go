package splitter

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/udp"
)

// streams are the metrics that name streams. They cost a packet nothing: what is sent is counted here
// instead of in one sum for all, and everything else is read when somebody asks.
type streams struct {
	s     *Splitter
	names proxy.LabelValues // of paths without a -splitter.source, which always have theirs

	mu  sync.Mutex
	all map[string]*stream // by label; none is ever dropped, since a counter must not fall
}

// A stream is what all feeds of a label have done, one after the other or at once.
type stream struct {
	sent     atomic.Uint64 // bytes of media to viewers
	received uint64        // bytes of media from the source; guarded by streams.mu
	lost     uint64        // packets that were missing there; likewise
}

func streamDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("weir_splitter_stream_"+name, help, []string{"stream"}, nil)
}

var (
	streamViewers  = streamDesc("viewers", "Viewers of a stream, by its path.")
	streamAway     = streamDesc("away", "1 while a stream's viewers wait for its source to come back.")
	streamReceived = streamDesc("received_bytes_total", "Bytes of media from a stream's source.")
	streamMissing  = streamDesc("lost_total", "Packets that were missing in what came from a stream's source over UDP, or in its MPEG-TS.")
	streamSent     = streamDesc("sent_bytes_total", "Bytes of media to a stream's viewers.")
)

// label is what metrics call a path.
func (m *streams) label(path string) string {
	if _, _, named := udp.ParseUDPXYPath(path); !named && proxy.OriginsOf(m.s.env.Upstream).Source(path) { // viewers name groups by themselves
		return strings.ToValidUTF8(path, "\uFFFD")
	}
	return m.names.Label(path)
}

// begin gives a feed that has a source its place. Paths that viewers invent never get here.
func (m *streams) begin(f *feed) {
	f.stream = m.of(m.label(f.path))
}

func (m *streams) of(label string) *stream {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.all[label]
	if st == nil {
		st = &stream{}
		m.all[label] = st
	}
	return st
}

// receive takes over what a feed has received since it was last asked.
func (m *streams) receive(f *feed) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := f.flow.BytesReceived()
	f.stream.received += now - f.received
	f.received = now
	missing := f.pull.lost.Load()
	f.stream.lost += missing - f.missing
	f.missing = missing
}

// sent is the sum of all streams.
func (m *streams) sent() (n uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, st := range m.all {
		n += st.sent.Load()
	}
	return n
}

// Describe implements prometheus.Collector.
func (m *streams) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{streamViewers, streamAway, streamReceived, streamMissing, streamSent} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (m *streams) Collect(to chan<- prometheus.Metric) {
	for _, path := range proxy.OriginsOf(m.s.env.Upstream).Sources() {
		m.of(m.label(path))
	}
	viewers, away := map[*stream]int{}, map[*stream]float64{}
	for _, f := range m.s.list() {
		if f.opens() || f.err != nil {
			continue
		}
		m.receive(f)
		f.mu.Lock()
		viewers[f.stream] += f.viewers()
		if f.source.state == "away" {
			away[f.stream] = 1
		}
		f.mu.Unlock()
	}
	for _, v := range m.s.films.onNoChannel() {
		viewers[v.film.stream]++
	}
	for _, c := range m.snapshot() { // a send can block until another collector has taken m.mu
		st, label := c.of, c.label
		to <- prometheus.MustNewConstMetric(streamViewers, prometheus.GaugeValue, float64(viewers[st]), label)
		to <- prometheus.MustNewConstMetric(streamAway, prometheus.GaugeValue, away[st], label)
		to <- prometheus.MustNewConstMetric(streamReceived, prometheus.CounterValue, float64(c.received), label)
		to <- prometheus.MustNewConstMetric(streamMissing, prometheus.CounterValue, float64(c.lost), label)
		to <- prometheus.MustNewConstMetric(streamSent, prometheus.CounterValue, float64(st.sent.Load()), label)
	}
}

// A streamSample is a copy of the counters that streams.mu guards.
type streamSample struct {
	of             *stream
	label          string
	received, lost uint64
}

func (m *streams) snapshot() []streamSample {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := make([]streamSample, 0, len(m.all))
	for label, st := range m.all {
		all = append(all, streamSample{st, label, st.received, st.lost})
	}
	return all
}
