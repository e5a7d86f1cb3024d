package cluster

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A directoryNode is an edge that shares streams.
type directoryNode struct {
	*Upstream
	node *testNode
}

func startDirectoryNode(t *testing.T, name string, join ...*testNode) directoryNode {
	t.Helper()
	n := nodeConfig{name: name, join: join, options: Options{KeyFile: keyFile(t, 'a')}}.build(t)
	u := upstreamOf(n, new(proxytest.Upstream))
	return directoryNode{u, n.run()}
}

// waitForHolders waits until n sees the given holders of key, each written as "name=rank".
func (n directoryNode) waitForHolders(key string, want ...string) {
	n.node.t.Helper()
	proxytest.WaitFor(n.node.t, fmt.Sprintf("%s finds %s at %v", n.Self(), key, want), func() bool {
		var got []string
		for _, h := range n.Holders(key) {
			got = append(got, fmt.Sprintf("%s=%d", h.Edge[len("edge "):], h.Rank))
		}
		return slices.Equal(got, want)
	})
}

func TestAnnouncementsAreOrderedByRank(t *testing.T) {
	t.Parallel()
	a := startDirectoryNode(t, "a")
	b, c := startDirectoryNode(t, "b", a.node), startDirectoryNode(t, "c", a.node)
	a.Announce("/cam", 7)
	b.Announce("/cam", 7)
	c.waitForHolders("/cam", "a=7", "b=7")
	withdraw := b.Announce("/cam", 3)
	c.waitForHolders("/cam", "b=3", "a=7")
	a.waitForHolders("/cam", "b=3")
	withdraw()
	withdraw()
	c.waitForHolders("/cam", "a=7", "b=7")
	before := c.LastDeparture()
	a.node.leaveAndWait()
	c.waitForHolders("/cam", "b=7")
	if !c.LastDeparture().After(before) {
		t.Error("the departure has no time")
	}
}

// No node is declared dead, so there is no rejoin, and no full state exchange is due.
func TestAnnouncementArrivesAfterAShortPartition(t *testing.T) {
	t.Parallel()
	var isParted atomic.Bool
	tuning := probingTuning()
	tuning.suspicionMult, tuning.gossipToDeadTTL = 1000, time.Hour
	tuning.pushPullInterval, tuning.rejoinInterval, tuning.tickInterval = time.Hour, time.Hour, time.Hour
	tuning.isBlocked = func(string) bool { return isParted.Load() }
	start := func(name string, join ...*testNode) directoryNode {
		n := nodeConfig{name: name, join: join, options: Options{KeyFile: keyFile(t, 'a')}, tuning: tuning}.build(t)
		return directoryNode{upstreamOf(n, new(proxytest.Upstream)), n.run()}
	}
	a := start("a")
	b := start("b", a.node)
	waitForMembership(t, a.node, b.node)
	isParted.Store(true)
	a.Announce("/cam", 7)
	proxytest.WaitFor(t, "a has sent its record for the last time", func() bool {
		return len(memberlistDelegate{a.c}.AckPayload()) > 0 && a.c.broadcaster.queued() == 0
	})
	isParted.Store(false)
	b.waitForHolders("/cam", "a=7")
}

// The stand-in of a crashed edge would otherwise hand its streams to the new process, which has none of them.
func TestRestartedEdgeDoesNotInheritAnnouncements(t *testing.T) {
	t.Parallel()
	a, tuning := startDirectoryNode(t, "a"), fastTuning()
	tuning.gossipInterval = time.Hour // b reads no records by itself
	keys := Options{KeyFile: keyFile(t, 'a')}
	n := nodeConfig{name: "b", join: []*testNode{a.node}, options: keys, tuning: tuning}.build(t)
	b := directoryNode{upstreamOf(n, new(proxytest.Upstream)), n.run()}
	a.Announce("/cam", 7)
	proxytest.WaitFor(t, "b has the announcement", func() bool {
		b.directory.readRecords(time.Now())
		return len(b.Holders("/cam")) == 1
	})
	first := b.peerNamed(a.Self())
	b.updateExclusion(first, http.StatusOK)
	if len(b.AllHolders("/cam")) != 1 {
		t.Error("an edge that has only stalled loses its announcements")
	}
	a.node.kill()
	startDirectoryNode(t, "a", b.node)
	proxytest.WaitFor(t, "a has restarted", func() bool { return b.Epoch(a.Self()) != first.Epoch })
	b.updateExclusion(first, http.StatusOK)
	if all := b.AllHolders("/cam"); len(all) > 0 {
		t.Errorf("holders: %v", all)
	}
}

