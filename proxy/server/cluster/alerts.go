package cluster

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy/monitor/alert"
)

// A node's notice that it leaves may arrive after it is gone, so its loss is reported after crashAlertDelay. A
// replacement may have another name, so the alert ends after crashAlertTTL.
const (
	crashAlertDelay = 3 * time.Second
	crashAlertTTL   = time.Hour
)

// upgradeOverlap is how far apart gossip may report that an old process has left, and that its successor has joined.
// The successor's state replaces the notice that the old one leaves.
const upgradeOverlap = time.Second

// logCrash warns once of a member that is gone, if its notice of a leave has not arrived within the given delay. c.mu
// must be held.
func (c *Cluster) logCrash(m *member, waited, delay time.Duration) {
	isCrashed := m.left && !m.graceful && waited >= delay
	// The new process of an upgrade may hear that the old one has left, but never gets its notice.
	isPredecessor := m.ID == c.self.ID && m.gossip == c.transport.advertise
	if isCrashed && !isPredecessor && !m.isCrashLogged {
		m.isCrashLogged = true
		c.log.Warn("node has crashed or is unreachable", zap.String("node", m.Name), zap.Stringer("address", m.gossip))
	}
}

// Alerts reports the edges that have disappeared without leaving the cluster, other nodes that share a name, and a
// network that drops gossip over UDP.
func (c *Cluster) Alerts() []alert.Alert {
	now := time.Now()
	return slices.Concat(crashAlerts(c.Nodes(), now), c.nameAlerts(now), c.udpFailures.alerts(now))
}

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

// hasJustLeft reports whether a node has left on purpose, within leftNodeTTL. It is expected back, as in an upgrade.
func hasJustLeft(nodes []Node, now time.Time) bool {
	return slices.ContainsFunc(nodes, func(n Node) bool { return n.State == Left && !n.isLost(now) })
}
