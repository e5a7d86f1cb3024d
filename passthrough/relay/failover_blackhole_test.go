package relay

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Failover skips an origin that accepts the connection but stalls in the TLS handshake.
func TestFailoverTLSHandshakeStalls(t *testing.T) {
	got := failoverGap(t, func(st *memUpstream) {
		st.origins[1].tls = &tls.Config{}
		st.origins[1].setState(frozen)
	})
	t.Logf("packets again after %v", got)
	if got < packetInterval || got > stepTimeout+packetInterval {
		t.Errorf("packets again after %v, want at most %v", got, stepTimeout+packetInterval)
	}
}

// Failover skips an origin whose dials hang, after one dial timeout.
func TestFailoverBlackhole(t *testing.T) {
	f := func(what string, limit time.Duration, harm func(st *memUpstream)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two", "three")
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(5 * time.Second)
				harm(st)
				s.receiveFor(15 * time.Second)
				t.Logf("%s: packets again after %v", what, s.gap)
				if s.gap > limit {
					t.Errorf("%s: packets again after %v, want at most %v", what, s.gap, limit)
				}
			})
		})
	}
	f("the first has fallen silent", 2*time.Second, func(st *memUpstream) { st.origins[0].setState(blackholed) })
	f("the first dies, the second is not to be reached", dialTimeout+teardownTimeout+packetInterval,
		func(st *memUpstream) {
			st.origins[1].setState(blackholed)
			st.origins[0].setState(dead)
		})
}

// Failover skips a blackholed origin when the real balancer dials.
func TestFailoverBlackholeWithBalancer(t *testing.T) {
	one, two, three := newScriptedOrigin(t), newScriptedOrigin(t), newScriptedOrigin(t)
	b := balancer(t, roundRobin, "-origin.timeout", "1s", "-origin", one.url(), "-origin", two.url(),
		"-origin", three.url())
	dial := b.Dial
	b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == two.addr {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(context.WithoutCancel(ctx), network, addr) // only the blackholed dial may time out
	}
	e := edgeWithUpstream(t, testOptions, "", b)
	p, l := playCamera(e, one, overTCP)
	l.write(interleavedFrame(0, rtpPacket(1, 2, 3, nalIDR)))
	p.WantPacket(1, 2)
	l.reset()
	l3, _ := three.acceptFailover(true)
	l3.write(interleavedFrame(0, rtpPacket(7, 8, 9, nalIDR)))
	p.WantPacket(1, 3)
	two.wantNoDial()
}
