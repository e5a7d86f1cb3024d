package cluster

import (
	"encoding/binary"
	"io"
	"log"
	"math"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"weir/proxy/proxytest"
)

// A rogue is a bare memberlist node that sends arbitrary payloads.
type rogue struct {
	list *memberlist.Memberlist
	meta []byte

	mu         sync.Mutex
	broadcasts [][]byte // each is gossiped once
	state      []byte   // sent at every push/pull exchange
}

func (r *rogue) NodeMeta(int) []byte { return r.meta }
func (r *rogue) NotifyMsg([]byte)    {}
func (r *rogue) GetBroadcasts(overhead, limit int) (all [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.broadcasts) > 0 && overhead+len(r.broadcasts[0]) <= limit {
		limit -= overhead + len(r.broadcasts[0])
		all, r.broadcasts = append(all, r.broadcasts[0]), r.broadcasts[1:]
	}
	return all
}
func (r *rogue) LocalState(bool) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}
func (r *rogue) MergeRemoteState([]byte, bool) {}

// newRogue starts a rogue. with adjusts its configuration.
func newRogue(t *testing.T, i Identity, with func(*memberlist.Config)) *rogue {
	t.Helper()
	meta, err := i.encode()
	if err != nil {
		t.Fatal(err)
	}
	r := &rogue{meta: meta}
	c := memberlist.DefaultLocalConfig()
	c.BindAddr, c.BindPort, c.Name, c.Label, c.Delegate = "127.0.0.1", 0, i.instanceName(), "test", r
	c.Logger, c.GossipInterval, c.PushPullInterval = log.New(io.Discard, "", 0), 10*time.Millisecond,
		100*time.Millisecond
	c.ProbeInterval, c.ProbeTimeout = 200*time.Millisecond, 200*time.Millisecond
	c.DelegateProtocolMin, c.DelegateProtocolMax, c.DelegateProtocolVersion = 1, 1, 1
	c.EnableCompression = false // too slow for megabytes
	with(c)
	if r.list, err = memberlist.Create(c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.list.Shutdown() }) //nolint:errcheck // always returns nil
	return r
}

// joinUntil tries to join p until done returns true. On a busy machine, an attempt may time out.
func (r *rogue) joinUntil(t *testing.T, p *testNode, what string, done func() bool) {
	t.Helper()
	proxytest.WaitFor(t, what, func() bool {
		_, _ = r.list.Join([]string{p.transport.advertise.String()}) // some attempts are rejected
		return done()
	})
}

func rogueIdentity(name string) Identity {
	return Identity{Name: name, ID: newID(name), Epoch: 1, Role: Edge, Modes: []string{"cache"}}
}

// Random bytes over UDP and TCP do not disturb a cluster, with or without keys.
func TestRoguePackets(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{{}, {KeyFile: keyFile(t, 'k')}} {
		a := nodeConfig{name: "a", options: o, quiet: true}.build(t).run()
		b := nodeConfig{name: "b", join: []*testNode{a}, options: o, quiet: true}.build(t).run()
		waitForMembership(t, a, b)
		b.Tell("t", []byte("x"), time.Minute)
		waitForMessages(t, a, "t", "b=x")
		udp, err := net.Dial("udp", a.transport.advertise.String())
		if err != nil {
			t.Fatal(err)
		}
		good := sampleRecord()
		wire := good.append(nil)
		label := append([]byte{244, 4}, "test"...)
		rng := rand.New(rand.NewPCG(3, 4))
		junk := func(n int) []byte {
			b := make([]byte, n)
			for i := range b {
				b[i] = byte(rng.Uint32())
			}
			return b
		}
		for i := range 1000 {
			p := junk(rng.IntN(1400))
			if i%2 == 0 { // a valid label and a memberlist message type
				p = slices.Concat(label, []byte{byte(i / 2 % 16)}, p)
			}
			if i%5 == 0 { // a truncated and corrupted record
				p = slices.Concat(label, []byte{8}, wire[:rng.IntN(len(wire))], junk(rng.IntN(3)+1))
			}
			udp.Write(p) //nolint:errcheck // it may be rejected
		}
		udp.Write(make([]byte, 60000)) //nolint:errcheck
		udp.Close()                    //nolint:errcheck // cleanup
		for i := range 50 {
			tcp, err := net.Dial("tcp", a.transport.advertise.String())
			if err != nil {
				t.Fatal(err)
			}
			tcp.Write(slices.Concat(label[:6*(i%2)], []byte{byte(i % 16)}, junk(rng.IntN(5000)))) //nolint:errcheck
			tcp.Close()                                                                           //nolint:errcheck
		}
		b.Tell("t", []byte("y"), time.Minute)
		waitForMessages(t, a, "t", "b=y")
		waitForMembership(t, a, b)
		proxytest.WaitFor(t, "what is too long is counted", func() bool {
			return a.rejections[rejectOversize].Load() > 0
		})
		if o.KeyFile == "" && a.rejections[rejectMalformed].Load() == 0 {
			t.Error("no message of ours was found malformed")
		}
		a.leaveAndWait()
		b.leaveAndWait()
	}
}

