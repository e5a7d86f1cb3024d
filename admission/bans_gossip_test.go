package admission

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy"
)

// A banEdge is a Gate in a simulated cluster that gossips bans.
type banEdge struct {
	*Gate
	fakePeer
	stop context.CancelFunc
}

// withBanCluster runs f under synctest. f can add edges to one simulated cluster.
func withBanCluster(t *testing.T, flags []string, f func(edge func(name string, trusted ...string) banEdge)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		all := newFakeGossip(0)
		f(func(name string, trusted ...string) banEdge {
			g := newTestGate(t, append(flags, "-admission.cluster=sum")...)
			g.peers = fakePeer{all, name}
			for _, p := range trusted {
				g.bans.exempt.trusted.Insert(netip.MustParsePrefix(p))
			}
			ctx, stop := context.WithCancel(ctx)
			go g.Run(ctx) //nolint:errcheck // returns nil when ctx is done
			synctest.Wait()
			return banEdge{g, fakePeer{all, name}, stop}
		})
		stop()
		synctest.Wait()
	})
}

func (b banEdge) offend(address string, times int) {
	for range times {
		b.Offend(netip.MustParseAddr(address), proxy.BadRequest)
	}
}

func (b banEdge) expectAccept(t *testing.T, what, address string, want proxy.Reason) {
	t.Helper()
	leave, err := b.Accept(netip.MustParseAddr(address))
	if err == nil {
		leave()
	}
	wantReason(t, what+": "+address, err, want)
}

// advance moves the synctest clock forward by d, and waits until all goroutines are idle.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// An address that another edge has banned is banned here after half as many offenses. Trusted addresses never are.
func TestRemoteBanHalvesThreshold(t *testing.T) {
	f := func(limit, want int) {
		t.Helper()
		withBanCluster(t, []string{fmt.Sprintf("-admission.ban=%d", limit)},
			func(edge func(string, ...string) banEdge) {
				a, b := edge("a"), edge("b", "192.0.2.99/32")
				for _, bad := range []string{"192.0.2.1", "2001:db8::1", "192.0.2.99"} {
					a.offend(bad, limit)
					a.expectAccept(t, "banned there", bad, proxy.Banned)
				}
				advance(bansMinInterval + 2*time.Second)
				for _, bad := range []string{"192.0.2.1", "2001:db8::7"} { // in the banned /64
					b.offend(bad, want-1)
					b.expectAccept(t, "not yet enough", bad, "")
					b.offend(bad, 1)
					b.expectAccept(t, "enough", bad, proxy.Banned)
				}
				b.offend("192.0.2.2", limit-1)
				b.expectAccept(t, "without a remote ban", "192.0.2.2", "")
				b.offend("192.0.2.99", 100)
				b.expectAccept(t, "trusted", "192.0.2.99", "")
			})
	}
	f(10, 5)
	f(5, 3)
	f(2, 1)
	f(1, 1)
}

// A remote ban is dropped when it expires, when it is lifted, or when its edge stops.
func TestRemoteBanExpires(t *testing.T) {
	f := func(what string, after time.Duration, do func(a banEdge)) {
		t.Helper()
		withBanCluster(t, []string{"-admission.ban=4"}, func(edge func(string, ...string) banEdge) {
			a, b := edge("a"), edge("b")
			const bad = "192.0.2.1"
			a.offend(bad, 4)
			advance(2 * time.Second)
			if n := b.bans.remoteLen(time.Now()); n != 1 {
				t.Fatalf("%s: %d remote bans, want 1", what, n)
			}
			do(a)
			advance(after)
			if n := b.bans.remoteLen(time.Now()); n != 0 {
				t.Errorf("%s: %d remote bans after %v", what, n, after)
			}
			b.offend(bad, 3)
			b.expectAccept(t, what, bad, "")
		})
	}
	f("it is over", firstBanDuration, func(banEdge) {})
	f("it was lifted", bansMinInterval+2*time.Second, func(a banEdge) {
		if !a.bans.lift(addr4(0xc0000201), time.Now()) {
			t.Error("not lifted")
		}
	})
	long := func(a banEdge) { // a one-hour ban, which outlasts the edge
		a.bans.ban(0xc0000201, maxBanDuration)
		advance(bansMinInterval + 2*time.Second)
		a.stop()
	}
	f("its edge has died", bansTTL+2*time.Second, long)
}

