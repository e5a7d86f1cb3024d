package admission

import (
	"encoding/binary"
	"net/netip"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/admission/addresses"
	"weir/proxy"
)

var testTime = time.Date(2020, 2, 29, 12, 0, 0, 0, time.UTC)

func addr4(n uint32) netip.Addr {
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, n)))
}

func TestClientAddress(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := addresses.Client(netip.MustParseAddr(in)).String(); got != want {
			t.Errorf("client(%s) = %s, want %s", in, got, want)
		}
	}
	f("10.0.0.1", "10.0.0.1")
	f("::ffff:10.0.0.1", "10.0.0.1")
	f("::ffff:10.0.0.1%eth0", "10.0.0.1")
	f("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::")
	f("fe80::1%eth0", "fe80::")
	if got := addresses.Client(netip.Addr{}); got.IsValid() {
		t.Errorf("client of no address = %v", got)
	}
}

// Reaching the limit within a minute triggers a ban, however the offenses are spread. A lower rate never does.
func TestBansLimit(t *testing.T) {
	f := func(limit int, every time.Duration, want int) {
		t.Helper()
		b, a := newBanTable(limit, nil, zap.NewNop()), addr4(1)
		got, now := 1, testTime
		for b.recordOffense(a, proxy.Unauthorized, now); b.check(a, now) == nil && got < 1000; got++ {
			now = now.Add(every)
			b.recordOffense(a, proxy.Unauthorized, now)
		}
		if got != want {
			t.Errorf("limit %d, an offense each %v: banned after %d, want %d", limit, every, got, want)
		}
	}
	f(1, time.Hour, 1)
	f(5, 0, 5)
	f(5, time.Second, 5)
	f(5, 14*time.Second, 5) // the fifth offense comes after 56 s
	f(5, 16*time.Second, 1000)
	f(5, time.Hour, 1000)
}

func TestBansDecay(t *testing.T) {
	f := func(pause time.Duration, want proxy.Reason) {
		t.Helper()
		b, a := newBanTable(5, nil, zap.NewNop()), addr4(1)
		for range 4 {
			b.recordOffense(a, proxy.BadRequest, testTime)
		}
		now := testTime.Add(pause)
		b.recordOffense(a, proxy.BadRequest, now)
		wantReason(t, pause.String(), b.check(a, now), want)
	}
	f(59*time.Second, proxy.Banned)
	f(70*time.Second, "")
	f(3*time.Minute, "")
	f(-time.Second, proxy.Banned) // concurrent callers may pass timestamps out of order
}

func TestBansReasons(t *testing.T) {
	f := func(r proxy.Reason, want proxy.Reason) {
		t.Helper()
		b, a := newBanTable(3, nil, zap.NewNop()), addr4(1)
		for range 100 {
			b.recordOffense(a, r, testTime)
		}
		wantReason(t, string(r), b.check(a, testTime), want)
	}
	f(proxy.Unauthorized, proxy.Banned)
	f(proxy.BadRequest, proxy.Banned)
	for _, r := range []proxy.Reason{
		proxy.Forbidden, proxy.NotFound, proxy.TooMany, proxy.TooFast, proxy.Full, proxy.NoBandwidth, proxy.Draining,
		proxy.AuthUnavailable, proxy.Banned, proxy.Overloaded, proxy.OriginDown, proxy.NoSession, proxy.BadTransport,
	} {
		f(r, "")
	}
}

// Each ban lasts twice as long as the previous one, up to an hour. A day without a ban resets that.
func TestBansDouble(t *testing.T) {
	b, a, now := newBanTable(2, nil, zap.NewNop()), addr4(1), testTime
	f := func(want time.Duration) {
		t.Helper()
		b.recordOffense(a, proxy.Unauthorized, now)
		wantReason(t, "first offense", b.check(a, now), "")
		b.recordOffense(a, proxy.Unauthorized, now)
		r := wantReason(t, "second offense", b.check(a, now), proxy.Banned)
		if r.RetryAfter != want {
			t.Errorf("banned for %v, want %v", r.RetryAfter, want)
		}
		r = wantReason(t, "nearly over", b.check(a, now.Add(want-time.Second)), proxy.Banned)
		if r.RetryAfter != retryAfterStep {
			t.Errorf("a second before the end: retry after %v, want %v", r.RetryAfter, retryAfterStep)
		}
		now = now.Add(want)
		wantReason(t, "over", b.check(a, now), "")
	}
	for _, minutes := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60, 60} {
		f(minutes * time.Minute)
	}
	now = now.Add(banHistoryTTL - time.Second)
	f(time.Hour)
	now = now.Add(banHistoryTTL)
	f(time.Minute)
	f(2 * time.Minute)
}

func TestOffensesWhileBannedAreIgnored(t *testing.T) {
	b, a := newBanTable(2, nil, zap.NewNop()), addr4(1)
	for range 50 {
		b.recordOffense(a, proxy.Unauthorized, testTime)
	}
	r := wantReason(t, "50 offenses", b.check(a, testTime), proxy.Banned)
	if r.RetryAfter != firstBanDuration {
		t.Errorf("banned for %v, want %v", r.RetryAfter, firstBanDuration)
	}
	b.recordOffense(a, proxy.Unauthorized, testTime.Add(firstBanDuration))
	wantReason(t, "one offense after the ban", b.check(a, testTime.Add(firstBanDuration)), "")
}

