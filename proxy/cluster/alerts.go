package cluster

import (
	"slices"
	"time"

	"weir/proxy/alert"
)

// A node's notice that it leaves may arrive after it is gone, so its loss is reported after crashAlertDelay. A
// replacement may have another name, so the alert ends after crashAlertTTL.
const (
	crashAlertDelay = 3 * time.Second
	crashAlertTTL   = time.Hour
)

// Alerts reports the edges that have disappeared without leaving the cluster.
func (c *Cluster) Alerts() []alert.Alert { return crashAlerts(c.Nodes(), time.Now()) }

func crashAlerts(nodes []Node, now time.Time) (all []alert.Alert) {
	for _, n := range nodes {
		if n.Role != Edge || !n.isLost(now) || now.Sub(n.Since) > crashAlertTTL {
			continue
		}
		isReplaced := slices.ContainsFunc(nodes, func(o Node) bool { return o.Name == n.Name && o.State != Left })
		if !isReplaced {
			all = append(all, alert.Alert{
				Kind: alert.EdgeLost, Subject: n.Name, Edge: n.Name,
				Message: "edge " + n.Name + " has crashed or is unreachable", Since: n.Since,
			})
		}
	}
	return all
}

// isLost reports whether the node has disappeared without leaving the cluster.
func (n *Node) isLost(now time.Time) bool {
	return n.State == Left && !n.Bye && now.Sub(n.Since) >= crashAlertDelay
}
