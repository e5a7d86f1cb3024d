package cluster

import (
	"slices"
	"strings"

	"go.uber.org/zap"
)

// peerProtocols maps each mode to the protocol over which edges fetch from each other.
var peerProtocols = map[string]string{"splitter": "rtsp", "cache": "http"}

// lacksPeerListener reports whether a node has listeners, but none at which every peer can reach it for mode.
func (n *Node) lacksPeerListener(mode string) bool {
	proto := peerProtocols[mode]
	if proto == "" || len(n.Services) == 0 || n.allUseTLS {
		return false
	}
	_, ok := n.Addr(proto)
	return !ok
}

// selectEdges fills in the edges of v that may own keys. While an edge of an older release is among them, all choose
// owners by its rule, so that they agree.
func (c *Cluster) selectEdges(v *membershipView) {
	for _, n := range v.nodes {
		if n.Role != Edge || n.State != Alive {
			continue
		}
		if !n.Self && !n.has(featureTLS) {
			v.plaintext = append(v.plaintext, n.Name)
			if c.opt.RequireTLS {
				continue
			}
		}
		v.edges = append(v.edges, n)
	}
	allUseTLS := c.opt.RequireTLS || len(v.plaintext) == 0
	for _, list := range [][]Node{v.nodes, v.edges} {
		for i := range list {
			list[i].allUseTLS = allUseTLS && list[i].has(featureTLS)
		}
	}
}

// sharingProblem explains why this edge cannot share pulls and fills with all other edges. It returns "" if it can, or
// is not meant to.
func (c *Cluster) sharingProblem() string {
	v := c.currentView()
	self := slices.IndexFunc(v.edges, func(n Node) bool { return n.Self })
	if self < 0 || c.opt.Share == "off" || len(v.plaintext) == 0 {
		return ""
	}
	names := strings.Join(v.plaintext[:min(len(v.plaintext), 5)], ", ")
	switch {
	case c.lacksKeys:
		return "edges cannot share pulls and fills without a key: set -cluster.key-file"
	case c.opt.RequireTLS:
		return "-cluster.require-tls prevents sharing pulls and fills with edges of an older release: upgrade " + names
	case slices.ContainsFunc(c.self.Modes, v.edges[self].lacksPeerListener):
		return "this edge cannot share its pulls and fills, because edges of an older release need unencrypted " +
			"-rtsp and -http ports: upgrade " + names
	}
	return ""
}

// sharingLogger returns a function that logs when the sharing between edges has become limited or unencrypted.
func (c *Cluster) sharingLogger() func() {
	var lastProblem string
	var wasPlaintext bool
	return func() {
		problem, older := c.sharingProblem(), c.currentView().plaintext
		isPlaintext := c.upstream != nil && !c.opt.RequireTLS && len(older) > 0
		switch {
		case problem != "" && problem != lastProblem:
			c.log.Warn("sharing is limited", zap.String("reason", problem))
		case isPlaintext && !wasPlaintext:
			c.log.Warn("traffic with edges of an older release is not encrypted, and their responses are not "+
				"authenticated; -cluster.require-tls refuses them", zap.Strings("edges", older))
		}
		lastProblem, wasPlaintext = problem, isPlaintext
	}
}
