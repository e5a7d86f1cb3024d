package passthrough

import (
	"strings"
	"testing"
	"time"

	"weir/proxy/protocol/rtsp"
	"weir/proxy/proxytest"
)

// onlySession returns the edge's only session.
func (e *edge) onlySession() *session {
	e.t.Helper()
	all := e.relay.listSessions()
	if len(all) != 1 {
		e.t.Fatalf("%d sessions, want 1", len(all))
	}
	return all[0]
}

// The edge issues its own session IDs, so equal IDs from two origins do not collide.
func TestSessionIDs(t *testing.T) {
	first, second := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, first.url(), second.url())
	p1, l1 := playOneTrack(e, first, "/cam", overTCP)
	p2, l2 := playOneTrack(e, second, "/cam", overTCP)
	if p1.Session == p2.Session || p1.Session == "77" || len(p1.Session) < 20 {
		t.Errorf("sessions %s and %s", p1.Session, p2.Session)
	}
	for _, s := range []struct {
		p *player
		l *scriptedConn
	}{{p2, l2}, {p1, l1}} {
		s.p.Send("TEARDOWN", "")
		req := s.l.request("TEARDOWN")
		if got := req.Header.Get("Session"); got != "77" {
			t.Errorf("the origin got TEARDOWN for session %s", got)
		}
		s.l.reply(req, 200, "")
		s.p.WantStatus(200)
	}
	p1.Request(454, "PLAY", "")
}

// The session timeout announced to the viewer never exceeds the origin's.
func TestSessionTimeout(t *testing.T) {
	fake := newScriptedOrigin(t)
	e := newEdge(t, testOptions, fake.url())
	f := func(origin, want string) {
		t.Helper()
		p := e.dial("/cam")
		p.Send("SETUP", "/trackID=0", "Transport", overTCP)
		fake.accept().setup("77" + origin)
		if _, got, _ := strings.Cut(p.WantStatus(200).Header.Get("Session"), ";"); got != want {
			t.Errorf("origin's %q: the viewer is given %q, want %q", origin, got, want)
		}
	}
	f("", "timeout=60")
	f(";timeout=30", "timeout=30")
	f(";timeout=65", "timeout=60")
	f(";timeout=0", "timeout=60")
}

// A second connection can use a session only if it is from the same viewer, the session uses UDP, and the first
// connection has closed.
func TestSessionSecondConnection(t *testing.T) {
	o := testOrigin(t, "", "")
	e := newEdge(t, testOptions, o.URL())
	_, offer := udpPair(t, "127.0.0.1")
	p := e.dial("/vod/clip")
	p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", offer))
	p.Request(200, "PLAY", "")

	again := e.dial("/vod/clip")
	again.Session = p.Session
	again.Request(454, "GET_PARAMETER", "")
	s := e.onlySession()
	p.Conn.Close()
	proxytest.WaitFor(t, "the connection is seen to have gone", s.keepalive.isOrphaned)
	again.Request(200, "GET_PARAMETER", "")
	again.Request(200, "PAUSE", "")
	again.Request(200, "PLAY", "", "Range", "npt=4-")
	other := e.dial("/vod/clip", "127.0.0.2")
	other.Session = p.Session
	other.Request(454, "TEARDOWN", "")

	overTCP := e.dial("/vod/clip").Watch()
	again.Session = overTCP.Session
	again.Request(454, "TEARDOWN", "")

	again.Session = p.Session
	again.Request(200, "TEARDOWN", "")
	again.Request(454, "GET_PARAMETER", "")
	proxytest.WaitFor(t, "its slot is free", func() bool { return e.slotsInUse() == 1 })
	overTCP.Request(200, "GET_PARAMETER", "")
}

// A UDP session continues after its connection closes, until the viewer stops sending RTCP.
func TestSessionOutlivesConnection(t *testing.T) {
	t.Parallel()
	o := testOrigin(t, "", "")
	e := edgeAwaitingTeardown(t, o)
	pair, offer := udpPair(t, "127.0.0.1")
	p := e.dial("/live/clock")
	p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", offer))
	p.Request(200, "PLAY", "")
	p.Conn.Close()
	s := e.onlySession()
	proxytest.WaitFor(t, "the connection is seen to have gone", s.keepalive.isOrphaned)
	b := make([]byte, 2048)
	for range 50 {
		if _, err := pair.RTP.Read(b); err != nil {
			t.Fatal(err)
		}
	}
	sendReport(t, pair.RTCP, e, s)
	active := s.keepalive.lastSeen.Load()
	s.checkKeepalive(active.Add(rtsp.OrphanTimeout))
	if e.slotsInUse() != 1 {
		t.Fatal("ended too early")
	}
	s.checkKeepalive(active.Add(rtsp.OrphanTimeout + 1))
	<-s.done
	proxytest.WaitFor(t, "the origin has received TEARDOWN", func() bool {
		return o.Counts().Requests["TEARDOWN"] == 1 && o.Counts().Open == 0
	})
}

