package relay

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/wire"
)

// A house is a relay in front of a stage, for players in memory.
type memEdge struct {
	logged *observer.ObservedLogs
	gate   *proxytest.Gate
	relay  *Relay

	t     testing.TB
	work  sync.WaitGroup
	conns []net.Conn // of players
}

// opens has a house until the test has done what it is given. Then all has ended, and each
// place was given back once.
func withMemEdge(t testing.TB, st *memUpstream, do func(h *memEdge)) {
	t.Helper()
	core, logged := observer.New(zap.InfoLevel)
	env := proxytest.Env(t)
	h := &memEdge{t: t, logged: logged, gate: &proxytest.Gate{}}
	env.Gate, env.Upstream, env.Log = h.gate, st, cmp.Or(st.log, zap.New(core))
	if st.wrap != nil {
		env.Upstream = st.wrap(st)
	}
	var err error
	if h.relay, err = New(Options{Timeout: 10 * time.Second, Lag: cmp.Or(st.lag, 10*time.Second)}, env); err != nil {
		t.Fatal(err)
	}
	stop := proxytest.Background(t, h.relay.Run)
	defer func() {
		for _, c := range h.conns {
			c.Close()
		}
		h.work.Wait()
		stop()
		for _, a := range st.origins {
			a.setState(dead)
		}
		st.work.Wait()
		for _, ticket := range h.gate.Tickets() {
			if n := ticket.Closes(); n != 1 {
				t.Errorf("a place was given back %d times", n)
			}
		}
	}()
	do(h)
}

// dial is a player on a connection of its own.
func (h *memEdge) dial(path string) *player {
	near, far := net.Pipe()
	h.conns = append(h.conns, near)
	v := &proxy.Viewer{Addr: netip.MustParseAddrPort("127.0.0.1:1"), Protocol: "rtsp", Path: path}
	rc := proxy.NewRTSPConn(far, nil, v, nil, nil)
	h.work.Go(func() { h.relay.ServeRTSP(h.t.Context(), rc) })
	return &player{T: h.t, Conn: near, In: wire.NewReader(bufio.NewReader(near)), URL: "rtsp://edge" + path}
}

// A seat is the only player of a house, and what he sees.
type memViewer struct {
	*memEdge
	*player
	*continuityChecker
}

// seated has a player play in a house of his own.
func withMemViewer(t testing.TB, st *memUpstream, do func(s *memViewer)) {
	t.Helper()
	withMemEdge(t, st, func(h *memEdge) {
		p := h.dial("/cam")
		p.Play(cmp.Or(st.offer, overTCP), st.header...)
		do(&memViewer{h, p, &continuityChecker{t: t, what: "video"}})
	})
}

// takes takes packets for a time.
func (s *memViewer) receiveFor(d time.Duration) {
	s.player.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		_, pkt := s.Frame()
		s.packet(pkt)
	}
	if s.lost > 0 {
		s.player.T.Errorf("%d numbers are missing", s.lost)
	}
}

// ends waits for the end of the connection, and returns how long that took. One line
// of the log has to say why, in words that begin so.
func (s *memViewer) wantDisconnect(why string) time.Duration {
	s.player.T.Helper()
	began := time.Now()
	s.Conn.SetReadDeadline(began.Add(time.Minute))
	s.WantEnd()
	d := time.Since(began)
	synctest.Wait()
	lines := s.logged.FilterMessage("sessions end with their origin").All()
	if len(lines) != 1 || !strings.HasPrefix(fmt.Sprint(lines[0].ContextMap()["why"]), why) {
		s.player.T.Errorf("the log tells of the end in %d lines %v, want one because of %q", len(lines), lines, why)
	}
	return d
}

// TestFailoverFrozen: an origin that was stopped in the middle is left for another
// when it has been silent for a second, or for five of the gaps that are usual; sooner
// if it is believed to be dead besides.
func TestFailoverFrozen(t *testing.T) {
	f := func(what string, gap time.Duration, gone bool, least, limit time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(gap, "one", "two")
			st.gone = gone
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(5 * time.Second)
				st.origins[0].setState(frozen)
				s.receiveFor(15 * time.Second)
				t.Logf("%s: packets again after %v", what, s.gap)
				if s.gap < least || s.gap > limit {
					t.Errorf("%s: packets again after %v, want %v to %v", what, s.gap, least, limit)
				}
			})
			if _, n := st.origins[0].counts(); n == 0 {
				t.Errorf("%s: the origin is not blamed", what)
			}
			if n, _ := st.origins[1].counts(); n != 1 {
				t.Errorf("%s: the other one was dialled %d times", what, n)
			}
		})
	}
	f("25 a second", 40*time.Millisecond, false, time.Second, 2*time.Second)
	f("5 a second", 200*time.Millisecond, false, time.Second, 2*time.Second)
	f("2 a second", 500*time.Millisecond, false, 5*500*time.Millisecond, 4*time.Second)
	f("25 a second, and believed to be dead", 40*time.Millisecond, true, 200*time.Millisecond, 500*time.Millisecond)
}