// A ban is republished for as long as it lasts, so that edges that join later receive it.
func TestBanIsRepublished(t *testing.T) {
	withBanCluster(t, []string{"-admission.ban=2"}, func(edge func(string, ...string) banEdge) {
		a := edge("a")
		a.offend("192.0.2.1", 2)
		for range 5 { // 1+2+4+8+16 minutes of bans
			for a.bans.check(addr4(0xc0000201), time.Now()) != nil {
				advance(10 * time.Second)
			}
			a.offend("192.0.2.1", 2)
		}
		advance(10 * time.Minute)
		b := edge("b")
		advance(2 * time.Second)
		if n := b.bans.remoteBanCount(addr4(0xc0000201), time.Now()); n != 1 {
			t.Errorf("%d edges have banned it, want 1", n)
		}
		advance(40 * time.Minute)
		if bans, any := b.receivedFrom("a"); any {
			t.Errorf("still published: %v", bans)
		}
	})
}

// receivedFrom returns the bans in the current message of node, and whether there is such a message.
func (b banEdge) receivedFrom(node string) (bans []banMessageEntry, any bool) {
	for name, m := range b.Told(bansTopic) {
		if name == node {
			_, bans, any = decodeBans(m)
		}
	}
	return bans, any
}

// A ban that was triggered by a remote ban is not gossiped, or two edges would keep each other's bans alive.
func TestRemoteTriggeredBansAreNotPublished(t *testing.T) {
	withBanCluster(t, []string{"-admission.ban=4"}, func(edge func(string, ...string) banEdge) {
		a, b := edge("a"), edge("b")
		a.offend("192.0.2.1", 4)
		advance(7 * time.Second)
		b.offend("192.0.2.1", 2)
		b.expectAccept(t, "half is enough", "192.0.2.1", proxy.Banned)
		b.offend("192.0.2.2", 4)
		advance(7 * time.Second)
		if bans, _ := a.receivedFrom("b"); len(bans) != 1 || bans[0].client != addr4(0xc0000202) {
			t.Errorf("b publishes %v", bans)
		}
	})
}

// Changed bans are published at most once per bansMinInterval, and unchanged ones once per bansRefreshInterval.
func TestBanGossipIsRateLimited(t *testing.T) {
	withBanCluster(t, []string{"-admission.ban=1"}, func(edge func(string, ...string) banEdge) {
		a := edge("a")
		began := time.Now()
		f := func(what string, low, high int) {
			t.Helper()
			if n := len(a.sentSince(bansTopic, began)); n < low || n > high {
				t.Errorf("%d messages %s, want %d to %d", n, what, low, high)
			}
			began = time.Now()
		}
		advance(5 * time.Minute)
		f("without bans", 0, 0)
		for n := range 60 {
			a.offend(addr4(uint32(n+1)).String(), 1)
			advance(time.Second)
		}
		f("in a minute of bans each second", 11, 13)
		a.bans.ban(99, maxBanDuration)
		advance(bansMinInterval + time.Second)
		f("soon", 1, 2)
		advance(10 * bansRefreshInterval)
		f("in five minutes without news", 9, 11)
	})
}

// ban bans the IPv4 address n for d.
func (b *banTable) ban(n uint32, d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.banned.Add(addr4(n), ban{until: time.Now().Add(d)})
	b.changed = true
}

// Gossip alone never bans an address, its memory use is bounded, and malformed messages are ignored.
func TestRogueBanGossipIsBounded(t *testing.T) {
	withBanCluster(t, []string{"-admission.ban=4"}, func(edge func(string, ...string) banEdge) {
		b := edge("b")
		var all []banMessageEntry
		for n := range uint32(maxGossipBans) {
			all = append(all, banMessageEntry{addr4(n), 3600})
		}
		for n := range 500 { // more entries than maxRemoteBans
			for i := range all {
				all[i].client = addr4(uint32(n*len(all) + i))
			}
			fakePeer{b.fakeGossip, fmt.Sprint("rogue", n)}.Tell(bansTopic, encodeBans(uint64(n), all), bansTTL)
		}
		advance(2 * time.Second)
		if n := len(*b.bans.remote.Load()); n != maxRemoteBans {
			t.Errorf("%d remote bans, want %d", n, maxRemoteBans)
		}
		for n := range uint32(100) {
			b.expectAccept(t, "only banned remotely", addr4(n).String(), "")
		}
		for n := range 500 {
			fakePeer{b.fakeGossip, fmt.Sprint("rogue", n)}.Tell(bansTopic, append(encodeBans(uint64(n), all[:2]), 0),
				bansTTL)
		}
		advance(2 * time.Second)
		if n := b.bans.remoteLen(time.Now()); n != 0 {
			t.Errorf("%d remote bans from malformed messages", n)
		}
	})
}

// The admin API shows the bans of other edges.
func TestAdminListsRemoteBans(t *testing.T) {
	withBanCluster(t, []string{"-admission.ban=2"}, func(edge func(string, ...string) banEdge) {
		a, b, c := edge("a"), edge("b"), edge("c")
		for _, g := range []banEdge{a, b, c} {
			g.offend("192.0.2.1", 2)
		}
		a.offend("192.0.2.2", 2)
		advance(bansMinInterval + 2*time.Second)
		adminChecker(t, c.Gate)("GET", "/bans", 200,
			`{"bans":[{"address":"192.0.2.1","left_s":53,"times":1,"elsewhere":2}],"more":false,"elsewhere":2}`)
		advance(5 * time.Minute)
		adminChecker(t, c.Gate)("GET", "/bans", 200, `{"bans":[],"more":false}`)
	})
}

