package relay

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestFailoverTLSMute: an origin that takes the connection and says nothing of its
// certificate is passed over, as one is that says nothing later.
func TestFailoverTLSMute(t *testing.T) {
	got := onward(t, func(st *stage) {
		st.origins[1].tls = &tls.Config{}
		st.origins[1].falls(frozen)
	})
	t.Logf("packets again after %v", got)
	if got < often || got > stepLimit+often {
		t.Errorf("packets again after %v, want at most %v", got, stepLimit+often)
	}
}

// TestFailoverHole: so is one whose dials do not come about, though that takes all the
// time that one dial may take.
func TestFailoverHole(t *testing.T) {
	f := func(what string, most time.Duration, harm func(st *stage)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newStage(often, "one", "two", "three")
			seated(t, st, func(s *seat) {
				s.takes(5 * time.Second)
				harm(st)
				s.takes(15 * time.Second)
				t.Logf("%s: packets again after %v", what, s.gap)
				if s.gap > most {
					t.Errorf("%s: packets again after %v, want at most %v", what, s.gap, most)
				}
			})
		})
	}
	f("the first has fallen silent", 2*time.Second, func(st *stage) { st.origins[0].falls(hole) })
	f("the first dies, the second is not to be reached", dialLimit+farewell+often, func(st *stage) {
		st.origins[1].falls(hole)
		st.origins[0].falls(dead)
	})
}

// TestFailoverHoleDial: the same with the balancer's own dials, which give up sooner.
func TestFailoverHoleDial(t *testing.T) {
	one, two, three := newFake(t), newFake(t), newFake(t)
	b := balancer(t, inTurn, "-origin.timeout", "1s", "-origin", one.url(), "-origin", two.url(), "-origin", three.url())
	dial := b.Dial
	b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == two.addr {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(context.WithoutCancel(ctx), network, addr) // only the blackholed dial may time out
	}
	e := edgeOver(t, quick, "", b)
	p, l := watching(e, one, overTCP)
	l.write(frameOf(0, rtpOf(1, 2, 3, key)))
	p.WantPacket(1, 2)
	l.reset()
	l3, _ := three.takesOver(true)
	l3.write(frameOf(0, rtpOf(7, 8, 9, key)))
	p.WantPacket(1, 3)
	two.nobody()
}
