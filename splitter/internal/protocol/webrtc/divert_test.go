package webrtc

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// newAnsweredSession returns a session without a path, on a server that has just handed its port over. The size of each
// datagram that the server reads goes to received.
func newAnsweredSession(t *testing.T, received chan<- int) *session {
	port := must(net.ListenUDP("udp", &net.UDPAddr{}))
	t.Cleanup(func() { port.Close() })
	listener := &proxy.PacketListener{
		UDPConn: port,
		Accept:  func(netip.AddrPort) (context.Context, func(), error) { return t.Context(), func() {}, nil },
		Count: func(size, _ int) {
			select {
			case received <- size:
			default:
			}
		},
	}
	s := &Server{
		cfg: Config{Log: zap.NewNop()}, listener: listener,
		byID: map[string]*session{}, pending: map[*session]netip.Addr{},
	}
	v, o := &proxy.Viewer{Addr: netip.MustParseAddrPort("127.0.0.1:1")}, must(parseOffer([]byte(browserOffer)))
	var request sync.WaitGroup
	defer request.Wait()
	request.Go(func() { s.newSession(v, o, nil) })
	proxytest.WaitFor(t, "a session", func() bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		return len(s.byID) > 0
	})
	c := s.refuseOffers()[0]
	if _, err := s.newSession(v, o, nil); proxytest.ReasonOf(err) != proxy.Draining {
		t.Errorf("a later offer: %v", err)
	}
	return c
}

// startDivert runs divert until the test ends.
func startDivert(t *testing.T, c *session, timeout <-chan time.Time) {
	var wg sync.WaitGroup
	wg.Go(func() { c.server.divert(c, timeout) })
	t.Cleanup(func() {
		close(c.done)
		wg.Wait()
	})
}

// With -race, this also shows that a session is complete before the server lists it.
func TestUpgradeEndsSessionsWithoutAPath(t *testing.T) {
	c := newAnsweredSession(t, nil)
	startDivert(t, c, time.After(0))
	<-c.ctx.Done()
	if !errors.Is(context.Cause(c.ctx), errUpgraded) {
		t.Errorf("the session has ended with %v", context.Cause(c.ctx))
	}
}