func TestLastRankOutlivesItsEdge(t *testing.T) {
	t.Parallel()
	a := startDirectoryNode(t, "a")
	b := startDirectoryNode(t, "b", a.node)
	b.Announce("/cam", 3)()
	a.Announce("/cam", 7)
	b.waitForHolders("/cam", "a=7")
	a.node.leaveAndWait()
	b.waitForHolders("/cam")
	if rank, ok := b.LastRank("/cam"); rank != 7 || !ok {
		t.Errorf("LastRank = %d, %v, want 7", rank, ok)
	}
	for i := range maxPastRanks {
		b.Announce(fmt.Sprint(i), 1)()
	}
	if _, ok := b.LastRank("/cam"); ok {
		t.Error("past ranks are not bounded")
	}
}

// An edge that restarts would otherwise open a second session for each stream that it records or pushes.
func TestFirstPullsWaitForTheSeeds(t *testing.T) {
	t.Parallel()
	a := startDirectoryNode(t, "a")
	waitForMembership(t, a.node, startDirectoryNode(t, "c", a.node).node)
	began := time.Now()
	b := startDirectoryNode(t, "b", a.node)
	b.AwaitAnnouncements(t.Context())
	if b.Epoch(a.Self()) == 0 && time.Since(began) < firstJoinTimeout {
		t.Error("a pull would start before the seed is known")
	}
}

// A table of 5,000 streams is 80 times the size of a gossip record.
func TestLargeTableReachesNewAndRunningEdges(t *testing.T) {
	t.Parallel()
	a := startDirectoryNode(t, "a")
	var withdraw []func()
	for i := range 5000 {
		withdraw = append(withdraw, a.Announce(fmt.Sprint("/cam", i), uint64(i)))
	}
	b := startDirectoryNode(t, "b", a.node)
	count := func() (n int) {
		for i := range withdraw {
			n += len(b.Holders(fmt.Sprint("/cam", i)))
		}
		return n
	}
	proxytest.WaitFor(t, "the new edge has the whole table", func() bool { return count() == 5000 })
	for _, w := range withdraw[:4000] {
		w()
	}
	proxytest.WaitFor(t, "the withdrawals arrive", func() bool { return count() == 1000 })
	b.waitForHolders("/cam4000", "a=4000")
}

func TestAnnouncementsAreBounded(t *testing.T) {
	t.Parallel()
	f := newPeerFixture(t, nil)
	for i := range maxAnnouncements {
		f.Announce(fmt.Sprint(i), 1)
	}
	f.Announce("one more", 1)()
	table, ok := decodeTableUpdate(f.directory.snapshot().append(nil))
	if !ok || len(table.entries) != maxAnnouncements || f.c.rejections[rejectFull].Load() != 1 {
		t.Errorf("%d announcements, of which %d were rejected", len(f.directory.own), f.c.rejections[rejectFull].Load())
	}
	if size := len(f.directory.nextRecord(time.Now()).append(nil)); size > maxBody {
		t.Errorf("the record has %d bytes", size)
	}
}

func TestDialNamedEdge(t *testing.T) {
	t.Parallel()
	f := newPeerFixture(t, nil)
	if _, err := f.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam", Edge: "edge gone"}); err == nil {
		t.Error("an unknown edge was dialed")
	}
	proxytest.WaitFor(t, "a link to the named edge", func() bool {
		link, err := f.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam", Edge: "edge far", Direct: true})
		return err == nil && link.Close() == nil && link.Origin == "edge far"
	})
}

func FuzzDecodeTableUpdate(f *testing.F) {
	f.Add((&tableUpdate{epoch: 1, version: 2, entries: []tableEntry{{3, 4}, {5, withdrawn}}}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		u, ok := decodeTableUpdate(b)
		if !ok {
			return
		}
		if again := u.append(nil); !bytes.Equal(again, b) {
			t.Errorf("%x is encoded again as %x", b, again)
		}
		newDirectory(nil).applyChanges(&replica{version: 1, ranks: map[uint64]uint64{}}, u, time.Time{})
	})
}
