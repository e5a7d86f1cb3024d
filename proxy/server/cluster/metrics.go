package cluster

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// A metricsCollector reads the cluster's metrics at scrape time.
type metricsCollector struct{ c *Cluster }

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("weir_cluster_"+name, help, labels, nil)
}

var (
	nodesDesc     = desc("nodes", "Known cluster nodes, including this one.", "role", "state")
	recordsDesc   = desc("records", "Unexpired gossip records of all nodes.")
	bytesDesc     = desc("records_bytes", "Size of the gossip records of all nodes.")
	queuedDesc    = desc("queued_records", "Gossip records queued for sending.")
	healthDesc    = desc("health_score", "Gossip health score of this node, from 0 (best) to 7.")
	rejectedDesc  = desc("rejected_total", "Rejected gossip messages.", "reason")
	pullsDesc     = desc("pulls_total", "Live streams pulled from the owning edge.")
	fillsDesc     = desc("fills_total", "Cache fills served by the owning edge.")
	inheritedDesc = desc("previous_owner_fills_total", "Cache fills served by an object's previous owner.")
	fallbacksDesc = desc("fallbacks_total", "Pulls and fills sent to an origin because the owning edge failed.")
	sentDesc      = desc("sent_bytes_total", "Gossip bytes sent.", "transport")
	receivedDesc  = desc("received_bytes_total", "Gossip bytes received.", "transport")
)

// Describe implements prometheus.Collector.
func (m metricsCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		nodesDesc, recordsDesc, bytesDesc, queuedDesc, healthDesc, rejectedDesc, pullsDesc, fillsDesc, fallbacksDesc,
		inheritedDesc, sentDesc, receivedDesc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m metricsCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v int, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	count := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	c, t := m.c, &m.c.transport.traffic
	nodes := map[[2]string]int{}
	for _, n := range c.currentView().nodes {
		nodes[[2]string{string(n.Role), string(n.State)}]++
	}
	for _, role := range []Role{Edge, Origin, Other} {
		for _, state := range []State{Alive, Draining, Left} {
			gauge(nodesDesc, nodes[[2]string{string(role), string(state)}], string(role), string(state))
		}
	}
	c.mu.Lock()
	records, bytes := c.table.countLive(time.Now()), c.table.bytes
	c.mu.Unlock()
	gauge(recordsDesc, records)
	gauge(bytesDesc, bytes)
	gauge(queuedDesc, c.broadcaster.queued())
	gauge(healthDesc, c.health())
	for reason, n := range c.rejections {
		count(rejectedDesc, n.Load(), string(reason))
	}
	if u := c.upstream; u != nil {
		count(pullsDesc, u.pulls.Load())
		count(fillsDesc, u.fills.Load())
		count(inheritedDesc, u.inherited.Load())
		count(fallbacksDesc, u.fallbacks.Load())
	}
	count(sentDesc, t.udpOut.Load(), "udp")
	count(sentDesc, t.tcpOut.Load(), "tcp")
	count(receivedDesc, t.udpIn.Load(), "udp")
	count(receivedDesc, t.tcpIn.Load(), "tcp")
}
