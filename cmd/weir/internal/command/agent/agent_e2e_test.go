//go:build e2e

package agent

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/report"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

// newEdgePeer returns a gossip node in the role of an edge.
func newEdgePeer(t testing.TB) *cluster.Cluster {
	t.Helper()
	edge, err := cluster.New(cluster.Config{
		Options:  cluster.Options{Listen: "127.0.0.1:0", Name: "edge1", Label: "weir"},
		Identity: cluster.Identity{Role: cluster.Edge}, Metrics: prometheus.NewRegistry(), Log: proxytest.Logger(t),
	})
	if err != nil {
		t.Fatal(err)
	}
	return edge
}

// newJoinedAgent returns an agent for origin that joins edge.
func newJoinedAgent(t testing.TB, origin net.Listener, edge *cluster.Cluster) *Agent {
	t.Helper()
	c := NewConfig()
	err := c.Parse([]string{"-http", origin.Addr().String(), "-path", "/vod/", "-admin", "127.0.0.1:0",
		"-drain.delay", "0s",
		"-cluster.listen", "127.0.0.1:0", "-cluster.name", "origin1", "-cluster.join", edge.Nodes()[0].Gossip.String()})
	if err == nil {
		err = c.validate()
	}
	if err != nil {
		t.Fatal(err)
	}
	n, err := New(c, proxytest.Logger(t), zap.NewAtomicLevel())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Over real gossip, an edge learns the origin's address, its health, and when it drains and returns.
func TestEdgeReceivesAgentReports(t *testing.T) {
	t.Parallel()
	origin, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer origin.Close()
	edge := newEdgePeer(t)
	n := newJoinedAgent(t, origin, edge)
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { edge.Run(ctx) })   //nolint:errcheck // the test checks its effects
	wg.Go(func() { n.run(ctx, nil) }) //nolint:errcheck // the client sees the failure
	defer wg.Wait()
	defer stop()

	waitForReport := func(what string, is func(report.Report) bool) {
		t.Helper()
		began := time.Now()
		proxytest.WaitFor(t, what, func() bool {
			for node, b := range edge.Told(report.Topic) {
				if r, err := report.Parse(b); err == nil && node == "origin1" && is(r) {
					return true
				}
			}
			return false
		})
		t.Logf("%s after %v", what, time.Since(began))
	}
	waitForReport("the origin is well", func(r report.Report) bool { return r.Well == 1 && !r.Draining })
	for _, node := range edge.Nodes() {
		if addr, ok := node.Addr("http"); node.Name == "origin1" &&
			(node.Role != cluster.Origin || !ok || addr != origin.Addr().String()) {
			t.Errorf("the edge sees %+v", node)
		}
	}
	runCommand := func(verb string) {
		t.Helper()
		if _, err := runAgentCommand(t, verb, "-admin", n.admin.Addr().String()); err != nil {
			t.Error(err)
		}
	}
	runCommand("-drain")
	waitForReport("the origin drains", func(r report.Report) bool { return r.Draining })
	runCommand("-ready")
	waitForReport("the origin is back", func(r report.Report) bool { return !r.Draining && r.Well == 1 })
	origin.Close()
	waitForReport("the origin is unwell", func(r report.Report) bool { return r.Well == 0 })
}
