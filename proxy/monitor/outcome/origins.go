package outcome

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"weir/proxy"
	"weir/proxy/policy/search"
)

// OriginMetrics counts how the requests to origins end. One request of a viewer may cause several of them, or none.
type OriginMetrics struct {
	results   *prometheus.CounterVec
	firstByte *prometheus.HistogramVec
	names     proxy.LabelLimiter
}

// NewOriginMetrics registers the metrics.
func NewOriginMetrics(reg prometheus.Registerer) *OriginMetrics {
	return &OriginMetrics{
		results: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "weir_passthrough_origin_results_total",
			Help: "Requests to an origin by how they ended. status is a class such as 5xx, or none.",
		}, []string{"origin", "status", "result"}),
		firstByte: promauto.With(reg).NewHistogramVec(prometheus.HistogramOpts{
			Name:    "weir_passthrough_origin_first_byte_seconds",
			Help:    "Time until an origin's response header, or its description of a live stream.",
			Buckets: prometheus.DefBuckets,
		}, []string{"origin"}),
	}
}

// An OriginMeter counts the results of one address of an origin. It is safe for concurrent use.
type OriginMeter struct {
	label     string
	results   *prometheus.CounterVec
	served    prometheus.Counter // the series of nearly all requests
	firstByte prometheus.Observer

	mu     sync.Mutex
	window slidingWindow[originTally]
}

type originTally struct {
	requests, failures, timed int
	byClass                   [len(statusClasses)]int
	wait                      time.Duration // of the timed requests together
}

// NewMeter returns a meter for an origin. Only a configured one is sure to get its own label.
func (m *OriginMetrics) NewMeter(name string, isConfigured bool) *OriginMeter {
	if !isConfigured {
		name = m.names.Label(name)
	}
	return &OriginMeter{
		label: name, results: m.results, served: m.results.WithLabelValues(name, "2xx", string(Served)),
		firstByte: m.firstByte.WithLabelValues(name),
	}
}

// Add counts an answer. wait is the time to its first byte, or 0 if there is none that says anything about the origin.
func (m *OriginMeter) Add(a search.Answer, wait time.Duration) {
	result := Rejected
	if a.Verdict == search.Served {
		result = Served
	} else if isOriginFailure(a) {
		result = Failed
	}
	if class := statusClass(a.Status); class == "2xx" {
		m.served.Inc()
	} else {
		m.results.WithLabelValues(m.label, class, string(result)).Inc()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.window.current(time.Now())
	t.requests++
	t.byClass[classIndex(a.Status)]++
	if result == Failed {
		t.failures++
	}
	if wait > 0 {
		m.firstByte.Observe(wait.Seconds())
		t.timed++
		t.wait += wait
	}
}

// AddFailure counts a request that got no response, or a body that broke off.
func (m *OriginMeter) AddFailure() { m.Add(search.Answer{Verdict: search.Broken}, 0) }

// AddResponse counts an HTTP response, which is nil if there was none. A canceled request counts only if it has waited
// long enough to blame the origin.
func (m *OriginMeter) AddResponse(ctx context.Context, res *http.Response, wait time.Duration) {
	if res != nil {
		m.Add(search.OfHTTP(res), wait)
	} else if wait >= stallDelay || !errors.Is(context.Cause(ctx), context.Canceled) {
		m.AddFailure()
	}
}

// OriginResults sums up the requests to an origin in the last 25 seconds.
type OriginResults struct {
	Requests  int     `json:"requests"`
	Failures  int     `json:"failures"`
	FirstByte float64 `json:"first_byte_seconds,omitempty"` // the mean

	// The responses by status class.
	Status2xx int `json:"2xx,omitempty"`
	Status3xx int `json:"3xx,omitempty"`
	Status4xx int `json:"4xx,omitempty"`
	Status5xx int `json:"5xx,omitempty"`
}

// Recent returns the latest results. m may be nil.
func (m *OriginMeter) Recent() (r OriginResults) {
	if m == nil {
		return r
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	timed, wait := 0, time.Duration(0)
	for _, t := range m.window.all(time.Now()) {
		r.Requests += t.requests
		r.Failures += t.failures
		r.Status2xx += t.byClass[2]
		r.Status3xx += t.byClass[3]
		r.Status4xx += t.byClass[4]
		r.Status5xx += t.byClass[5]
		timed += t.timed
		wait += t.wait
	}
	r.FirstByte = wait.Seconds() / float64(max(timed, 1))
	return r
}

// CountAnswer counts the answer to a request for a stream, if l leads to an origin. A canceled request does not count,
// because RTMP servers stay silent about a stream that they lack.
func CountAnswer(ctx context.Context, l *proxy.Link, a search.Answer, began time.Time) {
	switch {
	case l.CountAnswer == nil || errors.Is(ctx.Err(), context.Canceled):
	case a.Status == 0:
		l.CountAnswer(a, 0)
	default:
		l.CountAnswer(a, time.Since(began))
	}
}
