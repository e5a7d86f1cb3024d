//go:build e2e

package edge

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/origin"
	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

func TestDiscoveredOrigins(t *testing.T) {
	node := func(state cluster.State, bye bool) cluster.Node {
		return cluster.Node{
			Identity: cluster.Identity{Name: "o", Role: cluster.Origin, Weight: 2, Capacity: 50,
				Paths:    []string{"/vod"},
				Services: []cluster.Service{{Proto: "rtsp", Port: 554}, {Proto: "http", Host: "10.0.0.9", Port: 80}}},
			Gossip: netip.MustParseAddrPort("10.0.0.1:7946"), State: state, Bye: bye,
		}
	}
	f := func(n cluster.Node, r *report.Report, draining, gone, silent, rtspUnwell, httpUnwell bool) {
		t.Helper()
		edge := cluster.Node{Identity: cluster.Identity{
			Name: "e", Role: cluster.Edge, Services: []cluster.Service{{Proto: "rtsp", Port: 8554}},
		}}
		got := discoveredOrigins([]cluster.Node{edge, n}, map[string]*report.Report{"o": r})
		if len(got) != 2 || got[0].URL != "rtsp://10.0.0.1:554" || got[1].URL != "http://10.0.0.9:80" ||
			got[0].Weight != 2 || got[0].Capacity != 50 || got[0].Paths[0] != "/vod" {
			t.Fatalf("found %+v", got)
		}
		for i, unwell := range []bool{rtspUnwell, httpUnwell} {
			if g := got[i]; g.Draining != draining || g.Gone != gone || g.Silent != silent || g.Unwell != unwell {
				t.Errorf("%s, left cleanly %v, report %+v: found %+v", n.State, n.Bye, r, g)
			}
		}
	}
	const yes, no = true, false
	f(node(cluster.Alive, no), nil, no, no, no, no, no)
	f(node(cluster.Alive, no), &report.Report{Well: 3}, no, no, no, no, no)
	f(node(cluster.Alive, no), &report.Report{Well: 2}, no, no, no, yes, no)
	f(node(cluster.Alive, no), &report.Report{Well: 3, Draining: true}, yes, no, no, no, no)
	f(node(cluster.Draining, no), nil, yes, no, no, no, no)
	f(node(cluster.Left, yes), nil, no, yes, no, no, no)
	f(node(cluster.Left, no), &report.Report{Well: 0}, no, no, yes, no, no)
	f(node(cluster.Left, no), &report.Report{Well: 3, Draining: true}, yes, no, yes, no, no)
}

func TestDiscoverySurvivesPanic(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeCluster)
	d := &originDiscovery{log: panics.Log} // reading from the nil cluster panics
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	proxytest.Must(t, d.Run(ctx))
	panics.Expect("refresh")
}

// An edge whose last origin has left still has its cache.
func TestEdgeStaysReadyWhenItsLastOriginLeaves(t *testing.T) {
	b := origin.NewBalancer(*NewConfig("weir").Origins, prometheus.NewRegistry(), zap.NewNop())
	b.ExpectDiscovery()
	for _, hasFound := range []bool{false, true} {
		err := (&originDiscovery{balancer: b, hasFound: hasFound}).Ready()
		if _, isDegraded := errors.AsType[proxy.DegradedError](err); err == nil || isDegraded != hasFound {
			t.Errorf("with an earlier origin %v: %#v", hasFound, err)
		}
	}
}

func TestOnlyStartingEdgeWaitsForOrigins(t *testing.T) {
	b := origin.NewBalancer(*NewConfig("weir").Origins, prometheus.NewRegistry(), zap.NewNop())
	b.ExpectDiscovery()
	d := &originDiscovery{balancer: b, hasRelay: true}
	if !d.isAwaitingFirst() || d.Ready() != nil {
		t.Errorf("at the start: waits %v, %v; want it to wait without an alert", d.isAwaitingFirst(), d.Ready())
	}
	d.hasFound, d.origins = true, []report.DiscoveredOrigin{{Node: "o", URL: "http://10.0.0.1:80", Weight: 1}}
	b.Discover(d.origins)
	proxytest.Must(t, d.Ready())
	d.origins = nil
	b.Discover(nil)
	proxytest.WantDegraded(t, "after the last agent", d.Ready(), "no origin remains")
	if d.isAwaitingFirst() {
		t.Error("the edge waits again after the last agent has left")
	}
}

func TestOnlyLostAgentsOfOriginsInRotationHaveAlerts(t *testing.T) {
	now := time.Now()
	f := func(name string, n cluster.Node, state, word string, want int) {
		t.Helper()
		n.Name, n.Role = "o", cluster.Origin
		servers := func() []origin.OriginStatus {
			service := origin.OriginStatus{Agent: "o", State: state, Word: word}
			return []origin.OriginStatus{service, service, {Agent: "other", State: "up", Word: "silent"}}
		}
		all := lostAgentAlerts([]cluster.Node{n}, servers, now)
		if len(all) != want || (want > 0 && all[0].Kind != alert.AgentLost) {
			t.Errorf("%s: %+v, want %d alerts", name, all, want)
		}
	}
	lost := cluster.Node{State: cluster.Left, Since: now.Add(-time.Minute)}
	f("watched", lost, "up", "silent", 1)
	f("never used", lost, "idle", "silent", 1)
	f("a lost machine", lost, "down", "silent", 0)
	f("drained", lost, "up", "draining", 0)
	f("a clean stop", cluster.Node{State: cluster.Left, Bye: true}, "up", "silent", 0)
	f("a notice may still arrive", cluster.Node{State: cluster.Left, Since: now}, "up", "silent", 0)
	f("alive", cluster.Node{State: cluster.Alive}, "up", "ready", 0)
}

func TestDrainOutlastsTheReportsOfADeadAgent(t *testing.T) {
	before := []report.DiscoveredOrigin{{Node: "dead", Draining: true}, {Node: "resumed", Draining: true}}
	found := []report.DiscoveredOrigin{
		{Node: "dead"}, {Node: "resumed", Report: &report.Report{}}, {Node: "new"},
	}
	keepDrains(found, before)
	if !found[0].Draining || found[1].Draining || found[2].Draining {
		t.Errorf("found %+v, want only the first to drain", found)
	}
}
