package cluster

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestFiveNodesSeeEachOther(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 5)
	for _, p := range all {
		for _, other := range all {
			n := p.node(other.self.Name)
			if n.Self != (p == other) || n.Gossip != other.transport.advertise || n.Epoch != other.self.Epoch ||
				n.Role != Edge {
				t.Errorf("%s sees %+v of %s", p.self.Name, n, other.self.Name)
			}
			if addr, ok := n.Addr("rtsp"); !ok || addr != "127.0.0.1:8554" {
				t.Errorf("rtsp of %s is at %q, %v", n.Name, addr, ok)
			}
		}
		if err := p.Ready(); err != nil {
			t.Errorf("%s is not ready: %v", p.self.Name, err)
		}
	}
}

func TestTellReachesAll(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 5)
	long := strings.Repeat("x", maxBody)
	all[2].Tell("gauge", []byte("1"), time.Minute)
	all[4].Tell("gauge", []byte("9"), time.Minute)
	all[0].Tell("long", []byte(long), time.Minute)
	for _, p := range all {
		var want []string
		for name, body := range map[string]string{"edge3": "1", "edge5": "9"} {
			if p.self.Name != name { // a node does not receive its own messages
				want = append(want, name+"="+body)
			}
		}
		slices.Sort(want)
		waitForMessages(t, p, "gauge", strings.Join(want, " "))
		if p != all[0] {
			waitForMessages(t, p, "long", "edge1="+long)
		}
		if got := p.messages("other"); got != "" {
			t.Errorf("received on another topic: %q", got)
		}
	}
}

func TestNewestWins(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 3)
	for i := range 200 {
		all[0].Tell("n", []byte(strings.Repeat("i", i)), time.Minute)
	}
	for _, p := range all[1:] {
		waitForMessages(t, p, "n", "edge1="+strings.Repeat("i", 199))
	}
}

func TestMessageExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		publisher, receiver := idleNode(t), nodeWithKeys(t, "receiver", strings.Repeat("00", 16))
		publisher.Tell("short", []byte("x"), time.Second)
		for _, r := range publisher.nextBroadcasts(t) {
			receiver.receive(r.append(nil), false)
		}
		time.Sleep(time.Second - time.Millisecond)
		if got := receiver.messages("short"); got != publisher.self.ID.String()+"=x" {
			t.Errorf("before the TTL: %q", got)
		}
		time.Sleep(time.Millisecond)
		if got := receiver.messages("short"); got != "" {
			t.Errorf("after the TTL: %q", got)
		}
	})
}

// An invalid message is rejected, and does not affect later ones.
func TestTellRejectsInvalidMessages(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 2)
	f := func(topic string, bytes int, ttl time.Duration) {
		t.Helper()
		before := all[0].rejections[rejectOversize].Load()
		all[0].Tell(topic, make([]byte, bytes), ttl)
		if all[0].rejections[rejectOversize].Load() == before {
			t.Errorf("Tell(%q, %d bytes, %v) was not refused", topic, bytes, ttl)
		}
	}
	f("long", maxBody+1, time.Minute)
	f("", 1, time.Minute)
	f("has blank", 1, time.Minute)
	f(strings.Repeat("t", maxTopic+1), 1, time.Minute)
	f("over", 1, 0)
	all[0].Tell("good", []byte("x"), time.Minute)
	waitForMessages(t, all[1], "good", "edge1=x")
	proxytest.WaitFor(t, "the queue is empty", func() bool { return all[0].broadcaster.queued() == 0 })
}

// A node that joins later receives earlier messages, even if their publisher has left.
func TestLateJoinerReceivesMessages(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 2)
	all[0].Tell("purge", []byte("/a"), time.Minute)
	waitForMessages(t, all[1], "purge", "edge1=/a")
	all[0].leaveAndWait()
	proxytest.WaitFor(t, "the first has left", func() bool { return slices.Equal(all[1].alive(), []string{"edge2"}) })
	timer := startNode(t, "late", all[1])
	want := newID("edge1").String() + "=/a"
	proxytest.WaitFor(t, "received", func() bool {
		got := timer.messages("purge")
		return got == want || got == "edge1=/a"
	})
}

func TestSeedComesUpLater(t *testing.T) {
	t.Parallel()
	seed := nodeConfig{name: "seed"}.build(t) // bound, but not running
	early := startNode(t, "early", seed)
	if err := early.Ready(); err == nil {
		t.Error("ready before the seed has responded")
	}
	seed.run()
	waitForMembership(t, seed, early)
	if err := early.Ready(); err != nil {
		t.Errorf("not ready after joining: %v", err)
	}
}

