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

// TestFailoverGated: an origin whose pictures cannot be decoded yet is not silent.
func TestKeyframeWaitIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two")
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(5 * time.Second)
			for _, a := range st.origins {
				a.setVideo(200, false) // one in 8 s, the first after as long
			}
			st.origins[0].setState(dead)
			time.Sleep(time.Second)
			st.origins[0].setState(healthy)
			s.receiveFor(30 * time.Second)
			if s.gap > 200*packetInterval {
				t.Errorf("packets again after %v", s.gap)
			}
			one, _ := st.origins[0].counts()
			if two, blamed := st.origins[1].counts(); one != 1 || two != 1 || blamed > 0 {
				t.Errorf("dialled %d and %d times, the second is blamed %d times", one, two, blamed)
			}
		})
	})
}

// TestFailoverMuteAll: where nobody plays anything a session does not go round, and nobody
// is blamed for it.
func TestFailoverAllOriginsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two")
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(5 * time.Second)
			for _, a := range st.origins {
				a.setVideo(0, true)
			}
			time.Sleep(10 * time.Minute)
			one, blamed := st.origins[0].counts()
			two, blamed2 := st.origins[1].counts()
			if one+two > 20 || blamed+blamed2 > 1 {
				t.Errorf("dialled %d and %d times, blamed %d and %d times in ten minutes", one, two, blamed, blamed2)
			}
			st.origins[1].setVideo(0, false)
			st.origins[0].setVideo(0, false)
			s.Conn.SetDeadline(time.Now().Add(2 * maxSearchDelay))
			s.Frame()
		})
	})
}

// toldRange has an origin answer PLAY with a Range.
func withPlayRange(value string) func(req *wire.Request, res *wire.Response) {
	return func(req *wire.Request, res *wire.Response) {
		if req.Method == "PLAY" {
			res.Header.Add("Range", value)
		}
	}
}

// TestFailoverStoredEnd: a stream that has come to its end has not died, wherever it was
// said where that is; and the viewer may wind back, and is looked after from then on.
func TestEndOfVODIsNoStall(t *testing.T) {
	for _, said := range []string{"npt=0.000-", "npt=0.000-10.000"} {
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two")
			for _, a := range st.origins {
				a.sdp, a.edit = vodSDP(1, "10.000"), withPlayRange(said)
			}
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(10 * time.Second)
				st.origins[0].setVideo(0, true)
				time.Sleep(20 * time.Second)
				if n, _ := st.origins[1].counts(); n != 0 {
					t.Errorf("%s: another origin is dialled at the end", said)
				}
				s.Conn.SetDeadline(time.Now().Add(time.Minute))
				s.Request(200, "PAUSE", "")
				s.Request(200, "PLAY", "", "Range", "npt=0-")
				st.origins[0].setVideo(0, false)
				s.Frame()
				start := time.Now()
				st.origins[0].setState(frozen)
				for n, _ := st.origins[1].counts(); n == 0 && time.Since(start) < time.Minute; n, _ = st.origins[1].counts() {
					time.Sleep(packetInterval)
				}
				if d := time.Since(start); d > 6*time.Second {
					t.Errorf("%s: the origin freezes after that, and is left after %v", said, d)
				}
			})
		})
	}
}

// TestFailoverSoughtMeanwhile: who winds while another origin is looked for stays where he is: it
// is alive.
func TestSeekDuringFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two")
		for _, a := range st.origins {
			a.sdp = vodSDP(1, "1000.000")
		}
		st.origins[0].edit = func(req *wire.Request, res *wire.Response) {
			if req.Method == "GET_PARAMETER" {
				res.Code = 503
			}
		}
		st.origins[1].edit = func(req *wire.Request, _ *wire.Response) {
			if req.Method == "SETUP" {
				time.Sleep(500 * time.Millisecond)
			}
		}
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(5 * time.Second)
			s.Send("GET_PARAMETER", "") // has somebody look
			s.receiveFor(200 * time.Millisecond)
			st.origins[0].setVideo(0, true)
			s.Send("PLAY", "", "Range", "npt=100-")
			if kept, sought := s.ReadResponse(), s.ReadResponse(); kept.Code != 503 || sought.Code != 200 {
				t.Errorf("what was kept is answered %d, PLAY %d", kept.Code, sought.Code)
			}
			st.origins[0].setVideo(0, false)
			s.Conn.SetDeadline(time.Now().Add(time.Minute))
			s.Frame()
		})
	})
}

// believed is an upstream whose origin may be believed to be dead.
type goneUpstream struct {
	proxy.Upstream
	proxy.NoOrigins
	dead bool
}

func (b goneUpstream) Gone(string) bool { return b.dead }

// A silent origin is left sooner if it is believed to be dead.
func TestStallThreshold(t *testing.T) {
	f := func(what string, dead bool, beats int, limit time.Duration) {
		t.Helper()
		l := &upstreamConn{relay: &Relay{Env: proxy.Env{Upstream: goneUpstream{dead: dead}}}, link: &proxy.Link{Origin: "a"}}
		now := time.Now()
		l.stall.Expect(now)
		for range beats {
			now = now.Add(40 * time.Millisecond)
			l.stall.Observe(now)
		}
		if l.isStalled(now.Add(limit-time.Millisecond)) || !l.isStalled(now.Add(limit+time.Millisecond)) {
			t.Errorf("%s: is not taken for silent after %v", what, limit)
		}
	}
	f("well", false, 100, time.Second)
	f("well, and has said nothing yet", false, 0, 5*time.Second)
	f("down", true, 100, 200*time.Millisecond)
	f("down before it has said anything", true, 0, time.Second)
}
