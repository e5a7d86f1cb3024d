package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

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
