package cluster

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy/monitor/alert"
	"weir/proxy/proxytest"
)

func TestOnlyCrashedEdgesHaveAlerts(t *testing.T) {
	now := time.Now()
	edge := func(name string, state State, age time.Duration) Node {
		return Node{Identity: Identity{Name: name, Role: Edge}, State: state, Since: now.Add(-age), Bye: name == "bye"}
	}
	all := crashAlerts([]Node{
		edge("lost", Left, time.Minute), edge("bye", Left, time.Minute), edge("recent", Left, time.Second),
		edge("old", Left, 2*time.Hour), edge("back", Left, time.Minute), edge("back", Alive, time.Minute),
	}, now)
	if len(all) != 1 || all[0].Edge != "lost" || !strings.HasPrefix(all[0].Message, "edge lost ") {
		t.Errorf("got %+v", all)
	}
}

// A node is gone at 10 s. Its next process may join before or after that is noticed.
func TestCrashIsAWarning(t *testing.T) {
	const gone, never = 10 * time.Second, 2 * time.Minute
	f := func(name string, hasNotice bool, rejoin time.Duration, want int) {
		t.Helper()
		core, logs := observer.New(zap.WarnLevel)
		c, began := nodeConfig{name: "self"}.build(t), time.Now()
		defer c.kill()
		c.log = zap.New(core)
		join := func(instance string, at time.Duration) {
			c.addMember(&memberlist.Node{Name: instance}, Identity{ID: ID{1}, Name: "a"}, began.Add(at))
		}
		join("old", 0)
		for at := time.Duration(0); at < time.Minute; at += 100 * time.Millisecond {
			switch at {
			case rejoin:
				join("new", at)
			case gone:
				c.markLeft("old", began.Add(at))
			case gone + 2*time.Second:
				if old := c.members.all["old"]; old != nil {
					old.graceful = hasNotice
				}
			}
			c.pruneMembers(began.Add(at))
		}
		if logs.Len() != want {
			t.Errorf("%s: %d warnings, want %d", name, logs.Len(), want)
		}
	}
	f("a crash", false, never, 1)
	f("a quick restart", false, gone-4*time.Second, 1)
	f("a slow restart", false, gone+2500*time.Millisecond, 1)
	f("a late restart", false, gone+20*time.Second, 1)
	f("a late notice", true, never, 0)
	f("an upgrade", false, gone+100*time.Millisecond, 0)
	f("an upgrade in the other order", false, gone-100*time.Millisecond, 0)
}

func TestLastPeerThatLeavesDegradesNothing(t *testing.T) {
	seed := startNode(t, "seed")
	n := startNode(t, "n", seed)
	waitForMembership(t, seed, n)
	seed.leaveAndWait()
	proxytest.WaitFor(t, "the seed has left", func() bool { return n.node("seed").Bye })
	if err := n.Ready(); err != nil {
		t.Errorf("just after the leave: %v", err)
	}
	n.mu.Lock()
	n.pruneMembers(time.Now().Add(2 * leftNodeTTL))
	n.mu.Unlock()
	proxytest.WantDegraded(t, "later", n.Ready(), "no other cluster node")
}

// Gossip may still carry the join of the old process when the new one starts.
func TestOwnPreviousProcessIsNoCrash(t *testing.T) {
	for _, isOwnAddress := range []bool{true, false} {
		core, logs := observer.New(zap.WarnLevel)
		p := idleNode(t)
		p.log = zap.New(core)
		old := p.injectJoin(t, "me", 7)
		if isOwnAddress {
			p.members.all[old.Name].gossip = p.transport.advertise
		}
		p.markLeft(old.Name, time.Now())
		p.pruneMembers(time.Now().Add(crashAlertDelay))
		if isQuiet := logs.Len() == 0; isQuiet != isOwnAddress {
			t.Errorf("at this node's address %v: %d warnings", isOwnAddress, logs.Len())
		}
	}
}

func TestOtherNodesWithOneNameAreOneAlert(t *testing.T) {
	f := func(name string, change func(p *testNode, older *member), want int) {
		t.Helper()
		p := idleNode(t)
		older := p.members.all[p.injectJoin(t, "vm", 7).Name]
		older.since = older.since.Add(-time.Hour)
		older.pingsAnswered = conflictPings
		p.members.all[p.injectJoin(t, "vm", 8).Name].pingsAnswered = conflictPings
		change(p, older)
		if all := p.Alerts(); len(all) != want || (want > 0 && all[0].Kind != alert.NameConflict) {
			t.Errorf("%s: %+v, want %d alerts", name, all, want)
		}
	}
	f("two machines", func(*testNode, *member) {}, 1)
	f("a restart at another address", func(_ *testNode, older *member) { older.pingsAnswered = 0 }, 0)
	f("the replacement of a draining node", func(p *testNode, _ *member) {
		p.injectState("vm", 8, stateAlive)
		p.injectState("vm", 7, stateDraining)
	}, 0)
}

func TestBlockedUDPIsOneAlertAndOneWarning(t *testing.T) {
	for interval, want := range map[time.Duration]int{time.Second: 1, 2 * udpFailureTTL: 0} {
		synctest.Test(t, func(t *testing.T) {
			core, logs := observer.New(zap.InfoLevel)
			var failures udpFailures
			l := newMemberlistLogger(zap.New(core), &failures)
			for range 100 {
				<-time.After(interval)
				l.Print("[WARN] memberlist: Was able to connect to my-node-1a2b over TCP but UDP probes failed, " +
					"network may be misconfigured")
			}
			all := failures.alerts(time.Now())
			if len(all) != want || logs.Len() != want {
				t.Fatalf("a failure every %v: %+v and %d log lines, want %d of each", interval, all, logs.Len(), want)
			}
			if want > 0 && !strings.HasPrefix(all[0].Message, "node my-node answers") {
				t.Errorf("the alert says %q", all[0].Message)
			}
			if all := failures.alerts(time.Now().Add(2 * udpFailureTTL)); len(all) > 0 {
				t.Errorf("after the last failure: %+v", all)
			}
		})
	}
}
