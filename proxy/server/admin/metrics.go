package admin

import "github.com/prometheus/client_golang/prometheus"

var (
	readyDesc   = prometheus.NewDesc("weir_admin_ready", "1 if the node is ready for viewers, as in /readyz.", nil, nil)
	healthyDesc = prometheus.NewDesc("weir_admin_part_well",
		"1 if a component is healthy, and 0 if it is degraded or failed, as in /readyz?verbose.",
		[]string{"part"}, nil)
)

var _ prometheus.Collector = (*Admin)(nil)

// Describe implements [prometheus.Collector]. The caller of New must register the Admin as a collector, because the
// Admin itself can only read the registry.
func (a *Admin) Describe(to chan<- *prometheus.Desc) { to <- readyDesc; to <- healthyDesc }

// Collect implements prometheus.Collector.
func (a *Admin) Collect(to chan<- prometheus.Metric) {
	all, err := a.checks()
	to <- prometheus.MustNewConstMetric(readyDesc, prometheus.GaugeValue, boolToFloat(err == nil))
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
