package admission

import (
	"flag"
	"net/netip"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/proxytest"
)

// newClusterGate returns a Gate that treats 192.0.2.0/24 and 2001:db8::/32 as edge addresses.
func newClusterGate(t *testing.T, flags ...string) *Gate {
	t.Helper()
	fs := flag.NewFlagSet("gate", flag.ContinueOnError)
	o := Flags(fs)
	if err := fs.Parse(flags); err != nil {
		t.Fatal(err)
	}
	edges := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/32")}
	edge := func(a netip.Addr) bool {
		if a.Is4In6() || a.Zone() != "" {
			t.Errorf("Edge called with %v", a)
		}
		return edges[0].Contains(a) || edges[1].Contains(a)
	}
	g, err := New(Config{
		Options: *o, Edge: edge, Peers: proxy.Alone, Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// An edge is subject only to the total connection limit.
func TestEdgeConnections(t *testing.T) {
	f := func(address string, want int, reason proxy.Reason) {
		t.Helper()
		g := newClusterGate(t, "-admission.client-connections=2", "-admission.connections=300")
		n := 0
		for ; n < 1000; n++ {
			if _, err := g.Accept(netip.MustParseAddr(address)); err != nil {
				wantReason(t, address, err, reason)
				break
			}
		}
		if n != want {
			t.Errorf("%d connections of %s, want %d", n, address, want)
		}
	}
	f("10.0.0.1", 2, proxy.TooMany)
	f("2001:db9::1", 2, proxy.TooMany)
	f("192.0.2.1", 300, proxy.Full)
	f("::ffff:192.0.2.1", 300, proxy.Full)
	f("2001:db8::1%eth0", 300, proxy.Full)
}

// Connection counts stay correct when an address joins or leaves the cluster while it has connections open.
func TestConnectionCountSurvivesMembershipChange(t *testing.T) {
	is := false
	c := newConnLimiter(connLimits{total: 0, perClient: 1}, newLimitExemptAddrs(nil, func(netip.Addr) bool { return is }))
	enter := func(want proxy.Reason) func() {
		t.Helper()
		leave, err := c.acquire(addr4(1), plainConnMemory, false)
		wantReason(t, "enter", err, want)
		return leave
	}
	first := enter("")
	is = true
	second := enter("")
	first()
	is = false
	third := enter("")
	enter(proxy.TooMany)
	second()
	enter(proxy.TooMany)
	third()
	if open, clients := c.len(); open != 0 || clients != 0 {
		t.Errorf("%d open of %d clients after all have left", open, clients)
	}
}

// An edge is never banned, even if its address was banned before it joined the cluster.
func TestEdgeIsNeverBanned(t *testing.T) {
	f := func(address string, want proxy.Reason) {
		t.Helper()
		g, a := newClusterGate(t, "-admission.ban=1"), netip.MustParseAddr(address)
		for range 3 {
			g.Offend(a, proxy.BadRequest)
			g.Offend(a, proxy.Unauthorized)
		}
		_, err := g.Accept(a)
		wantReason(t, address, err, want)
		err = g.Check(t.Context(), &proxy.Viewer{
			Addr: netip.AddrPortFrom(a, 1), Protocol: "http", Path: "/a", Method: "GET",
		})
		wantReason(t, address, err, want)
	}
	f("10.0.0.1", proxy.Banned)
	f("192.0.2.1", "")
	f("2001:db8::1", "")

	is := false
	b := newBanTable(1, newLimitExemptAddrs(nil, func(netip.Addr) bool { return is }), zap.NewNop())
	b.recordOffense(addr4(1), proxy.BadRequest, testTime)
	wantReason(t, "no edge yet", b.check(addr4(1), testTime), proxy.Banned)
	is = true
	wantReason(t, "an edge", b.check(addr4(1), testTime), "")
}

// Peer requests pass every limit and are not counted, whereas the same requests from a viewer are refused.
func TestPeersBypassLimits(t *testing.T) {
	f := func(want proxy.Reason, flags ...string) {
		t.Helper()
		for _, protocol := range []string{"rtsp", "http"} {
			g := newTestGate(t, flags...)
			for n := range 50 {
				v := proxytest.NewViewer(protocol, "/a/"+string(rune('a'+n%26)), 1)
				v.Peer = true
				ticket, err := g.admit(v)
				if err == nil {
					err = ticket.Declare(100 * mbit)
				}
				if err != nil {
					t.Fatalf("%v: %s: the %dth request of a peer: %v", flags, protocol, n, err)
				}
				ticket.Sent(1000)
				if n%2 == 0 {
					ticket.Close()
				}
			}
			if s := g.Status().(gateStatus); s.Viewers+s.Clients+s.Streams+int(s.Needed)+g.policy().rates.len() > 0 ||
				len(s.Refused) > 0 {
				t.Errorf("%v: %s: peers are counted: %+v", flags, protocol, s)
			}
			var err error
			for range 2 { // the first request may still fit the limit
				if err = declareIfAdmitted(g.admit(proxytest.NewViewer(protocol, "/v/"+protocol+".mp4",
					2))); err != nil {
					break
				}
				err = declareIfAdmitted(g.admit(proxytest.NewViewer(protocol, "/w/"+protocol+".mp4", 2)))
			}
			wantReason(t, flags[0]+" "+protocol, err, want)
		}
	}
	f(proxy.Full, "-admission.max-viewers=1")
	f(proxy.TooMany, "-admission.per-client=1")
	f(proxy.NoBandwidth, "-admission.bandwidth=15Mbit/s")
	f(proxy.TooFast, "-admission.rate=1")
	f(proxy.TooFast, "-admission.client-rate=1")
	f(proxy.Forbidden, "-admission.deny=10.0.0.0/8")
	f(proxy.Forbidden, "-admission.allow=11.0.0.0/8")
	f(proxy.Unauthorized, "-admission.keys="+proxytest.File(t, "keys", keysText))
}

func declareIfAdmitted(ticket proxy.Ticket, err error) error {
	if err == nil {
		err = ticket.Declare(10 * mbit)
	}
	return err
}

// Downloads by other edges are not paced.
func TestPeersAreNotPaced(t *testing.T) {
	f := func(peer, paced bool) {
		t.Helper()
		g := newTestGate(t, "-admission.download-rate=1Mbit/s", "-admission.download-burst=1KiB")
		w := newMiddleware(&proxytest.NextHandler{}, &g.o, g.streams, neverPlaying)
		v := proxytest.NewViewer("http", "/movie.mp4", 1)
		v.Peer = peer
		plan := w.planFor(v, "GET", "/movie.mp4", playlist.Download)
		if got := plan.has(needsPacing); got != paced {
			t.Errorf("peer %v: paced %v, want %v", peer, got, paced)
		}
	}
	f(false, true)
	f(true, false)
}
