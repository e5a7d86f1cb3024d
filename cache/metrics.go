package cache

import (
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
}

// A counter is an atomic count that both Prometheus and the status API read.
type counter struct{ atomic.Uint64 }

func (n *counter) inc()        { n.Add(1) }
func (n *counter) add(k int64) { n.Add(uint64(max(0, k))) }

func (m *metrics) registerWith(reg prometheus.Registerer, c *Cache) {
	count := func(name, help string, n func() uint64) {
		reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "weir_cache_" + name + "_total",
			Help: help},
			func() float64 { return float64(n()) }))
	}
	expose := func(n *counter, name, help string) { count(name, help, n.Load) }
	gauge := func(name, help string, value func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_cache_" + name, Help: help}, value))
	}
	expose(&m.hits, "hits", "Requests answered from what was stored, fresh.")
	expose(&m.stale, "stale", "Requests answered from what was stored and not fresh any more.")
	expose(&m.misses, "misses",
		"Requests answered by what was fetched or validated for them, alone or together with others.")
	expose(&m.passed, "passed", "Requests that went on for one viewer only.")
	expose(&m.originRequests, "origin_requests", "Requests to the origins.")
	expose(&m.failures, "origin_failures", "Requests to the origins that brought no answer, a bad one, or half of one.")
	expose(&m.aborted, "broken", "Answers that broke off: the viewer went, or the origin failed halfway.")
	expose(&m.stored, "stored", "Objects stored, or the first slices of such, that came whole.")
	expose(&m.validated, "validated", "Objects that the origin said are still good.")
	expose(&m.prefetched, "prefetched", "Objects fetched ahead of viewers.")
	expose(&m.purged, "purged", "Objects purged.")
	expose(&m.restarts, "stream_restarts", "Live streams that began anew under the same names.")
	expose(&m.fromRAM, "ram_bytes", "Bytes sent to viewers from RAM, those that were just being fetched included.")
	expose(&m.fromDisk, "disk_bytes", "Bytes sent to viewers from disk.")
	expose(&m.filled, "filled_bytes", "Bytes of bodies that came from the origins to be stored.")
	gauge("ram_used_bytes", "What of -cache.memory is in use.", func() float64 {
		return float64(c.store.tiers.RAM.Used())
	})
	gauge("frozen_streams", "Live playlists in use that have not moved for three target durations.", func() float64 {
		return float64(len(c.live.frozenPlaylists(time.Now())))
	})
	gauge("disk_failing", "1 while nothing can be written to -cache.dir.", func() float64 {
		if c.store.tiers.Disk != nil && c.store.tiers.Disk.Paused() {
			return 1
		}
		return 0
	})
	if c.store.tiers.Disk != nil {
		count("disk_postponed", "Chunks that the disk was too busy to take, or could not: they are written later, "+
			"as long as RAM has them.", c.store.tiers.Disk.Postponed)
		gauge("disk_unwritten", "What -cache.dir does not have yet and a crash would lose: chunks of objects, and "+
			"newer dates of them.", func() float64 { return float64(c.store.tiers.Disk.Unwritten()) })
		gauge("disk_used_bytes", "What of -cache.disk is in use.", func() float64 {
			return float64(c.store.tiers.Disk.Used())
		})
		count("disk_failures", "What went wrong on the disk: hits lost, no answers.", c.store.tiers.Disk.Failures)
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
}

// Status implements proxy.Part.
func (c *Cache) Status() any {
	s := Status{
		Hits: c.metrics.hits.Load(), Stale: c.metrics.stale.Load(), Misses: c.metrics.misses.Load(),
		Passed:      c.metrics.passed.Load(),
		OriginAsked: c.metrics.originRequests.Load(), BytesFromRAM: c.metrics.fromRAM.Load(),
		BytesFromDisk: c.metrics.fromDisk.Load(), BytesFilled: c.metrics.filled.Load(),
		RAMUsed: proxy.Bytes(c.store.tiers.RAM.Used()), RAMLimit: c.opt.Memory, DiskLimit: c.opt.Disk,
		Frozen: len(c.live.frozenPlaylists(time.Now())),
	}
	c.store.table.each(func(*object) bool { s.Objects++; return true })
	if c.store.tiers.Disk != nil {
		s.DiskUsed = proxy.Bytes(c.store.tiers.Disk.Used())
		s.Objects += c.store.tiers.Disk.NumStubs()
	}
	return s
}
