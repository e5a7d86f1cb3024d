package cluster

import (
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// injectJoin delivers the join of a node instance to p.
func (p *testNode) injectJoin(t *testing.T, name string, epoch uint64) *memberlist.Node {
	t.Helper()
	i := rogueIdentity(name)
	i.Epoch = epoch
	meta, err := i.encode()
	if err != nil {
		t.Fatal(err)
	}
	n := &memberlist.Node{
		Name: i.instanceName(), Addr: net.IPv4(10, 0, 0, byte(epoch)), Port: 7946, Meta: meta, PMin: 1, PMax: 5,
		PCur: 2, DMin: 1, DMax: 1, DCur: 1,
	}
	e := eventDelegate{p.Cluster}
	if err := e.NotifyAlive(n); err != nil {
		t.Fatal(err)
	}
	e.NotifyJoin(n)
	return n
}

// injectState delivers the state record of a node instance to p.
func (p *testNode) injectState(name string, epoch uint64, s nodeLifecycleState) {
	r := gossipRecord{
		kind: kindState, id: newID(name), epoch: epoch, seq: uint64(s), ttl: time.Minute,
		body: []byte{0, 0, 0, 0, 0, 0, 0, byte(epoch), byte(s)},
	}
	p.receive(r.append(nil), false)
}

// The state of a previous instance does not apply to a restarted node, in any order of events.
func TestStateBelongsToOneInstance(t *testing.T) {
	p := idleNode(t)
	f := func(what string, state State, epoch uint64) {
		t.Helper()
		if n := p.node("x"); n.State != state || n.Epoch != epoch {
			t.Errorf("%s: %v, epoch %d, want %v, %d", what, n.State, n.Epoch, state, epoch)
		}
	}
	first := p.injectJoin(t, "x", 1)
	f("joined", Alive, 1)
	p.injectState("x", 1, stateDraining)
	f("drains", Draining, 1)
	p.injectState("x", 1, stateLeaving)
	f("is about to leave", Draining, 1)
	second := p.injectJoin(t, "x", 2)
	f("restarted", Alive, 2)
	eventDelegate{p.Cluster}.NotifyLeave(first)
	f("its first instance has left", Alive, 2)
	if p.members.alive.Load() != 2 || len(p.members.all) != 1 {
		t.Errorf("%d alive, %d members", p.members.alive.Load(), len(p.members.all))
	}
	p.injectState("x", 2, stateLeaving+1) // a state of a later version
	f("unknown state", Draining, 2)
	eventDelegate{p.Cluster}.NotifyLeave(second)
	f("left", Left, 2)
	p.injectJoin(t, "x", 1)
	f("only an older instance is alive", Alive, 1)
}

// The leaving state may arrive after the leave event.
func TestLeavingStateArrivesLate(t *testing.T) {
	p := idleNode(t)
	n := p.injectJoin(t, "x", 1)
	eventDelegate{p.Cluster}.NotifyLeave(n)
	if got := p.missingAddrs(nil); len(got) != 1 {
		t.Errorf("rejoin targets: %v", got)
	}
	p.injectState("x", 1, stateLeaving)
	p.maintain(time.Now())
	if got := p.missingAddrs(nil); len(got) != 0 {
		t.Errorf("rejoin targets after a graceful leave: %v", got)
	}
	p.maintain(time.Now().Add(leftNodeTTL + time.Second))
	if n := p.node("x"); n.State != "" {
		t.Errorf("still shown: %+v", n)
	}
}

// A state expires unless it is announced again.
func TestStateExpires(t *testing.T) {
	p := idleNode(t)
	p.injectJoin(t, "x", 1)
	p.injectState("x", 1, stateDraining)
	if got := p.namesInState(Draining); !slices.Equal(got, []string{"x"}) {
		t.Errorf("draining: %v", got)
	}
	p.mu.Lock()
	p.table.nodes[newID("x")][""].expires = time.Now()
	p.mu.Unlock()
	p.maintain(time.Now())
	if got := p.namesInState(Draining); len(got) != 0 {
		t.Errorf("draining: %v", got)
	}
}

// Members with this node's name are not listed. Each one that persists is logged once.
func TestNameConflictIsLoggedOnce(t *testing.T) {
	p := idleNode(t)
	p.injectJoin(t, "me", 7)
	p.injectJoin(t, "me", 8)
	if n := p.Nodes(); len(n) != 1 || !n[0].Self {
		t.Errorf("nodes: %+v", n)
	}
	f := func(after time.Duration, want int) {
		t.Helper()
		p.mu.Lock()
		defer p.mu.Unlock()
		if logged := p.conflict.update(p.conflictingMembers(time.Now().Add(after))); len(logged) != want {
			t.Errorf("after %v logged %v, want %d", after, logged, want)
		}
	}
	f(0, 0)
	f(2*time.Minute, 2)
	for range 10 {
		f(3*time.Minute, 0)
	}
	p.injectJoin(t, "me", 9)
	f(3*time.Minute, 1)
}

// Two edges with the same name are both degraded until one leaves.
func TestNameConflictDegradesBothNodes(t *testing.T) {
	a := nodeConfig{name: "vm"}.build(t).run()
	proxytest.WaitFor(t, "the next millisecond", func() bool { return uint64(time.Now().UnixMilli()) > a.self.Epoch })
	b := nodeConfig{name: "vm", join: []*testNode{a}}.build(t).run()
	c := startNode(t, "other", a)
	for _, p := range []*testNode{a, b} {
		proxytest.WaitFor(t, "name conflict reported", func() bool {
			_, degraded := errors.AsType[proxy.DegradedError](p.Ready())
			return degraded && strings.Contains(p.Ready().Error(), "has this node's name")
		})
	}
	proxytest.WaitFor(t, "the third node ready", func() bool { return c.Ready() == nil })
	b.leaveAndWait()
	proxytest.WaitFor(t, "the remaining node ready", func() bool { return a.Ready() == nil })
}

// A name conflict is detected even if both nodes started in the same millisecond.
func TestNameConflictWithEqualEpochs(t *testing.T) {
	a, b := nodeConfig{name: "vm"}.build(t), nodeConfig{name: "vm"}.build(t)
	b.opt.Join = AddrList{a.transport.advertise.String()}
	b.self.Epoch, b.broadcaster.epoch, b.self.instance = a.self.Epoch, a.broadcaster.epoch, a.self.instance
	b.self.meta = a.self.meta
	for _, p := range []*testNode{a.run(), b.run()} {
		proxytest.WaitFor(t, "name conflict reported", func() bool {
			return p.Ready() != nil && strings.Contains(p.Ready().Error(), "has this node's name")
		})
	}
}

func TestDrainingInstanceIsNoNameConflict(t *testing.T) {
	p := idleNode(t)
	p.injectJoin(t, "me", 7)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sameNameMembers()[0].pingsAnswered = conflictPings
	if len(p.conflictingMembers(time.Now())) != 1 {
		t.Error("a node of the same name is overlooked")
	}
	publishState := func(seq uint64, s nodeLifecycleState) {
		p.receiveOwn(gossipRecord{kind: kindState, id: p.self.ID, epoch: 7, seq: seq,
			body: append(binary.BigEndian.AppendUint64(nil, 7), byte(s))}, time.Now())
	}
	publishState(3, stateDraining)
	if len(p.conflictingMembers(time.Now())) != 0 {
		t.Error("a draining previous instance counts as a conflict")
	}
	publishState(2, stateAlive) // arrives out of order
	if len(p.conflictingMembers(time.Now())) != 0 {
		t.Error("a late state record made a draining instance a conflict")
	}
}
