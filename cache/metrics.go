package cache

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
)

// metrics holds the counters of the whole cache.
type metrics struct {
	hits, stale, misses, passed, originRequests, failures, aborted counter
	stored, validated, prefetched, purged, restarts                counter
	fromRAM, fromDisk, filled                                      counter
	errorHits, errorBytes                                          counter // see Status

	checks [checkAnswers]counter
}

// A counter is an atomic count that both Prometheus and the status API read.
type counter struct{ atomic.Uint64 }

func (n *counter) inc()        { n.Add(1) }
func (n *counter) add(k int64) { n.Add(uint64(max(0, k))) }

// countResponse counts a response from an object that has the given status code.
func (m *metrics) countResponse(t proxy.Ticket, s *cacheStatus, code int) {
	delivery := proxy.CacheHit
	switch {
	case !s.hit:
		m.misses.inc()
		delivery = proxy.CacheMiss
	case s.stale:
		m.stale.inc()
	default:
		m.hits.inc()
		if code >= http.StatusBadRequest {
			m.errorHits.inc()
		}
	}
	t.CountDelivery(delivery)
}

// countSent counts body bytes for a viewer, and the bytes that were fetched for them. An error counts as fetched.
func (m *metrics) countSent(t proxy.Ticket, sent, filled int64, isError bool) {
	if isError {
		m.errorBytes.add(sent - filled)
		filled = sent
	}
	t.Sent(int(sent))
	t.CountCached(sent, filled)
}

func (m *metrics) registerWith(reg prometheus.Registerer, c *Cache) {
	count := func(name string, n func() uint64, help string) {
		opts := prometheus.CounterOpts{Name: "weir_cache_" + name + "_total", Help: help}
		reg.MustRegister(prometheus.NewCounterFunc(opts, func() float64 { return float64(n()) }))
	}
	gauge := func(name string, n func() int64, help string) {
		opts := prometheus.GaugeOpts{Name: "weir_cache_" + name, Help: help}
		reg.MustRegister(prometheus.NewGaugeFunc(opts, func() float64 { return float64(n()) }))
	}
	count("hits", m.hits.Load, "Requests served from a fresh cached object.")
	count("stale", m.stale.Load, "Requests served from a stale cached object.")
	count("misses", m.misses.Load, "Requests that waited for a fill or a revalidation, including coalesced ones.")
	count("passed", m.passed.Load, "Requests proxied without caching.")
	count("origin_requests", m.originRequests.Load, "Requests sent to origins.")
	count("origin_failures", m.failures.Load, "Fills that got no response, or an invalid or truncated one.")
	count("broken", m.aborted.Load, "Responses aborted because the viewer disconnected or the origin failed.")
	count("stored", m.stored.Load, "Objects, or first slices of objects, that were fetched completely and stored.")
	count("validated", m.validated.Load, "Revalidations that found the object unchanged.")
	count("prefetched", m.prefetched.Load, "Segments prefetched.")
	count("purged", m.purged.Load, "Objects purged.")
	count("stream_restarts", m.restarts.Load, "Stream restarts detected in playlists and MPDs.")
	count("ram_bytes", m.fromRAM.Load, "Bytes sent to viewers from RAM, including those of running fills.")
	count("disk_bytes", m.fromDisk.Load, "Bytes sent to viewers from disk.")
	count("filled_bytes", m.filled.Load, "Body bytes fetched from origins into the cache.")
	names := [...]string{noAnswer: "none", sameContent: "same", otherContent: "other", refusal: "refused"}
	for answer, name := range names {
		reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "weir_cache_checks_total", ConstLabels: prometheus.Labels{"answer": name},
			Help: "Checks of viewers and of the edge itself at origins, by answer: the same content as the cached one, " +
				"other content, refused, or none.",
		}, func() float64 { return float64(m.checks[answer].Load()) }))
	}
	gauge("verdicts", func() int64 { return int64(c.judge.Len()) }, "Verdicts of origins on viewers that are in memory.")
	gauge("ram_used_bytes", c.store.tiers.RAM.Used, "Bytes of -cache.memory in use.")
	gauge("frozen_streams", func() int64 { return int64(len(c.live.FrozenPlaylists(time.Now()))) },
		"Live playlists in use that have not advanced for three target durations.")
	disk := c.store.tiers.Disk
	gauge("disk_failing", func() int64 {
		if disk != nil && disk.Paused() {
			return 1
		}
		return 0
	}, "1 while writes to -cache.dir are paused after an error.")
	if disk != nil {
		count("disk_postponed", disk.Postponed, "Chunk writes postponed because the disk was busy or failing.")
		gauge("disk_unwritten", disk.Unwritten, "Chunks and metadata updates not yet written to -cache.dir.")
		gauge("disk_used_bytes", disk.Used, "Bytes of -cache.disk in use.")
		count("disk_failures", disk.Failures, "Disk errors. They cause cache misses, not failed responses.")
	}
}

// Status is the cache's section of the status API.
type Status struct {
	Hits          uint64      `json:"hits"`
	Stale         uint64      `json:"stale"`
	Misses        uint64      `json:"misses"`
	Passed        uint64      `json:"passed"`
	OriginAsked   uint64      `json:"origin_requests"`
	BytesFromRAM  uint64      `json:"bytes_from_ram"`
	BytesFromDisk uint64      `json:"bytes_from_disk"`
	BytesFilled   uint64      `json:"bytes_filled"`
	Objects       int         `json:"objects"`
	RAMUsed       proxy.Bytes `json:"ram_used"`
	RAMLimit      proxy.Bytes `json:"ram_limit"`
	DiskUsed      proxy.Bytes `json:"disk_used"`
	DiskLimit     proxy.Bytes `json:"disk_limit"`
	Frozen        int         `json:"frozen_streams"`

	ErrorHits  uint64 `json:"error_hits"`  // the Hits with an error status
	ErrorBytes uint64 `json:"error_bytes"` // sent from cached errors, beyond those that were filled
}

// Status implements proxy.Part.
func (c *Cache) Status() any {
	s := Status{
		ErrorHits: c.metrics.errorHits.Load(), ErrorBytes: c.metrics.errorBytes.Load(), // before Hits, which has more
		Hits: c.metrics.hits.Load(), Stale: c.metrics.stale.Load(), Misses: c.metrics.misses.Load(),
		Passed:      c.metrics.passed.Load(),
		OriginAsked: c.metrics.originRequests.Load(), BytesFromRAM: c.metrics.fromRAM.Load(),
		BytesFromDisk: c.metrics.fromDisk.Load(), BytesFilled: c.metrics.filled.Load(),
		RAMUsed: proxy.Bytes(c.store.tiers.RAM.Used()), RAMLimit: c.opt.Memory, DiskLimit: c.opt.Disk,
		Frozen: len(c.live.FrozenPlaylists(time.Now())),
	}
	c.store.table.each(func(*object) bool { s.Objects++; return true })
	if c.store.tiers.Disk != nil {
		s.DiskUsed = proxy.Bytes(c.store.tiers.Disk.Used())
		s.Objects += c.store.tiers.Disk.NumStubs()
	}
	return s
}