func TestReadyWithoutSeeds(t *testing.T) {
	t.Parallel()
	fast := fastTuning()
	fast.joinTimeout = 10 * time.Millisecond
	p := nodeConfig{name: "alone", options: Options{Join: AddrList{proxytest.ClosedAddr(t)}},
		tuning: fast}.build(t).run()
	proxytest.WaitFor(t, "ready nevertheless", func() bool {
		_, degraded := p.Ready().(proxy.DegradedError)
		return degraded
	})
}

// A draining node is seen as such, and still receives messages.
func TestDrain(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 3)
	all[1].Drain()
	for _, p := range all {
		proxytest.WaitFor(t, "draining seen", func() bool {
			return slices.Equal(p.namesInState(Draining), []string{"edge2"})
		})
		if !slices.Equal(p.alive(), []string{"edge1", "edge3"}) {
			t.Errorf("%s sees %v alive", p.self.Name, p.alive())
		}
	}
	timer := startNode(t, "late", all[0])
	proxytest.WaitFor(t, "draining seen by a late joiner", func() bool {
		return slices.Equal(timer.namesInState(Draining), []string{"edge2"})
	})
	all[0].Tell("x", []byte("1"), time.Minute)
	waitForMessages(t, all[1], "x", "edge1=1")
}

// A graceful leave is seen at once, delivers the queued messages first, and causes no rejoin attempts.
func TestLeave(t *testing.T) {
	t.Parallel()
	slow := fastTuning()
	slow.flushTimeout, slow.leaveTimeout = proxytest.Timeout, 5*time.Second
	all := startNodesWith(t, 3, slow)
	var topics []string
	for i := range 20 { // more than would be sent during the leave alone
		topics = append(topics, fmt.Sprint("last.words.", i))
		all[2].Tell(topics[i], make([]byte, 900), time.Minute)
	}
	all[2].leaveAndWait()
	for _, p := range all[:2] {
		proxytest.WaitFor(t, "left", func() bool { return slices.Equal(p.namesInState(Left), []string{"edge3"}) })
		for _, topic := range topics {
			proxytest.WaitFor(t, topic+" received", func() bool { return p.messages(topic) != "" })
		}
		proxytest.WaitFor(t, "no rejoin attempts", func() bool {
			for range 2 * lazyRejoinEvery {
				if len(p.missingAddrs(nil)) > 0 {
					return false
				}
			}
			return true
		})
	}
}

func TestOnChange(t *testing.T) {
	t.Parallel()
	var changes atomic.Int64
	p := nodeConfig{name: "a"}.build(t)
	p.OnChange(func() { changes.Add(1) })
	p.run()
	other := startNode(t, "b", p)
	waitForMembership(t, p, other)
	proxytest.WaitFor(t, "notified of the join", func() bool { return changes.Load() > 0 })
	before := changes.Load()
	other.Drain()
	proxytest.WaitFor(t, "notified of the drain", func() bool {
		return changes.Load() > before && len(p.namesInState(Draining)) == 1
	})
}

// All methods may be called before and after Run.
func TestBeforeAndAfterRun(t *testing.T) {
	t.Parallel()
	p := nodeConfig{name: "a"}.build(t)
	targets := func() {
		p.Tell("t", []byte("x"), time.Minute)
		p.Status()
		if name, self := p.Owner("cache:/x"); name != "a" || !self {
			t.Errorf("Owner = %q, %v", name, self)
		}
		if n := p.Nodes(); len(n) != 1 || !n[0].Self {
			t.Errorf("Nodes = %+v", n)
		}
		p.Drain()
	}
	targets()
	p.run().leaveAndWait()
	targets()
}

// A seed may be a host name, and one that does not resolve does not block the others.
func TestSeedsByName(t *testing.T) {
	t.Parallel()
	first := startNode(t, "edge1")
	byName := nodeConfig{name: "edge2", options: Options{Join: []string{
		"nobody.invalid:7946", fmt.Sprintf("localhost:%d", first.transport.advertise.Port())}}}.build(t).run()
	waitForMembership(t, first, byName)
}

func TestIPv6(t *testing.T) {
	t.Parallel()
	if c, err := net.Listen("tcp", "[::1]:0"); err != nil {
		t.Skip("no IPv6 here:", err)
	} else {
		c.Close()
	}
	six := nodeConfig{name: "edge1", options: Options{Listen: "[::1]:0"}}
	first := six.build(t).run()
	six.name, six.join = "edge2", []*testNode{first}
	second := six.build(t).run()
	waitForMembership(t, first, second)
	if a := second.node("edge1").Gossip; a != first.transport.advertise || !a.Addr().Is6() {
		t.Errorf("edge1 is at %v, want %v", a, first.transport.advertise)
	}
	first.Tell("gauge", []byte("1"), time.Minute)
	waitForMessages(t, second, "gauge", "edge1=1")
}
