package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

// fastTuning has short intervals, but no failure detection, which a busy machine could trigger.
func fastTuning() gossipTimings {
	t := defaultTuning
	t.probeInterval, t.gossipInterval, t.pushPullInterval = time.Hour, 20*time.Millisecond, 500*time.Millisecond
	t.rejoinInterval, t.tickInterval, t.leaveDelay = 300*time.Millisecond, 50*time.Millisecond, 10*time.Millisecond
	return t
}

// probingTuning adds fast failure detection to fastTuning. It may briefly declare a live node dead.
func probingTuning() gossipTimings {
	t := fastTuning()
	t.probeInterval, t.probeTimeout = 250*time.Millisecond, 200*time.Millisecond
	t.suspicionMult, t.gossipToDeadTTL = 3, time.Second
	return t
}

// A testNode is a Cluster under test.
type testNode struct {
	*Cluster
	t    testing.TB
	stop context.CancelFunc
	done chan struct{}
}

// A nodeConfig holds the settings in which a testNode differs from the defaults.
type nodeConfig struct {
	name     string
	join     []*testNode
	options  Options
	identity Identity
	tuning   gossipTimings
	registry prometheus.Registerer
	quiet    bool
}

func options(name string, join ...*testNode) Options {
	o := Options{Listen: "127.0.0.1:0", Name: name, Label: "test"}
	for _, j := range join {
		o.Join = append(o.Join, j.transport.advertise.String())
	}
	return o
}

// build creates the node without running it.
func (s nodeConfig) build(t testing.TB) *testNode {
	t.Helper()
	o := options(s.name, s.join...)
	if s.options.Listen != "" {
		o.Listen = s.options.Listen
	}
	o.Join = append(o.Join, s.options.Join...)
	o.KeyFile, o.RequireTLS, o.Label = s.options.KeyFile, s.options.RequireTLS, cmp.Or(s.options.Label, o.Label)
	if s.identity.Role == "" {
		s.identity = Identity{
			Role: Edge, Modes: []string{"splitter", "cache"},
			Services: []Service{{Proto: "rtsp", Port: 8554}, {Proto: "http", Port: 8080}},
		}
	}
	if s.tuning.tickInterval == 0 {
		s.tuning = fastTuning()
	}
	if s.registry == nil {
		s.registry = prometheus.NewRegistry()
	}
	log := zap.NewNop()
	if !s.quiet {
		log = proxytest.Logger(t).Named(s.name)
	}
	c, err := newCluster(Config{Options: o, Identity: s.identity, Metrics: s.registry, Log: log}, s.tuning)
	if err != nil {
		t.Fatal(err)
	}
	return &testNode{Cluster: c, t: t, done: make(chan struct{})}
}

// run runs the node until the test ends.
func (p *testNode) run() *testNode {
	ctx, cancel := context.WithCancel(context.Background())
	p.stop = cancel
	go func() {
		defer close(p.done)
		if err := p.Run(ctx); err != nil {
			p.t.Error(err)
		}
	}()
	p.t.Cleanup(p.leaveAndWait)
	return p
}

// leaveAndWait stops the node gracefully.
func (p *testNode) leaveAndWait() {
	p.stop()
	<-p.done
}

// kill closes the node's sockets without a leave message, like SIGKILL.
func (p *testNode) kill() { p.transport.Shutdown() } //nolint:errcheck // always returns nil

func startNode(t testing.TB, name string, join ...*testNode) *testNode {
	t.Helper()
	return nodeConfig{name: name, join: join}.build(t).run()
}

// startNodes starts n nodes with the first as their seed, and waits until all see each other.
func startNodes(t testing.TB, n int) []*testNode {
	t.Helper()
	return startNodesWith(t, n, fastTuning())
}

func startNodesWith(t testing.TB, n int, times gossipTimings) (all []*testNode) {
	t.Helper()
	for i := range n {
		all = append(all,
			nodeConfig{name: fmt.Sprintf("edge%d", i+1), join: all[:min(i, 1)], tuning: times}.build(t).run())
	}
	waitForMembership(t, all...)
	return all
}

// alive returns the names of the nodes that p sees as alive, including itself.
func (p *testNode) alive() (names []string) { return p.namesInState(Alive) }

func (p *testNode) namesInState(s State) (names []string) {
	for _, n := range p.Nodes() {
		if n.State == s {
			names = append(names, n.Name)
		}
	}
	return names
}

// node returns p's view of the named node.
func (p *testNode) node(name string) Node {
	all := p.Nodes()
	if i := slices.IndexFunc(all, func(n Node) bool { return n.Name == name }); i >= 0 {
		return all[i]
	}
	return Node{}
}

// waitForMembership waits until each node sees exactly the given nodes as alive.
func waitForMembership(t testing.TB, all ...*testNode) {
	t.Helper()
	var want []string
	for _, p := range all {
		want = append(want, p.self.Name)
	}
	slices.Sort(want)
	for _, p := range all {
		proxytest.WaitFor(t, fmt.Sprintf("%s sees %v", p.self.Name, want), func() bool {
			return slices.Equal(p.alive(), want)
		})
	}
}

// messages returns what p has received on a topic, as "a=x b=y".
func (p *testNode) messages(topic string) string {
	got := map[string][]byte{}
	maps.Insert(got, p.Told(topic))
	var s []string
	for _, name := range slices.Sorted(maps.Keys(got)) {
		s = append(s, name+"="+string(got[name]))
	}
	return strings.Join(s, " ")
}

func waitForMessages(t testing.TB, p *testNode, topic, want string) {
	t.Helper()
	proxytest.WaitFor(t, fmt.Sprintf("%s receives %q", p.self.Name, want), func() bool {
		return p.messages(topic) == want
	})
}

// keyFile writes a key file, in which each key repeats one of the given bytes 32 times.
func keyFile(t testing.TB, keys ...byte) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "keys")
	writeKeys(t, name, keys...)
	return name
}

func writeKeys(t testing.TB, name string, keys ...byte) {
	t.Helper()
	var text strings.Builder
	for _, k := range keys {
		text.WriteString(hex.EncodeToString([]byte(strings.Repeat(string(rune(k)), 32))) + "\n")
	}
	if err := os.WriteFile(name, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestMain(m *testing.M) { proxytest.Main(m) }
