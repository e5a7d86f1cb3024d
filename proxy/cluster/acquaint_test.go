package cluster

import (
	"net"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// deaf is fast for nodes that hear of one another by what they exchange in their first seconds,
// and by nothing else.
func deaf() tuning {
	t := fast()
	t.gossip, t.pushPull = time.Hour, time.Hour
	t.flush, t.leave = time.Millisecond, time.Millisecond // nothing is sent
	return t
}

// Nodes that start together know one another soon, whatever gossip misses.
func TestNodesThatStartTogetherMeet(t *testing.T) {
	t.Parallel()
	tuned(t, 5, deaf())
}

// A node that was killed and started again, and knows nobody, is found by those who take it for
// alive: their packets reach it.
func TestNodeThatRestartsIsFound(t *testing.T) {
	t.Parallel()
	f := func(end func(*peer)) {
		t.Helper()
		keys := keyFile(t, 'a')
		patient := fast()
		patient.pushPull, patient.rejoin = time.Hour, time.Hour
		near := setup{name: "near", options: Options{KeyFile: keys}, tuning: patient}.make(t).run()
		box := setup{name: "box", join: []*peer{near}, options: Options{KeyFile: keys}, tuning: fast()}.make(t).run()
		meet(t, near, box)
		at := box.transport.advertise.String()
		end(box)
		again := setup{name: "box", options: Options{KeyFile: keys, Listen: at}, tuning: patient}.make(t).run()
		near.Tell("news", []byte("x"), time.Minute)
		hears(t, again, "news", "near=x")
		meet(t, near, again)
	}
	f((*peer).kill)
	f((*peer).end)
}

// Only a node with a key of the cluster can have others call back.
func TestStrangersAreNodes(t *testing.T) {
	t.Parallel()
	var packet []byte
	sender := setup{name: "a", options: Options{KeyFile: keyFile(t, 'a')}}.make(t).run()
	f := func(what string, key byte, change func([]byte) []byte, want bool) {
		t.Helper()
		p := setup{name: "b", options: Options{KeyFile: keyFile(t, key)}}.make(t)
		defer p.kill()
		if packet == nil {
			packet = sent(t, sender, p)
		}
		if got := p.ours(change([]byte(string(packet)))); got != want {
			t.Errorf("%s: %v", what, got)
		}
	}
	same := func(b []byte) []byte { return b }
	f("a node's packet", 'a', same, true)
	f("with another key", 'b', same, false)
	f("changed", 'a', func(b []byte) []byte { b[len(b)-1]++; return b }, false)
	f("cut", 'a', func(b []byte) []byte { return b[:10] }, false)
	f("without the label", 'a', func(b []byte) []byte { return b[2+len("test"):] }, false)
	f("none", 'a', func([]byte) []byte { return nil }, false)
	f("noise", 'a', func([]byte) []byte { return []byte(strings.Repeat("x", 100)) }, false)
}

// sent is a packet that one node sends to another, which does not run.
func sent(t *testing.T, from, to *peer) []byte {
	t.Helper()
	buf := make([]byte, maxDatagram)
	proxytest.WaitFor(t, "it runs", func() bool { return from.list.Load() != nil })
	go from.list.Load().Ping("b", net.UDPAddrFromAddrPort(to.transport.advertise)) //nolint:errcheck // nobody answers
	n, err := to.transport.udp.Read(buf)
	if err != nil {
		t.Fatal(err)
	}
	return buf[:n]
}
