//go:build e2e

package cluster

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

func TestKilledNodeIsDetected(t *testing.T) {
	t.Parallel()
	all := startNodesWith(t, 3, probingTuning())
	all[1].kill()
	for _, p := range []*testNode{all[0], all[2]} {
		proxytest.WaitFor(t, "found dead", func() bool { return slices.Equal(p.namesInState(Left), []string{"edge2"}) })
	}
	// A failed node is a target for rejoin attempts.
	proxytest.WaitFor(t, "listed for rejoin", func() bool {
		got := all[0].missingAddrs(nil)
		return len(got) == 1 && got[0] == all[1].transport.advertise
	})
}

// A partition heals even after both sides have declared each other dead, which memberlist alone would not do.
func TestPartitionHeals(t *testing.T) {
	t.Parallel()
	var partitioned atomic.Bool
	half := map[string]bool{} // the addresses of the second side; filled before use
	fast := func(second bool) gossipTimings {
		f := probingTuning()
		f.isBlocked = func(to string) bool { return partitioned.Load() && half[to] != second }
		return f
	}
	var all []*testNode
	for i, name := range []string{"a", "b", "c", "d"} {
		p := nodeConfig{name: name, join: all[:min(i, 1)], tuning: fast(i > 1)}.build(t)
		half[p.transport.advertise.String()] = i > 1
		all = append(all, p)
	}
	for _, p := range all {
		p.run()
	}
	waitForMembership(t, all...)
	partitioned.Store(true)
	waitForMembership(t, all[:2]...)
	waitForMembership(t, all[2:]...)
	all[0].Tell("purge", []byte("/x"), time.Minute) // no earlier exchange is still in flight
	waitForMessages(t, all[1], "purge", "a=/x")
	if got := all[3].messages("purge"); got != "" {
		t.Errorf("received %q across the partition", got)
	}
	partitioned.Store(false)
	waitForMembership(t, all...)
	for _, p := range all[1:] { // messages published during the partition arrive
		waitForMessages(t, p, "purge", "a=/x")
	}
}

// All nodes agree on the owners. Agents, draining edges and dead edges own nothing.
func TestOwnerAcrossNodes(t *testing.T) {
	t.Parallel()
	all := startNodesWith(t, 3, probingTuning())
	join := func(name string, id Identity) *testNode { // it must probe, since gossip about a death may miss it
		return nodeConfig{name: name, join: all[:1], identity: id, tuning: probingTuning()}.build(t).run()
	}
	agent := join("agent", Identity{Role: Origin, Modes: []string{"cache"}})
	splitter := join("only-splitter", Identity{Role: Edge, Modes: []string{"splitter"}})
	all = append(all, agent, splitter)
	waitForMembership(t, all...)
	// agreed waits until all nodes agree, and returns the set of owners.
	agreed := func() (owners map[string]bool) {
		proxytest.WaitFor(t, "all agree", func() bool {
			owners = map[string]bool{}
			for i := range 100 {
				key := fmt.Sprintf("cache:/%d", i)
				first, _ := all[0].Owner(key)
				owners[first] = true
				for _, p := range all {
					if name, self := p.Owner(key); name != first || self != (name == p.self.Name) {
						return false
					}
				}
			}
			return true
		})
		return owners
	}
	f := func(want ...string) {
		t.Helper()
		proxytest.WaitFor(t, fmt.Sprintf("owners are %v", want), func() bool {
			got := agreed()
			ok := len(got) == len(want)
			for _, w := range want {
				ok = ok && got[w]
			}
			return ok
		})
	}
	f("edge1", "edge2", "edge3")
	all[1].Drain()
	for _, p := range all {
		proxytest.WaitFor(t, "draining seen", func() bool { return p.node("edge2").State == Draining })
	}
	f("edge1", "edge3")
	all[2].kill()
	all = append(all[:2:2], all[3:]...)
	for _, p := range all {
		proxytest.WaitFor(t, "death seen", func() bool { return p.node("edge3").State == Left })
	}
	f("edge1")
	all[0].Drain()
	proxytest.WaitFor(t, "no edge left", func() bool {
		name, self := agent.Owner("cache:/x")
		return self && name == "agent"
	})
	if name, self := splitter.Owner("splitter:/x"); name != "only-splitter" || !self {
		t.Errorf("the splitter's owner is %q, %v", name, self)
	}
}

// A node that restarts at another address does not mistake its killed instance for a conflict.
func TestRestartIsNoNameConflict(t *testing.T) {
	a := startNode(t, "a")
	old := nodeConfig{name: "b", join: []*testNode{a}}.build(t).run()
	waitForMembership(t, a, old)
	old.kill()
	b := startNode(t, "b", a)
	proxytest.WaitFor(t, "b sees its previous instance", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.sameNameMembers()) > 0
	})
	for range 2 * conflictPings {
		b.pingSameName(b.list.Load())
	}
	b.maintain(time.Now())
	if err := b.Ready(); err != nil {
		t.Error(err)
	}
}
