package cluster

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// A collector reads the cluster's metrics at scrape time.
type collector struct{ c *Cluster }

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("weir_cluster_"+name, help, labels, nil)
}

var (
	nodesDesc     = desc("nodes", "Nodes of the cluster that this one knows, itself included.", "role", "state")
	recordsDesc   = desc("records", "Records of all nodes that are live.")
	bytesDesc     = desc("records_bytes", "What the records of all nodes take.")
	queuedDesc    = desc("queued_records", "Records that wait to be gossiped.")
	healthDesc    = desc("health_score", "How far behind this node is with gossip: 0 is best.")
	rejectedDesc  = desc("rejected_total", "Messages of other nodes that were not taken.", "reason")
	pullsDesc     = desc("pulls_total", "Live streams that were pulled from the edge that owns them.")
	fillsDesc     = desc("fills_total", "Requests that the edge which owns an object has answered.")
	fallbacksDesc = desc("fallbacks_total", "Pulls and fills for which an origin was asked because an edge failed.")
	sentDesc      = desc("sent_bytes_total", "Gossip sent.", "transport")
	receivedDesc  = desc("received_bytes_total", "Gossip received.", "transport")
)

// Describe implements prometheus.Collector.
func (m collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		nodesDesc, recordsDesc, bytesDesc, queuedDesc, healthDesc, rejectedDesc, pullsDesc, fillsDesc, fallbacksDesc,
		sentDesc, receivedDesc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m collector) Collect(ch chan<- prometheus.Metric) {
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
		count(fallbacksDesc, u.fallbacks.Load())
	}
	count(sentDesc, t.udpOut.Load(), "udp")
	count(sentDesc, t.tcpOut.Load(), "tcp")
	count(receivedDesc, t.udpIn.Load(), "udp")
	count(receivedDesc, t.tcpIn.Load(), "tcp")
}
