package cluster

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// A killed node restarts at another address before it is declared dead. The others see only the new instance, whose
// messages replace the old ones.
func TestRestartUnderTheSameName(t *testing.T) {
	t.Parallel()
	all := startNodesWith(t, 3, probingTuning())
	all[1].Tell("gauge", []byte("old"), time.Minute)
	waitForMessages(t, all[0], "gauge", "edge2=old")
	all[1].kill()
	again := nodeConfig{name: "edge2", join: all[:1], tuning: probingTuning()}.build(t).run()
	again.Tell("gauge", []byte("new"), time.Minute)
	for _, p := range []*testNode{all[0], all[2]} {
		waitForMessages(t, p, "gauge", "edge2=new")
		proxytest.WaitFor(t, "the new one seen", func() bool {
			return p.node("edge2").Gossip == again.transport.advertise
		})
		proxytest.WaitFor(t, "all alive", func() bool {
			return slices.Equal(p.alive(), []string{"edge1", "edge2", "edge3"})
		})
	}
	// The old instance is then declared dead, which changes nothing.
	proxytest.WaitFor(t, "previous instance removed", func() bool {
		return all[0].members.alive.Load() == 3 && len(all[0].namesInState(Left)) == 0
	})
	waitForMembership(t, all[0], again, all[2])
}

// A node's messages are accepted even after its clock was set back.
func TestClockSetBack(t *testing.T) {
	t.Parallel()
	all := startNodesWith(t, 2, probingTuning())
	ahead := nodeConfig{name: "box", join: all[:1], tuning: probingTuning()}.build(t)
	ahead.broadcaster.epoch += 1 << 40 // 35 years in milliseconds
	ahead.run()
	ahead.Tell("gauge", []byte("old"), time.Minute)
	waitForMessages(t, all[0], "gauge", "box=old")
	waitForMessages(t, all[1], "gauge", "box=old")
	ahead.kill()
	again := nodeConfig{name: "box", join: all[:1], tuning: probingTuning()}.build(t).run()
	again.Tell("gauge", []byte("new"), time.Minute)
	for _, p := range all {
		waitForMessages(t, p, "gauge", "box=new")
	}
}

// All messages arrive although a third of the packets is lost.
func TestLostPackets(t *testing.T) {
	t.Parallel()
	var n atomic.Int64
	lossy := fastTuning()
	lossy.isBlocked = func(string) bool { return n.Add(1)%3 == 0 }
	var all []*testNode
	for i, name := range []string{"a", "b", "c", "d"} {
		all = append(all, nodeConfig{name: name, join: all[:min(i, 1)], tuning: lossy}.build(t).run())
	}
	for _, p := range all {
		p.Tell("t", []byte(p.self.Name), time.Minute)
	}
	for _, p := range all {
		var want []string
		for _, other := range all {
			if other != p {
				want = append(want, other.self.Name+"="+other.self.Name)
			}
		}
		waitForMessages(t, p, "t", strings.Join(want, " "))
	}
}

// Only a seed that has been a member is contacted frequently, also after the node has forgotten that member.
func TestLostSeeds(t *testing.T) {
	t.Parallel()
	seed := startNode(t, "seed")
	unused := Options{Join: []string{proxytest.ClosedAddr(t)}}
	edge := nodeConfig{name: "edge", join: []*testNode{seed}, options: unused}.build(t).run()
	waitForMembership(t, seed, edge)
	known, lost := edge.lostSeeds(nil)
	if len(known) != 1 || len(lost) != 0 {
		t.Errorf("known seeds %v, lost ones %v", known, lost)
	}
	seed.leaveAndWait()
	proxytest.WaitFor(t, "the seed to be lost", func() bool {
		edge.maintain(time.Now().Add(2 * leftNodeTTL))
		_, lost := edge.lostSeeds(known)
		return slices.Equal(lost, known)
	})
}
