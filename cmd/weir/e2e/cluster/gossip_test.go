//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

// A gossipPeer is a proxy.Peers backed by a real gossip node on loopback. It can leave and rejoin while its edge keeps
// running, which simulates a network failure.
type gossipPeer struct {
	t    testing.TB
	name string
	node atomic.Pointer[cluster.Cluster]
	stop context.CancelFunc
	done chan struct{}
}

var _ proxy.Peers = (*gossipPeer)(nil)

// startPeers starts n peers and waits until they have joined.
func startPeers(t testing.TB, n int) (all []*gossipPeer) {
	t.Helper()
	for i := range n {
		g := &gossipPeer{t: t, name: fmt.Sprint("edge", i+1)}
		g.join(all[:min(i, 1)]...)
		t.Cleanup(func() { g.leave() })
		all = append(all, g)
	}
	waitForPeers(t, all...)
	return all
}

// join starts a new gossip node that joins others.
func (g *gossipPeer) join(others ...*gossipPeer) {
	g.t.Helper()
	o := cluster.Options{Listen: "127.0.0.1:0", Name: g.name, Label: "test"}
	for _, other := range others {
		o.Join = append(o.Join, other.self().Gossip.String())
	}
	node, err := cluster.New(cluster.Config{Options: o,
		Identity: cluster.Identity{Role: cluster.Edge, Modes: []string{"splitter", "cache"}},
		Metrics:  prometheus.NewRegistry(), Log: zap.NewNop()})
	proxytest.Must(g.t, err)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := node.Run(ctx); err != nil {
			g.t.Error(err)
		}
	}()
	g.stop, g.done = stop, done
	g.node.Store(node)
}

// leave stops the gossip node, so that its edge receives no further updates.
func (g *gossipPeer) leave() {
	g.stop()
	<-g.done
}

func (g *gossipPeer) self() (self cluster.Node) {
	for _, n := range g.node.Load().Nodes() {
		if n.Self {
			self = n
		}
	}
	return self
}

// waitForPeers waits until each peer sees exactly these peers alive.
func waitForPeers(t testing.TB, all ...*gossipPeer) {
	t.Helper()
	var want []string
	for _, g := range all {
		want = append(want, g.name)
	}
	slices.Sort(want)
	for _, g := range all {
		proxytest.WaitFor(t, fmt.Sprintf("%s sees %v", g.name, want), func() bool {
			var got []string // by name
			for _, n := range g.node.Load().Nodes() {
				if n.State == cluster.Alive {
					got = append(got, n.Name)
				}
			}
			return strings.Join(got, " ") == strings.Join(want, " ")
		})
	}
}

// Owner implements proxy.Peers.
func (g *gossipPeer) Owner(key string) (string, bool) { return g.node.Load().Owner(key) }

// Tell implements proxy.Peers.
func (g *gossipPeer) Tell(topic string, b []byte, ttl time.Duration) {
	g.node.Load().Tell(topic, b, ttl)
}

// Told implements proxy.Peers.
func (g *gossipPeer) Told(topic string) iter.Seq2[string, []byte] { return g.node.Load().Told(topic) }

// Retain implements proxy.Peers.
func (g *gossipPeer) Retain(topic string, b []byte) { g.node.Load().Retain(topic, b) }

// Retained implements proxy.Peers.
func (g *gossipPeer) Retained(topic string) iter.Seq2[string, []byte] {
	return g.node.Load().Retained(topic)
}