// A member that sends invalid and forged records does not disturb the others.
func TestRogueRecords(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a")
	b := startNode(t, "b", a)
	waitForMembership(t, a, b)
	a.Tell("t", []byte("truth"), time.Minute)
	b.Tell("t", []byte("x"), time.Minute)
	waitForMessages(t, a, "t", "b=x")
	waitForMessages(t, b, "t", "a=truth")
	r := newRogue(t, rogueIdentity("mad"), func(*memberlist.Config) {})
	r.joinUntil(t, a, "the rogue is seen", func() bool { return len(a.alive()) == 3 })

	stale := gossipRecord{
		kind: kindMessage, id: b.self.ID, epoch: b.self.Epoch - 1, seq: math.MaxUint64, ttl: maxTTL, topic: "t",
		body: []byte("stale epoch"),
	}
	forged := gossipRecord{
		kind: kindMessage, id: a.self.ID, epoch: a.self.Epoch + 1e9, seq: 1, ttl: maxTTL, topic: "t",
		body: []byte("in a's name"),
	}
	dead := gossipRecord{kind: kindMessage, id: newID("nobody"), epoch: 1, seq: 1, topic: "t", body: []byte("over")}
	last := gossipRecord{
		kind: kindMessage, id: newID("mad"), epoch: 1, seq: 2, ttl: maxTTL, topic: "last", body: []byte("done"),
	}
	good := sampleRecord()
	good.topic = "t"
	wire := good.append(nil)
	rng := rand.New(rand.NewPCG(5, 6))
	var all [][]byte
	for n := range wire { // truncated records
		all = append(all, wire[:n])
	}
	for v := range 256 { // unknown versions
		if v != recordVersion {
			all = append(all, append([]byte{byte(v)}, wire[1:]...))
		}
	}
	for range 100 { // random bytes
		b := make([]byte, rng.IntN(1300))
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		all = append(all, b)
	}
	all = append(all, stale.append(nil), forged.append(nil), dead.append(nil))
	exchange := []byte{recordVersion}
	for _, b := range all {
		exchange = append(binary.BigEndian.AppendUint16(exchange, uint16(len(b))), b...)
	}
	r.mu.Lock()
	r.broadcasts, r.state = all, append(exchange, 0xff, 0xff, 1)
	r.mu.Unlock()
	proxytest.WaitFor(t, "all broadcasts sent", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.broadcasts) == 0
	})
	for _, reason := range []rejectReason{rejectMalformed, rejectVersion, rejectOversize, rejectExpired} {
		proxytest.WaitFor(t, string(reason)+" is counted", func() bool {
			return a.rejections[reason].Load()+b.rejections[reason].Load() > 0
		})
	}
	proxytest.WaitFor(t, "own is counted", func() bool { return a.rejections[rejectOwnName].Load() > 0 })
	r.mu.Lock()
	r.broadcasts = [][]byte{last.append(nil)}
	r.state = nil
	r.mu.Unlock()
	waitForMessages(t, b, "last", "mad=done")
	if got := a.messages("t"); got != "b=x" {
		t.Errorf("a has received %q", got)
	}
	waitForMessages(t, b, "t", "a=truth") // the forged record is soon replaced
	// memberlist accepts messages of up to 20 MiB over TCP.
	for _, p := range []*testNode{a, b} {
		to := p.transport.advertise // memberlist's own Node values are not safe to read
		n := &memberlist.Node{Name: p.self.instance, Addr: to.Addr().AsSlice(), Port: to.Port()}
		if err := r.list.SendReliable(n, make([]byte, 10<<20)); err != nil {
			t.Log(err)
		}
	}
	a.Tell("t", []byte("still here"), time.Minute)
	waitForMessages(t, b, "t", "a=still here")
}

// A node with an invalid identity or incompatible versions is rejected. The latter would make every push/pull exchange
// fail.
func TestRogueNodes(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a")
	f := func(what string, with func(*memberlist.Config)) {
		t.Helper()
		before := a.rejections[rejectInvalidNode].Load()
		newRogue(t, rogueIdentity("x"), with).joinUntil(t, a, what+" is refused", func() bool {
			return a.rejections[rejectInvalidNode].Load() > before
		})
	}
	f("no identity", func(c *memberlist.Config) { c.Delegate = nil })
	f("a stranger's identity", func(c *memberlist.Config) { c.Delegate = &rogue{meta: []byte("hello")} })
	f("another name", func(c *memberlist.Config) { c.Name = "somebody" })
	b := startNode(t, "b", a)
	waitForMembership(t, a, b)

	i := rogueIdentity("x")
	meta, _ := i.encode()
	g := func(change func(*memberlist.Node)) {
		t.Helper()
		n := &memberlist.Node{
			Name: i.instanceName(), Addr: net.IPv4(127, 0, 0, 1), Port: 1, Meta: meta, PMin: 1, PMax: 5, PCur: 2,
			DMin: 1, DMax: 1, DCur: 1,
		}
		if err := (eventDelegate{a.Cluster}).NotifyAlive(n); err != nil {
			t.Fatalf("%+v is refused: %v", n, err)
		}
		change(n)
		if err := (eventDelegate{a.Cluster}).NotifyAlive(n); err == nil {
			t.Errorf("%+v is accepted", n)
		}
	}
	g(func(n *memberlist.Node) { n.Name = "" })
	g(func(n *memberlist.Node) { n.Meta = nil })
	g(func(n *memberlist.Node) { n.Meta = meta[:len(meta)-1] })
	g(func(n *memberlist.Node) { n.Port = 0 })
	g(func(n *memberlist.Node) { n.Addr = nil })
	g(func(n *memberlist.Node) { n.Addr = net.IP{1, 2, 3} })
	g(func(n *memberlist.Node) { n.Addr = net.IPv4zero })
	g(func(n *memberlist.Node) { n.DMin, n.DMax, n.DCur = 200, 200, 200 })
	g(func(n *memberlist.Node) { n.PMin = 5 })
	if !reflect.DeepEqual(a.alive(), []string{"a", "b"}) {
		t.Errorf("alive: %v", a.alive())
	}
}
