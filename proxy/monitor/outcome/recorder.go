package outcome

import (
	"cmp"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	dto "github.com/prometheus/client_model/go"

	"weir/proxy"
)

// Config holds the dependencies of a Recorder. All may be zero.
type Config struct {
	Edge    string // the name of this edge
	Metrics prometheus.Registerer
	// Log gets each record. It must not block, nor keep the record.
	Log func(*Record)
	// StreamOf returns the stream that v counts toward, and whether v is one of its players.
	StreamOf func(v *proxy.Viewer) (stream string, isPlaying bool)
	// IsStreaming reports whether a viewer of a stream gets media in a session or an endless response.
	IsStreaming func(stream string) bool
	// NoteGone gets the path of a manifest that the origin has not found for a player.
	NoteGone func(path string)
	// LiveSegmentDuration returns the duration of the segment at a path if a live playlist lists it, or else 0.
	LiveSegmentDuration func(path string) time.Duration
	// PlayingSince returns when v was admitted, and whether it has been served media since.
	PlayingSince func(v *proxy.Viewer) (since time.Time, isPlaying bool)
	// RecordSendTime gets the time for which the writes of a large HTTP response have blocked.
	RecordSendTime func(v *proxy.Viewer, d time.Duration)
}

// A Recorder receives the records of an edge. It is safe for concurrent use, and a nil one discards them.
type Recorder struct {
	cfg       Config
	results   *prometheus.CounterVec
	served    prometheus.Counter // the series of nearly all requests
	failures  atomic.Uint64
	byClass   [len(statusClasses)]atomic.Uint64 // without served, which spares those requests a second counter
	open      openRequests
	symptoms  symptomMonitor
	balancers balancerMonitor
	tail      tail
}

// New returns a Recorder, which needs no goroutine.
func New(cfg Config) *Recorder {
	r := &Recorder{cfg: cfg, symptoms: symptomMonitor{streamOf: cfg.StreamOf, streams: map[string]*watchedStream{}}}
	r.symptoms.starving, r.symptoms.noteGone = map[string]*starvation{}, cfg.NoteGone
	r.open.viewers = map[*Trace]*proxy.Viewer{}
	r.balancers.clients = map[netip.Addr]map[netip.Addr]time.Time{}
	r.results = promauto.With(cfg.Metrics).NewCounterVec(prometheus.CounterOpts{
		Name: "weir_viewer_results_total",
		Help: "Requests and sessions of viewers by how they ended. status is a class, such as 5xx.",
	}, []string{"protocol", "status", "result", "reason"})
	r.served = r.results.WithLabelValues("http", "2xx", string(Served), noReason)
	return r
}

const noReason = "none"

// Add takes a finished record, and does not keep it.
func (r *Recorder) Add(rec *Record) {
	if r == nil {
		return
	}
	if rec.isOpen {
		r.open.remove(rec.Trace)
	}
	if rec.ID == (RequestID{}) {
		rec.ID = NewID("")
	}
	rec.edge = r.cfg.Edge
	rec.classify()
	if isViewer(rec.Viewer) {
		rec.isLate = rec.result == Served && r.isLate(rec)
		r.count(rec)
		r.symptoms.add(rec)
		r.reportSendTime(rec)
	}
	r.tail.add(rec)
	if r.cfg.Log != nil {
		r.cfg.Log(rec)
	}
}

// minTimedBytes spares small responses the cost. They fit into a socket's buffer.
const minTimedBytes = 128 << 10

func (r *Recorder) reportSendTime(rec *Record) {
	if rec.Bytes < minTimedBytes || rec.Viewer.Protocol != "http" || r.cfg.RecordSendTime == nil {
		return
	}
	r.cfg.RecordSendTime(rec.Viewer, rec.sendTime())
}

// isViewer reports whether the results of v count. A peer counts its own viewers, and refused publishers have their own
// alert.
func isViewer(v *proxy.Viewer) bool { return !v.Peer && !v.Publish }

func (r *Recorder) count(rec *Record) {
	protocol, class := rec.Viewer.Protocol, statusClass(rec.Status)
	if rec.result == Served && protocol == "http" && class == "2xx" {
		r.served.Inc()
		return
	}
	r.results.WithLabelValues(protocol, class, string(rec.result), cmp.Or(string(rec.Reason), noReason)).Inc()
	r.byClass[classIndex(rec.Status)].Add(1)
	if rec.result.IsFailure() {
		r.failures.Add(1)
	}
}

// Failures returns how many requests and sessions of viewers have failed, or were refused at a limit.
func (r *Recorder) Failures() uint64 { return r.failures.Load() }

// StatusCounts returns how many requests and sessions of viewers have ended, by status class, such as 5xx.
func (r *Recorder) StatusCounts() map[string]uint64 {
	var served dto.Metric
	_ = r.served.Write(&served) // cannot fail for a counter
	counts := map[string]uint64{"2xx": uint64(served.GetCounter().GetValue())}
	for i, class := range statusClasses {
		counts[class] += r.byClass[i].Load()
	}
	return counts
}
