//go:build e2e

package cluster

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A clusterAdmission is the admission control of one edge in a cluster.
type clusterAdmission struct {
	*admission.Gate
	t       testing.TB
	tickets []proxy.Ticket
}

// startAdmissions runs admission control on each peer until the test ends.
func startAdmissions(t testing.TB, peers []*gossipPeer, flags ...string) (all []*clusterAdmission) {
	t.Helper()
	for _, p := range peers {
		fs := flag.NewFlagSet("gate", flag.ContinueOnError)
		o := admission.Flags(fs)
		proxytest.Must(t, fs.Parse(append(flags, "-admission.cluster=sum")))
		g, err := admission.New(admission.Config{
			Options: *o, Peers: p, Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
		})
		proxytest.Must(t, err)
		proxytest.Background(t, g.Run)
		all = append(all, &clusterAdmission{Gate: g, t: t})
	}
	return all
}

// admit reports whether viewer number n gets a slot.
func (g *clusterAdmission) admit(n int) bool {
	v := &proxy.Viewer{
		Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}), 5000), Protocol: "rtsp",
		Path: "/cam", Method: "SETUP",
	}
	ticket, err := g.Admit(g.t.Context(), v)
	if err != nil {
		if r := proxy.Refused(err).Reason; r != proxy.Full {
			g.t.Errorf("refused for %s", r)
		}
		return false
	}
	g.tickets = append(g.tickets, ticket)
	return true
}

// leave releases the first n slots.
func (g *clusterAdmission) leave(n int) {
	for _, ticket := range g.tickets[:n] {
		ticket.Close()
	}
	g.tickets = g.tickets[n:]
}

// counts returns the edge's own viewers, the viewers it knows of on other edges, and the number of those edges.
func (g *clusterAdmission) counts() (own, others, edges int) {
	b, err := json.Marshal(g.Status())
	proxytest.Must(g.t, err)
	var s struct {
		Viewers int
		Others  struct{ Viewers, Edges int } `json:"other_edges"`
	}
	proxytest.Must(g.t, json.Unmarshal(b, &s))
	return s.Viewers, s.Others.Viewers, s.Others.Edges
}

// waitForCounts waits until every edge knows the exact number of viewers in the cluster, and returns it.
func waitForCounts(t testing.TB, gates []*clusterAdmission) (in int) {
	t.Helper()
	for _, g := range gates {
		in += len(g.tickets)
	}
	for i, g := range gates {
		proxytest.WaitFor(t, fmt.Sprintf("edge %d knows of %d viewers", i+1, in), func() bool {
			own, others, edges := g.counts()
			return own == len(g.tickets) && own+others == in && edges == len(gates)-1
		})
	}
	return in
}

// Three edges share a limit of 90 viewers, and each admits up to 20 between two gossip updates. The limit may be
// exceeded only by what the other two admitted in that time, and holds once gossip has converged.
func TestViewerLimitOverGossip(t *testing.T) {
	t.Parallel()
	const limit, meanwhile, rate = 90, 20, 30
	gates := startAdmissions(t, startPeers(t, 3), fmt.Sprintf("-admission.max-viewers=%d", limit))
	come := func(n int, pause time.Duration) (in int) {
		var all sync.WaitGroup
		for _, g := range gates {
			all.Go(func() {
				for i := range n {
					g.admit(i)
					<-time.After(pause)
				}
			})
		}
		all.Wait()
		return waitForCounts(t, gates)
	}
	in, more := waitForCounts(t, gates), 2*meanwhile
	if *harness.Strict { // gossip converges within two seconds
		in, more = come(4*rate, time.Second/rate), 2*2*rate
	}
	for in < limit {
		in = come(meanwhile, 0)
	}
	t.Logf("%d over %d", in-limit, limit)
	if in > limit+more {
		t.Errorf("%d are in, want %d to %d", in, limit, limit+more)
	}
	wantAllRejected(t, gates, "it has settled")

	gates[0].leave(len(gates[0].tickets)) // afterwards, exactly the slots below the limit are free
	gates[1].leave(len(gates[1].tickets))
	waitForCounts(t, gates)
	free := limit - len(gates[2].tickets)
	for n := range free {
		if !gates[2].admit(n) {
			t.Fatalf("number %d of %d is refused, after others have left", n+1, free)
		}
	}
	if in := waitForCounts(t, gates); in != limit {
		t.Errorf("%d are in, want %d", in, limit)
	}
	wantAllRejected(t, gates, "all places are taken again")
	gates[2].leave(len(gates[2].tickets))
	waitForCounts(t, gates)
}

// wantAllRejected fails the test if any edge admits another viewer.
func wantAllRejected(t testing.TB, gates []*clusterAdmission, when string) {
	t.Helper()
	for i, g := range gates {
		for n := range 100 {
			if g.admit(n) {
				t.Errorf("when %s edge %d lets in one more", when, i+1)
			}
		}
	}
}

// After one edge bans an address, the others ban it at half the threshold.
func TestBansOverGossip(t *testing.T) {
	t.Parallel()
	gates := startAdmissions(t, startPeers(t, 3), "-admission.ban=10")
	bad := netip.MustParseAddr("192.0.2.1")
	offend := func(g *clusterAdmission, n int) {
		for range n {
			g.Offend(bad, proxy.BadRequest)
		}
	}
	banned := func(g *clusterAdmission) bool {
		leave, err := g.Accept(bad)
		if err == nil {
			leave()
		}
		return err != nil
	}
	offend(gates[0], 10)
	remoteBans := func(g *clusterAdmission) int {
		b, err := json.Marshal(g.Status())
		proxytest.Must(t, err)
		var s struct {
			Tables map[string]struct{ Entries int }
		}
		proxytest.Must(t, json.Unmarshal(b, &s))
		return s.Tables["banned elsewhere"].Entries
	}
	for i, g := range gates[1:] {
		proxytest.WaitFor(t, fmt.Sprintf("edge %d to learn of the ban", i+2), func() bool { return remoteBans(g) == 1 })
		if offend(g, 4); banned(g) {
			t.Errorf("edge %d bans after 4 of 10", i+2)
		}
		if offend(g, 1); !banned(g) {
			t.Errorf("edge %d does not ban after 5 of 10", i+2)
		}
	}
}
