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

// joined has p hear of a start of a node.
func (p *peer) joined(t *testing.T, name string, epoch uint64) *memberlist.Node {
	t.Helper()
	i := rogueIdentity(name)
	i.Epoch = epoch
	meta, err := i.encode()
	if err != nil {
		t.Fatal(err)
	}
	n := &memberlist.Node{Name: i.boot(), Addr: net.IPv4(10, 0, 0, byte(epoch)), Port: 7946, Meta: meta, PMin: 1, PMax: 5, PCur: 2, DMin: 1, DMax: 1, DCur: 1}
	e := events{p.Cluster}
	if err := e.NotifyAlive(n); err != nil {
		t.Fatal(err)
	}
	e.NotifyJoin(n)
	return n
}

// says has p hear the state of a start of a node.
func (p *peer) says(name string, epoch uint64, s said) {
	r := record{kind: kindState, id: newID(name), epoch: epoch, seq: uint64(s), ttl: time.Minute, body: []byte{0, 0, 0, 0, 0, 0, 0, byte(epoch), byte(s)}}
	p.hear(r.append(nil), false)
}

// What a node said before it started again does not count, in whatever order things
// are heard.
func TestStateIsOfOneStart(t *testing.T) {
	p := still(t)
	f := func(what string, state State, epoch uint64) {
		t.Helper()
		if n := p.node("x"); n.State != state || n.Epoch != epoch {
			t.Errorf("%s: %v, epoch %d, want %v, %d", what, n.State, n.Epoch, state, epoch)
		}
	}
	first := p.joined(t, "x", 1)
	f("joined", Alive, 1)
	p.says("x", 1, sayDraining)
	f("drains", Draining, 1)
	p.says("x", 1, sayLeaving)
	f("is about to leave", Draining, 1)
	second := p.joined(t, "x", 2)
	f("is there again", Alive, 2)
	events{p.Cluster}.NotifyLeave(first)
	f("its first start has left", Alive, 2)
	if p.members.alive.Load() != 2 || len(p.members.all) != 1 {
		t.Errorf("%d alive, %d members", p.members.alive.Load(), len(p.members.all))
	}
	p.says("x", 2, sayLeaving+1) // of a later version
	f("is in a state that is not known", Draining, 2)
	events{p.Cluster}.NotifyLeave(second)
	f("left", Left, 2)
	p.joined(t, "x", 1)
	f("an older start is all there is", Alive, 1)
}

// Its word may come when it has gone already.
func TestByeComesLate(t *testing.T) {
	p := still(t)
	n := p.joined(t, "x", 1)
	events{p.Cluster}.NotifyLeave(n)
	if got := p.missing(nil); len(got) != 1 {
		t.Errorf("looked for: %v", got)
	}
	p.says("x", 1, sayLeaving)
	p.tend(time.Now())
	if got := p.missing(nil); len(got) != 0 {
		t.Errorf("looked for though it said goodbye: %v", got)
	}
	p.tend(time.Now().Add(rememberLeft + time.Second))
	if n := p.node("x"); n.State != "" {
		t.Errorf("still shown: %+v", n)
	}
}

// A state that is not said again is no more.
func TestStateExpires(t *testing.T) {
	p := still(t)
	p.joined(t, "x", 1)
	p.says("x", 1, sayDraining)
	if got := p.in(Draining); !slices.Equal(got, []string{"x"}) {
		t.Errorf("draining: %v", got)
	}
	p.mu.Lock()
	p.table.nodes[newID("x")][""].expires = time.Now()
	p.mu.Unlock()
	p.tend(time.Now())
	if got := p.in(Draining); len(got) != 0 {
		t.Errorf("draining: %v", got)
	}
}

// Others of the same name are no nodes beside this one, and operators are told of each
// once, if it lasts.
func TestNamesakes(t *testing.T) {
	p := still(t)
	p.joined(t, "me", 7)
	p.joined(t, "me", 8)
	if n := p.Nodes(); len(n) != 1 || !n[0].Self {
		t.Errorf("nodes: %+v", n)
	}
	f := func(after time.Duration, want int) {
		t.Helper()
		p.mu.Lock()
		defer p.mu.Unlock()
		if told := p.conflict.note(p.others(time.Now().Add(after))); len(told) != want {
			t.Errorf("after %v operators are told of %v, want %d", after, told, want)
		}
	}
	f(0, 0)
	f(2*time.Minute, 2)
	for range 10 {
		f(3*time.Minute, 0)
	}
	p.joined(t, "me", 9)
	f(3*time.Minute, 1)
}

// Two edges with one name are told of each other, and their doors say so until one of
// them has gone.
func TestNamesakesKnow(t *testing.T) {
	a := setup{name: "vm"}.make(t).run()
	proxytest.WaitFor(t, "the next millisecond", func() bool { return uint64(time.Now().UnixMilli()) > a.self.Epoch })
	b := setup{name: "vm", join: []*peer{a}}.make(t).run()
	c := start(t, "other", a)
	for _, p := range []*peer{a, b} {
		proxytest.WaitFor(t, "a node says that another one has its name", func() bool {
			_, degraded := errors.AsType[proxy.Degraded](p.Ready())
			return degraded && strings.Contains(p.Ready().Error(), "has this node's name")
		})
	}
	proxytest.WaitFor(t, "all is well with a third node", func() bool { return c.Ready() == nil })
	b.end()
	proxytest.WaitFor(t, "all is well with the one that is left", func() bool { return a.Ready() == nil })
}

// Even two that start at the same moment are told apart.
func TestNamesakesOfOneMoment(t *testing.T) {
	a, b := setup{name: "vm"}.make(t), setup{name: "vm"}.make(t)
	b.o.Join = AddrList{a.transport.advertise.String()}
	b.self.Epoch, b.voice.epoch, b.self.start = a.self.Epoch, a.voice.epoch, a.self.start
	b.self.meta = a.self.meta
	for _, p := range []*peer{a.run(), b.run()} {
		proxytest.WaitFor(t, "a node says that another one has its name", func() bool { return p.Ready() != nil && strings.Contains(p.Ready().Error(), "has this node's name") })
	}
}

// A node that was killed and is back, at another address, finds its former start among
// the living, and is not taken for a second one.
func TestBackAfterKill(t *testing.T) {
	a := start(t, "a")
	old := setup{name: "b", join: []*peer{a}}.make(t).run()
	meet(t, a, old)
	old.kill()
	b := start(t, "b", a)
	proxytest.WaitFor(t, "b hears of its former start", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.namesakes()) > 0
	})
	for range 2 * namesakeAnswers {
		b.greet(b.list.Load())
	}
	b.tend(time.Now())
	if err := b.Ready(); err != nil {
		t.Error(err)
	}
}

// A former start that still sees its viewers off is none either.
func TestNamesakeThatDrains(t *testing.T) {
	p := still(t)
	p.joined(t, "me", 7)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.namesakes()[0].answers = namesakeAnswers
	if len(p.others(time.Now())) != 1 {
		t.Error("a node of the same name is overlooked")
	}
	says := func(seq uint64, s said) {
		p.mine(record{kind: kindState, id: p.self.ID, epoch: 7, seq: seq, body: append(binary.BigEndian.AppendUint64(nil, 7), byte(s))}, time.Now())
	}
	says(3, sayDraining)
	if len(p.others(time.Now())) != 0 {
		t.Error("a former start that drains is taken for another node")
	}
	says(2, sayAlive) // which comes late
	if len(p.others(time.Now())) != 0 {
		t.Error("a former start that drains is taken for another node when its older word comes")
	}
}
