package passthrough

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
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A memEdge is a relay with in-memory connections to its players and to a memUpstream.
type memEdge struct {
	logged *observer.ObservedLogs
	gate   *proxytest.FakeAdmitter
	relay  *Relay

	t     testing.TB
	work  sync.WaitGroup
	conns []net.Conn // the players' ends
}

// withMemEdge runs do with a memEdge. It then shuts everything down and checks that each admission slot was released
// exactly once.
func withMemEdge(t testing.TB, st *memUpstream, do func(h *memEdge)) {
	t.Helper()
	core, logged := observer.New(zap.InfoLevel)
	env := proxytest.Env(t)
	h := &memEdge{t: t, logged: logged, gate: &proxytest.FakeAdmitter{}}
	env.Gate, env.Upstream, env.Log = h.gate, st, cmp.Or(st.log, zap.New(core))
	if st.wrap != nil {
		env.Upstream = st.wrap(st)
	}
	var err error
	o := Options{Timeout: 10 * time.Second, WriteTimeout: cmp.Or(st.lag, 10*time.Second)}
	if h.relay, err = New(o, builtinEnv(env)); err != nil {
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
				t.Errorf("a slot was released %d times", n)
			}
		}
	}()
	do(h)
}

// dial returns a player on a new connection.
func (h *memEdge) dial(path string) *player {
	near, addrs := net.Pipe()
	h.conns = append(h.conns, near)
	v := &proxy.Viewer{Addr: netip.MustParseAddrPort("127.0.0.1:1"), Protocol: "rtsp", Path: path}
	rc := proxy.NewRTSPConn(addrs, nil, v, nil, nil)
	h.work.Go(func() { h.relay.ServeRTSP(h.t.Context(), rc) })
	return &player{T: h.t, Conn: near, In: wire.NewReader(bufio.NewReader(near)), URL: "rtsp://edge" + path}
}

// A memViewer is a playing viewer of a memEdge, with a continuity check on its packets.
type memViewer struct {
	*memEdge
	*player
	*continuityChecker
}

// withMemViewer runs do with one playing viewer on a new memEdge.
func withMemViewer(t testing.TB, st *memUpstream, do func(s *memViewer)) {
	t.Helper()
	withMemEdge(t, st, func(h *memEdge) {
		p := h.dial("/cam")
		p.Play(cmp.Or(st.offer, overTCP), st.header...)
		do(&memViewer{h, p, &continuityChecker{t: t, what: "video"}})
	})
}

// receiveFor reads packets for d and checks that none is missing.
func (s *memViewer) receiveFor(d time.Duration) {
	s.player.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		_, pkt := s.Frame()
		s.packet(pkt)
	}
	if s.lost > 0 {
		s.player.T.Errorf("%d packets are missing", s.lost)
	}
}

// wantDisconnect waits for the connection to close and returns how long that took. Exactly one log entry must give a
// reason that starts with why.
func (s *memViewer) wantDisconnect(reason string) time.Duration {
	s.player.T.Helper()
	began := time.Now()
	s.Conn.SetReadDeadline(began.Add(time.Minute))
	s.WantEnd()
	d := time.Since(began)
	synctest.Wait()
	lines := s.logged.FilterMessage("sessions closed: the origin failed and failover was not possible").All()
	if len(lines) != 1 || !strings.HasPrefix(fmt.Sprint(lines[0].ContextMap()["why"]), reason) {
		s.player.T.Errorf("the disconnect is logged in %d entries %v, want one because of %q",
			len(lines), lines, reason)
	}
	return d
}

// A frozen origin is abandoned after one second or five typical packet intervals, whichever is longer. It is abandoned
// sooner if the balancer considers it dead.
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
				t.Errorf("%s: the other one was dialed %d times", what, n)
			}
		})
	}
	f("25 a second", 40*time.Millisecond, false, time.Second, 2*time.Second)
	f("5 a second", 200*time.Millisecond, false, time.Second, 2*time.Second)
	f("2 a second", 500*time.Millisecond, false, 5*500*time.Millisecond, 4*time.Second)
	f("25 a second, and believed to be dead", 40*time.Millisecond, true, 200*time.Millisecond, 500*time.Millisecond)
}