// A standalone node has no remote bans.
func TestBansWithoutCluster(t *testing.T) {
	var none *banTable
	none.gossip(t.Context(), proxy.Alone, 1) // must return immediately
	if n := none.remoteLen(testTime); n != 0 {
		t.Errorf("nil table has %d remote bans", n)
	}
	b := newBanTable(2, nil, zap.NewNop())
	if n := b.remoteBanCount(addr4(1), testTime); n != 0 {
		t.Errorf("%d remote bans before any gossip", n)
	}
}

func TestBanMessageEncoding(t *testing.T) {
	bans := []banMessageEntry{
		{netip.MustParseAddr("2001:db8:1:2::"), 3600}, {netip.MustParseAddr("192.0.2.1"), 61},
		{netip.MustParseAddr("10.0.0.1"), 1},
	}
	b := encodeBans(0x0102030405060708, bans)
	const want = "01" + "0102030405060708" + "02" + "c0000201" + "003d" + "0a000001" + "0001" + "20010db800010002" +
		"0e10"
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("on the wire %s, want %s", got, want)
	}
	boot, back, ok := decodeBans(b)
	if !ok || boot != 0x0102030405060708 || !reflect.DeepEqual(back, append(bans[1:3:3], bans[0])) {
		t.Errorf("read as %x %v %v", boot, back, ok)
	}
}

// A ban message with any defect is rejected as a whole.
func TestMalformedBanMessages(t *testing.T) {
	f := func(what, message string) {
		t.Helper()
		b, err := hex.DecodeString(strings.ReplaceAll(message, " ", ""))
		if err != nil {
			t.Fatal(err)
		}
		if _, bans, ok := decodeBans(b); ok || bans != nil {
			t.Errorf("%s: read as %v", what, bans)
		}
	}
	const head = "01 0000000000000001 "
	f("nothing", "")
	f("another version", "02 0000000000000001 01 c0000201003d")
	f("no number", head)
	f("cut", head+"01 c000020100")
	f("fewer entries than declared", head+"02 c0000201003d")
	f("more entries than declared", head+"01 c0000201003d c0000202003d")
	f("over", head+"01 c00002010000")
	f("longer than any", head+"01 c00002010e11")
	f("one twice", head+"02 c0000201003d c0000201003e")
	f("a /64 cut", head+"00 20010db800010002 0e")
	long := head + "00"
	for n := range 100 {
		long += fmt.Sprintf("20010db80001%04x003d", n)
	}
	f("too long", long)
}

// A ban message holds as many of the longest bans as fit, for IPv4 and for IPv6.
func TestBanMessageKeepsLongestBans(t *testing.T) {
	f := func(address func(n uint32) netip.Addr, want int) {
		t.Helper()
		b := newBanTable(1, nil, zap.NewNop())
		for n := range uint32(400) {
			b.mu.Lock()
			b.banned.Add(addresses.Client(address(n)), ban{until: testTime.Add(time.Duration(n+1) * time.Second)})
			b.mu.Unlock()
		}
		m := encodeBans(1, b.snapshot(testTime))
		_, bans, ok := decodeBans(m)
		if !ok || len(m) > maxGossipSize || len(bans) != want {
			t.Fatalf("%d bytes with %d of %d, read %v", len(m), len(bans), want, ok)
		}
		for i, one := range bans {
			if one.client != addresses.Client(address(uint32(399-i))) || one.remaining != uint16(400-i) {
				t.Fatalf("number %d is %v", i, one)
			}
		}
	}
	f(addr4, 165)
	f(func(n uint32) netip.Addr {
		return netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 4: byte(n >> 8), 5: byte(n), 15: 1})
	}, 99)
}

// A ban message is either rejected, or decodes to bans that encode to the same bytes.
func FuzzDecodeBans(f *testing.F) {
	f.Add(encodeBans(7, []banMessageEntry{{addr4(1), 60}, {netip.MustParseAddr("2001:db8::"), 3600}}))
	f.Add(encodeBans(7, nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		boot, bans, ok := decodeBans(b)
		if !ok {
			if bans != nil {
				t.Errorf("refused, and read as %v", bans)
			}
			return
		}
		if again := encodeBans(boot, bans); !bytes.Equal(again, b) {
			t.Errorf("%x is read as %v, which is %x", b, bans, again)
		}
		for _, one := range bans {
			if one.client != addresses.Client(one.client) || one.remaining == 0 || one.remaining > 3600 {
				t.Errorf("read %v", one)
			}
		}
	})
}
