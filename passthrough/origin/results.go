package origin

import (
	"net/http"
	"time"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/httpclient"
	"weir/proxy/monitor/outcome"
)

// meterOf returns the meter of the results of o. It is created on first use, because most listed channels stay idle.
func (m *metrics) meterOf(o *origin) *outcome.OriginMeter {
	if o.meter.Load() == nil {
		isConfigured := !o.Discovered && o.Source == ""
		o.meter.CompareAndSwap(nil, m.results.NewMeter(o.Name, isConfigured))
	}
	return o.meter.Load()
}

// countResponse counts the response of o to out, or its absence. A failed dial has already been counted.
func (m *metrics) countResponse(o *origin, out *http.Request, res *http.Response, err error, elapsed time.Duration) {
	if consistency.IsBlockingReload(out.URL) { // it is slow by design
		elapsed = 0
	}
	if isDialError(err) {
		return
	}
	m.meterOf(o).AddResponse(out.Context(), res, elapsed)
	if err != nil {
		return
	}
	if body, ok := res.Body.(*httpclient.Body); ok && !body.IsBuffered() {
		body.OnBreak(m.meterOf(o).AddFailure)
	}
}

// OriginMetrics returns the metrics of responses, for code that has origins of its own.
func (b *Balancer) OriginMetrics() *outcome.OriginMetrics { return b.recorder.metrics.results }