// When a connection with a UDP and a TCP session closes, only the TCP session ends.
func TestSessionOutlivedByAnother(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	p.Session = ""
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l.setup("78")
	p.WantStatus(200)
	p.Conn.Close()
	if got := l.request("TEARDOWN").Header.Get("Session"); got != "78" {
		t.Errorf("session %s ends", got)
	}
	proxytest.WaitFor(t, "one slot is free", func() bool { return e.slotsInUse() == 1 })
}

// A session that is taken over by a new connection has the full announced timeout again.
func TestSessionAdopted(t *testing.T) {
	o := testOrigin(t, "", "")
	e := newEdge(t, testOptions, o.URL())
	_, offer := udpPair(t, "127.0.0.1")
	p := e.dial("/live/clock")
	p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", offer))
	p.Request(200, "PLAY", "")
	p.Conn.Close()
	s := e.onlySession()
	proxytest.WaitFor(t, "the connection is seen to have gone", s.keepalive.isOrphaned)
	again := e.dial("/live/clock")
	again.Session = p.Session
	again.Request(200, "GET_PARAMETER", "")
	s.checkKeepalive(time.Now().Add(s.keepalive.timeout))
	again.Request(200, "GET_PARAMETER", "")
	s.checkKeepalive(time.Now().Add(s.keepalive.timeout + 2*timeoutGrace))
	again.Request(454, "GET_PARAMETER", "")
}

// When the second connection closes too, the grace period starts over, however long that connection was idle.
func TestSessionAdoptedAndLeft(t *testing.T) {
	t.Parallel()
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	p.Conn.Close()
	s := e.onlySession()
	proxytest.WaitFor(t, "the connection is seen to have gone", s.keepalive.isOrphaned)
	again := e.dial("/cam")
	again.Session = p.Session
	again.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 200, "")
	again.WantStatus(200)
	s.keepalive.lastSeen.Store(s.keepalive.lastSeen.Load().Add(-rtsp.OrphanTimeout))
	again.Conn.Close()
	proxytest.WaitFor(t, "the second one is, too", s.keepalive.isOrphaned)
	left := s.keepalive.controlConn.Load().lastActive.Load()
	s.checkKeepalive(left.Add(rtsp.OrphanTimeout))
	if e.slotsInUse() != 1 {
		t.Fatal("ended too early")
	}
	s.checkKeepalive(left.Add(rtsp.OrphanTimeout + 1))
	<-s.done
}

// A paused session without a connection lasts for the full timeout, so that the viewer keeps its position.
func TestSessionPausedAndLeft(t *testing.T) {
	t.Parallel()
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	p.Send("PAUSE", "")
	l.reply(l.request("PAUSE"), 200, "")
	p.WantStatus(200)
	p.Conn.Close()
	s := e.onlySession()
	proxytest.WaitFor(t, "the connection is seen to have gone", s.keepalive.isOrphaned)
	left := s.keepalive.controlConn.Load().lastActive.Load()
	s.checkKeepalive(left.Add(s.keepalive.timeout))
	if e.slotsInUse() != 1 {
		t.Fatal("ended too early")
	}
	s.checkKeepalive(left.Add(s.keepalive.timeout + timeoutGrace + 1))
	<-s.done
}

// The relay sends keep-alives to the origin for a viewer that sends only RTCP.
func TestSessionKeptAlive(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	pair, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	s := e.onlySession()
	sendReport(t, pair.RTCP, e, s)
	requested := s.keepalive.lastRequest.Load()
	s.checkKeepalive(requested.Add(s.keepalive.timeout / 2))
	s.checkKeepalive(requested.Add(s.keepalive.timeout/2 + 1))
	req := l.request("OPTIONS")
	if req.Header.Get("Session") != "77" || req.URL != p.URL {
		t.Errorf("the origin got a keep-alive for %s, session %q", req.URL, req.Header.Get("Session"))
	}
	l.reply(req, 200, "")
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 200, "")
	p.WantStatus(200) // the response to the relay's OPTIONS is not forwarded
}

