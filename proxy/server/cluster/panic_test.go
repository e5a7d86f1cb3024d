package cluster

import (
	"sync"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestPanicInWatcherSparesOthers(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeCluster)
	a := nodeConfig{name: "a"}.build(t)
	a.log = panics.Log
	sawDrain := make(chan struct{})
	notify := sync.OnceFunc(func() { close(sawDrain) })
	a.OnChange(func() { panic("BUG: injected") })
	a.OnChange(func() {
		if a.node("b").State == Draining {
			notify()
		}
	})
	b := startNode(t, "b", a.run())
	panics.Expect("TestPanicInWatcherSparesOthers")
	b.Drain()
	<-sawDrain
}

// A handler that panics drops its message and releases the lock.
func TestPanicInGossipHandlerIsRecovered(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeCluster)
	p := idleNode(t)
	p.log = panics.Log
	r := sampleRecord()
	p.table.nodes, p.members.all = nil, nil // storing into them panics
	memberlistDelegate{p.Cluster}.NotifyMsg(r.append(nil))
	panics.Expect("NotifyMsg")
	p.injectJoin(t, "x", 1)
	panics.Expect("NotifyJoin")

	p.table, p.members.all = newRecordTable(p.self.ID), map[string]*member{}
	p.injectJoin(t, "a", 1)
	memberlistDelegate{p.Cluster}.NotifyMsg(r.append(nil))
	if got := p.messages(r.topic); got != "a=/a.ts" {
		t.Errorf("after the panics, received %q", got)
	}
}
