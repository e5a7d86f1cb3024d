package admin

import "github.com/prometheus/client_golang/prometheus"

var (
	readyDesc   = prometheus.NewDesc("weir_admin_ready", "1 while the node wants viewers, as /readyz says.", nil, nil)
	healthyDesc = prometheus.NewDesc("weir_admin_part_well",
		"1 while nothing is wrong with a part, as /readyz?verbose says; 0 while it is degraded, too.",
		[]string{"part"}, nil)
)

var _ prometheus.Collector = (*Admin)(nil)

// Describe implements [prometheus.Collector]. The caller of New registers the Admin, which has only read access to the
// registry.
func (a *Admin) Describe(to chan<- *prometheus.Desc) { to <- readyDesc; to <- healthyDesc }

// Collect implements prometheus.Collector.
func (a *Admin) Collect(to chan<- prometheus.Metric) {
	all, ready := a.checks()
	to <- prometheus.MustNewConstMetric(readyDesc, prometheus.GaugeValue, boolToFloat(ready))
	for _, c := range all {
		to <- prometheus.MustNewConstMetric(healthyDesc, prometheus.GaugeValue, boolToFloat(c.State == stateOK), c.Name)
	}
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