func TestBansApplyPerClient(t *testing.T) {
	b := newBanTable(2, nil, zap.NewNop())
	f := func(offender, other string, want proxy.Reason) {
		t.Helper()
		for range 2 {
			b.recordOffense(netip.MustParseAddr(offender), proxy.Unauthorized, testTime)
		}
		wantReason(t, other, b.check(netip.MustParseAddr(other), testTime), want)
	}
	f("10.0.0.1", "10.0.0.2", "")
	f("10.0.0.1", "::ffff:10.0.0.1", proxy.Banned)
	f("2001:db8::1", "2001:db8::2", proxy.Banned)
	f("2001:db8::1", "2001:db8:0:1::1", "")
	f("fe80::1%eth0", "fe80::1%eth1", proxy.Banned)
	b.recordOffense(netip.Addr{}, proxy.Unauthorized, testTime)
	b.recordOffense(netip.Addr{}, proxy.Unauthorized, testTime)
	wantReason(t, "no address", b.check(netip.Addr{}, testTime), "")
}

// A trusted proxy is never banned, even if another address in its /64 is.
func TestExemptAddrsAreNotBanned(t *testing.T) {
	exempt := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("2001:db8::1/128")}
	b := newBanTable(1, newLimitExemptAddrs(exempt, nil), zap.NewNop())
	f := func(offender, address string, want proxy.Reason) {
		t.Helper()
		b.recordOffense(netip.MustParseAddr(offender), proxy.Unauthorized, testTime)
		wantReason(t, offender+" offends, "+address, b.check(netip.MustParseAddr(address), testTime), want)
	}
	f("10.0.0.1", "10.0.0.1", "")
	f("::ffff:10.0.0.1", "10.0.0.1", "")
	f("2001:db8::1", "2001:db8::1", "")
	f("2001:db8::1", "2001:db8::2", "")
	f("2001:db8::2", "2001:db8::2", proxy.Banned)
	f("2001:db8::2", "2001:db8::1", "")
	if watched, banned := b.len(); watched != 1 || banned != 0 { // the ban at testTime has long expired
		t.Errorf("%d cached and %d banned, want 1 and 0", watched, banned)
	}
}

// A flood of offending addresses neither exceeds the table sizes nor evicts an existing ban.
func TestBanTablesAreBounded(t *testing.T) {
	b, now := newBanTable(2, nil, zap.NewNop()), time.Now()
	bad := netip.MustParseAddr("192.0.2.1")
	b.recordOffense(bad, proxy.Unauthorized, now)
	b.recordOffense(bad, proxy.Unauthorized, now)
	for i := range uint32(maxBans + 5000) {
		b.recordOffense(addr4(0x0a000000+i), proxy.Unauthorized, now)
	}
	wantReason(t, "banned before the flood", b.check(bad, now), proxy.Banned)
	if watched, banned := b.len(); watched != maxBans || banned != 1 {
		t.Errorf("%d watched and %d banned, want %d and 1", watched, banned, maxBans)
	}
	for i := range uint32(maxBans + 5000) {
		b.recordOffense(addr4(0x0b000000+i), proxy.Unauthorized, now)
		b.recordOffense(addr4(0x0b000000+i), proxy.Unauthorized, now)
	}
	if _, banned := b.len(); banned != maxBans {
		t.Errorf("%d banned, want %d", banned, maxBans)
	}
}

// Concurrent offenses cause one ban and one log line.
func TestBansLog(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	b := newBanTable(10, nil, zap.New(core))
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 100 {
				b.recordOffense(netip.MustParseAddr("2001:db8::7"), proxy.Unauthorized, testTime)
				b.check(netip.MustParseAddr("2001:db8::8"), testTime)
			}
		})
	}
	all.Wait()
	lines := logs.TakeAll()
	if len(lines) != 1 {
		t.Fatalf("%d lines, want 1", len(lines))
	}
	got := lines[0].ContextMap()
	if got["address"] != "2001:db8::/64" || got["for"] != time.Minute || got["times"] != int64(1) {
		t.Errorf("logged %v", got)
	}
}

func TestBansNil(t *testing.T) {
	b := newBanTable(0, nil, zap.NewNop())
	if b != nil {
		t.Fatal("newBans(0) is not nil")
	}
	b.recordOffense(addr4(1), proxy.Unauthorized, testTime)
	wantReason(t, "nil bans", b.check(addr4(1), testTime), "")
	if watched, banned := b.len(); watched != 0 || banned != 0 {
		t.Errorf("nil bans remember %d and %d", watched, banned)
	}
}

func TestBansAllocateNothing(t *testing.T) {
	b := newBanTable(1, nil, zap.NewNop())
	bad, good := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db9::1%eth0")
	b.recordOffense(bad, proxy.Unauthorized, testTime)
	for _, a := range []netip.Addr{bad, good} {
		if n := testing.AllocsPerRun(100, func() { b.check(a, testTime) }); n != 0 {
			t.Errorf("check(%v) allocates %v times", a, n)
		}
	}
}

// check should not allocate, even with full tables.
func BenchmarkBans(b *testing.B) {
	bans, now := newBanTable(2, nil, zap.NewNop()), time.Now()
	for i := range uint32(maxBans) {
		bans.recordOffense(addr4(0x0a000000+i), proxy.Unauthorized, now)
		bans.recordOffense(addr4(0x0b000000+i), proxy.Unauthorized, now)
		bans.recordOffense(addr4(0x0b000000+i), proxy.Unauthorized, now)
	}
	f := func(name string, a netip.Addr) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				bans.check(a, now)
			}
		})
	}
	f("free", addr4(1))
	f("free6", netip.MustParseAddr("2001:db8::1"))
	f("banned", addr4(0x0b000001))
}