// Waiting for a keyframe from a new origin does not count as a stall.
func TestKeyframeWaitIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two")
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(5 * time.Second)
			for _, a := range st.origins {
				a.setVideo(200, false) // one keyframe every 8 s, the first after 8 s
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
				t.Errorf("dialed %d and %d times, the second is blamed %d times", one, two, blamed)
			}
		})
	})
}

// If a stream has stalled on all origins, the session rarely switches between them, and they are not blamed.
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
				t.Errorf("dialed %d and %d times, blamed %d and %d times in ten minutes", one, two, blamed, blamed2)
			}
			st.origins[1].setVideo(0, false)
			st.origins[0].setVideo(0, false)
			s.Conn.SetDeadline(time.Now().Add(2 * maxSearchDelay))
			s.Frame()
		})
	})
}

// withPlayRange returns a hook that adds a Range header to PLAY responses.
func withPlayRange(value string) func(req *wire.Request, res *wire.Response) {
	return func(req *wire.Request, res *wire.Response) {
		if req.Method == "PLAY" {
			res.Header.Add("Range", value)
		}
	}
}

// The end of a VOD stream is not a stall, whether the end comes from the SDP or from the PLAY response. After the
// viewer seeks back, stall detection applies again.
func TestEndOfVODIsNoStall(t *testing.T) {
	for _, announced := range []string{"npt=0.000-", "npt=0.000-10.000"} {
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two")
			for _, a := range st.origins {
				a.sdp, a.edit = vodSDP(1, "10.000"), withPlayRange(announced)
			}
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(10 * time.Second)
				st.origins[0].setVideo(0, true)
				time.Sleep(20 * time.Second)
				if n, _ := st.origins[1].counts(); n != 0 {
					t.Errorf("%s: another origin is dialed at the end", announced)
				}
				s.Conn.SetDeadline(time.Now().Add(time.Minute))
				s.Request(200, "PAUSE", "")
				s.Request(200, "PLAY", "", "Range", "npt=0-")
				st.origins[0].setVideo(0, false)
				s.Frame()
				start := time.Now()
				st.origins[0].setState(frozen)
				for n, _ := st.origins[1].counts(); n == 0 &&
					time.Since(start) < time.Minute; n, _ = st.origins[1].counts() {
					time.Sleep(packetInterval)
				}
				if d := time.Since(start); d > 6*time.Second {
					t.Errorf("%s: the origin freezes after that, and is left after %v", announced, d)
				}
			})
		})
	}
}

// A viewer that seeks during a handover search stays on its origin, which has proved to be alive.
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
			s.Send("GET_PARAMETER", "") // the 503 response starts a search
			s.receiveFor(200 * time.Millisecond)
			st.origins[0].setVideo(0, true)
			s.Send("PLAY", "", "Range", "npt=100-")
			if kept, sought := s.ReadResponse(), s.ReadResponse(); kept.Code != 503 || sought.Code != 200 {
				t.Errorf("the held request got %d, PLAY %d", kept.Code, sought.Code)
			}
			st.origins[0].setVideo(0, false)
			s.Conn.SetDeadline(time.Now().Add(time.Minute))
			s.Frame()
		})
	})
}

// A goneUpstream is an upstream whose Gone method returns a fixed result.
type goneUpstream struct {
	proxy.Upstream
	proxy.NoOrigins
	dead bool
}

func (b goneUpstream) Gone(string) bool { return b.dead }

// The stall threshold is lower for an origin that the balancer considers dead.
func TestStallThreshold(t *testing.T) {
	f := func(what string, dead bool, beats int, limit time.Duration) {
		t.Helper()
		l := &upstreamConn{
			relay: &Relay{origins: goneUpstream{dead: dead}}, link: &proxy.Link{Origin: "a"},
		}
		now := time.Now()
		l.stall.Expect(now)
		for range beats {
			now = now.Add(40 * time.Millisecond)
			l.stall.Observe(now)
		}
		if l.isStalled(now.Add(limit-time.Millisecond)) || !l.isStalled(now.Add(limit+time.Millisecond)) {
			t.Errorf("%s: no stall detected after %v", what, limit)
		}
	}
	f("well", false, 100, time.Second)
	f("well, and has said nothing yet", false, 0, 5*time.Second)
	f("down", true, 100, 200*time.Millisecond)
	f("down before it has said anything", true, 0, time.Second)
}
