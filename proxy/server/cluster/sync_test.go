package cluster

import (
	"net"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// noGossipTuning disables gossip, so that nodes learn of each other only through their startup exchanges.
func noGossipTuning() gossipTimings {
	t := fastTuning()
	t.gossipInterval, t.pushPullInterval = time.Hour, time.Hour
	t.flushTimeout, t.leaveTimeout = time.Millisecond, time.Millisecond // the queues never drain
	return t
}

func TestStartupSyncFindsAllNodes(t *testing.T) {
	t.Parallel()
	startNodesWith(t, 5, noGossipTuning())
}

// A node that restarts without seeds rejoins the cluster when it receives packets meant for its previous instance.
func TestNodeThatRestartsIsFound(t *testing.T) {
	t.Parallel()
	f := func(end func(*testNode)) {
		t.Helper()
		keys := keyFile(t, 'a')
		noSync := fastTuning()
		noSync.pushPullInterval, noSync.rejoinInterval = time.Hour, time.Hour
		near := nodeConfig{name: "near", options: Options{KeyFile: keys}, tuning: noSync}.build(t).run()
		restarted := nodeConfig{name: "box", join: []*testNode{near}, options: Options{KeyFile: keys},
			tuning: fastTuning()}.build(t).run()
		waitForMembership(t, near, restarted)
		at := restarted.transport.advertise.String()
		end(restarted)
		again := nodeConfig{name: "box", options: Options{KeyFile: keys, Listen: at}, tuning: noSync}.build(t).run()
		near.Tell("news", []byte("x"), time.Minute)
		waitForMessages(t, again, "news", "near=x")
		waitForMembership(t, near, again)
	}
	f((*testNode).kill)
	f((*testNode).leaveAndWait)
}

// Only a sender with a cluster key can make a node dial back.
func TestUnknownSendersAreAuthenticated(t *testing.T) {
	t.Parallel()
	var packet []byte
	sender := nodeConfig{name: "a", options: Options{KeyFile: keyFile(t, 'a')}}.build(t).run()
	f := func(what string, key byte, change func([]byte) []byte, want bool) {
		t.Helper()
		p := nodeConfig{name: "b", options: Options{KeyFile: keyFile(t, key)}}.build(t)
		defer p.kill()
		if packet == nil {
			packet = capturePacket(t, sender, p)
		}
		if got := p.isAuthentic(change([]byte(string(packet)))); got != want {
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

// capturePacket returns a packet that from sends to a node that is not running.
func capturePacket(t *testing.T, from, to *testNode) []byte {
	t.Helper()
	buf := make([]byte, maxDatagram)
	proxytest.WaitFor(t, "it runs", func() bool { return from.list.Load() != nil })
	go from.list.Load().Ping("b", net.UDPAddrFromAddrPort(to.transport.advertise)) //nolint:errcheck
	n, err := to.transport.udp.Read(buf)
	if err != nil {
		t.Fatal(err)
	}
	return buf[:n]
}