// Any request on the control connection keeps a UDP session alive, even without a Session header.
func TestKeepaliveWithoutSessionHeader(t *testing.T) {
	t.Parallel()
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, offer := udpPair(t, "127.0.0.1")
	p, _ := playOneTrack(e, f, "/cam", offer)
	s := e.onlySession()
	began := s.keepalive.lastSeen.Load()
	p.Session = ""
	p.URL = "*"
	p.Request(200, "OPTIONS", "")
	s.checkKeepalive(began.Add(s.keepalive.timeout + timeoutGrace + 1))
	if e.slotsInUse() != 1 {
		t.Error("ended, although the viewer speaks")
	}
}

// An idle UDP session times out even if its connection is still open.
func TestSessionTimesOut(t *testing.T) {
	t.Parallel()
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	s := e.onlySession()
	gone := time.Now().Add(-s.keepalive.timeout - timeoutGrace)
	s.conn.lastActive.Store(gone)
	s.keepalive.lastSeen.Store(gone)
	l.reply(l.request("TEARDOWN"), 200, "")
	proxytest.WaitFor(t, "its slot is free", func() bool { return e.slotsInUse() == 0 })
	p.Request(454, "GET_PARAMETER", "")
}

// When a TCP viewer disconnects without TEARDOWN, the relay sends one to the origin.
func TestDisconnectWithoutTeardown(t *testing.T) {
	o := testOrigin(t, "", "")
	e := edgeAwaitingTeardown(t, o)
	e.dial("/live/clock").Watch().Conn.Close()
	proxytest.WaitFor(t, "the session is over at both ends", func() bool {
		return o.Counts().Playing == 0 && o.Counts().Open == 0 && e.slotsInUse() == 0
	})
	if n := o.Counts().Requests["TEARDOWN"]; n != 1 {
		t.Errorf("the origin got %d TEARDOWN requests", n)
	}
}

// A 454 response from the origin ends the session on the edge.
func TestSessionUnknownToOrigin(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	p.Send("PLAY", "")
	l.reply(l.request("PLAY"), 454, "")
	p.WantStatus(454)
	proxytest.WaitFor(t, "its slot is free", func() bool { return e.slotsInUse() == 0 })
	p.Request(454, "PLAY", "")
}

// A 454 response to SETUP frees the ports reserved for that track.
func TestSessionUnknownInSetup(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	p.Send("SETUP", "/trackID=1", "Transport", offer)
	l.reply(l.request("SETUP"), 454, "")
	p.WantStatus(454)
	if n := e.relay.ports.inUse(); n != 0 {
		t.Errorf("%d pairs are in use", n)
	}
}

// A Session header in a DESCRIBE response is removed, because players would echo it.
func TestSessionNamedInDescription(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.reply(l.request("DESCRIBE"), 200, liveSDP(1), "Content-Type", "application/sdp", "Session", "77;timeout=60")
	if got := p.WantStatus(200).Header.Get("Session"); got != "" {
		t.Errorf("the viewer is given session %q", got)
	}
}

// If the origin returns the same session for two SETUP requests without a Session header, they share one session and
// one slot.
func TestSessionGivenTwice(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l := f.accept()
	l.setup("77")
	first := p.WantStatus(200).Header.Get("Session")
	p.Send("SETUP", "/trackID=1", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	l.setup("77")
	if got := p.WantStatus(200).Header.Get("Session"); got != first {
		t.Errorf("two sessions, %s and %s", first, got)
	}
	if n := e.slotsInUse(); n != 1 {
		t.Errorf("%d slots, want 1", n)
	}
}

// A track whose SETUP completes after its session has ended is freed.
func TestSessionEndsDuringSetup(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	_, offer = udpPair(t, "127.0.0.1")
	p.Send("SETUP", "/trackID=1", "Transport", offer)
	late := l.request("SETUP")
	go e.drain()
	bye := l.request("TEARDOWN")
	l.reply(late, 200, "", "Session", "77", "Transport", late.Header.Get("Transport"))
	l.reply(bye, 200, "")
	l.wantEnd()
	p.WantEnd()
	e.drain()
}

// A session keeps playing if the origin refuses PAUSE.
func TestSessionRefusedPause(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	p.Send("PAUSE", "")
	l.reply(l.request("PAUSE"), 405, "")
	p.WantStatus(405)
	if !e.onlySession().playing.Load() {
		t.Error("the session is marked as paused")
	}
}

// An origin may send the Session header only in its first SETUP response.
func TestSessionNamedOnce(t *testing.T) {
	p, l := setUpFirstTrack(t)
	p.Send("SETUP", "/trackID=1", "Transport", "RTP/AVP/TCP;interleaved=2-3")
	req := l.request("SETUP")
	l.reply(req, 200, "", "Transport", req.Header.Get("Transport"))
	p.WantStatus(200)
}
