package rtsp

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// fakeConn returns a Conn for the given client that has no real connection.
func fakeConn(s *Server, path, subject, addr string) *Conn {
	v := &proxy.Viewer{Path: path, Subject: subject, Addr: netip.MustParseAddrPort(addr)}
	near, far := net.Pipe()
	near.Close()
	return &Conn{server: s, viewer: v, Out: &connWriter{Conn: far}}
}

// playingSession registers a session on c that plays over UDP.
func playingSession(c *Conn) (*Session, *fakePlayer) {
	p := &fakePlayer{}
	s := newSession(c, nil, true)
	s.Player = p
	s.playing.Store(true)
	c.server.addSession(s)
	return s, p
}

// Only the owning connection may use a session, or after its disconnect another connection of the same client. Unknown
// sessions and those of other clients get the same error.
func TestLookupSession(t *testing.T) {
	server := New()
	owner := fakeConn(server, "/cam", "ann", "10.0.0.1:1")
	s, p := playingSession(owner)
	f := func(c *Conn, id string, want *Session, ok bool) {
		t.Helper()
		if got, err := server.lookupSession(c, id); got != want || (err == nil) != ok ||
			err != nil && proxy.Refused(err).Reason != proxy.NoSession {
			t.Errorf("%+v names %q: %v, %v", c.viewer, id, got, err)
		}
	}
	same := fakeConn(server, "/cam", "ann", "10.0.0.1:2")
	f(owner, s.id, s, true)
	f(same, s.id, nil, false) // the owner is still connected
	f(same, "", nil, true)
	f(same, "unknown", nil, false)
	owner.detachSessions("gone")
	s.udp = false // a TCP session that has not been ended yet
	f(same, s.id, nil, false)
	s.udp = true
	f(same, s.id, s, true)
	if len(s.conns) != 1 {
		t.Errorf("%d connections carry the session on, want 1", len(s.conns))
	}
	f(fakeConn(server, "/cam", "ann", "10.0.0.2:2"), s.id, nil, false)
	f(fakeConn(server, "/cam", "bob", "10.0.0.1:2"), s.id, nil, false)
	f(fakeConn(server, "/other", "ann", "10.0.0.1:2"), s.id, nil, false)
	s.end("test")
	s.end("again")
	f(same, s.id, nil, false)
	// an ended session is not registered
	if server.addSession(s) || len(server.sessions) != 0 || p.endReason() != "test" {
		t.Errorf("%d left behind, ended by %q", len(server.sessions), p.endReason())
	}
}

// A new session with the same client port ends the previous session.
func TestNewSessionTakesOverPorts(t *testing.T) {
	server := New()
	port := netip.MustParseAddrPort("10.0.0.1:5000")
	old, gone := playingSession(fakeConn(server, "/cam", "", "10.0.0.1:1"))
	server.claimPorts(old, port)
	next, stays := playingSession(fakeConn(server, "/cam", "", "10.0.0.1:2"))
	server.claimPorts(next, port)
	server.claimPorts(next, port)
	if server.sessionAt(port) != next || gone.endReason() != "client port reused by a new session" ||
		stays.endReason() != "" {
		t.Errorf("the previous session ended with %q, the next by %q", gone.endReason(), stays.endReason())
	}
	next.conn.detachSessions("gone")
	back := fakeConn(server, "/cam", "", "10.0.0.1:3")
	_, out := net.Pipe()
	back.Out = &connWriter{Conn: out}
	server.lookupSession(back, next.id) //nolint:errcheck // attaches the new connection
	anew, _ := playingSession(back)
	server.claimPorts(anew, port)
	if err := out.SetDeadline(time.Time{}); stays.endReason() == "" || err != nil {
		t.Errorf("the previous session ended with %q, and the connection of the next: %v", stays.endReason(), err)
	}
	anew.end("test")
	if len(server.ports) != 0 {
		t.Errorf("%d ports left behind", len(server.ports))
	}
}

// A UDP session outlives its connection while RTCP arrives or another connection is attached, and then ends after
// OrphanTimeout.
func TestOrphanLivesWhileClientReports(t *testing.T) {
	f := func(what string, keepAlive func(s *Session)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			c := fakeConn(New(), "/cam", "", "10.0.0.1:1")
			s, p := playingSession(c)
			c.detachSessions("gone")
			over := make(chan struct{})
			go func() { defer close(over); c.waitOrphans() }()
			keepAlive(s)
			time.Sleep(OrphanTimeout - time.Millisecond)
			synctest.Wait()
			if why := p.endReason(); why != "" {
				t.Errorf("%s: ended too soon: %s", what, why)
			}
			time.Sleep(2 * time.Millisecond)
			synctest.Wait()
			if p.endReason() == "" {
				t.Errorf("%s: the session did not end", what)
			}
			<-over
		})
	}
	f("silent", func(*Session) {})
	f("reports", func(s *Session) {
		for range 100 {
			time.Sleep(OrphanTimeout - time.Millisecond)
			s.touch(time.Now())
		}
	})
	f("another connection", func(s *Session) {
		other := fakeConn(s.server, "/cam", "", "10.0.0.1:2")
		s.server.lookupSession(other, s.id) //nolint:errcheck // a failure ends the session too early
		time.Sleep(100 * OrphanTimeout)
		other.detachSessions("gone, too")
	})
}

// A connected client that plays over UDP times out after SessionTimeout. A paused one does not.
func TestIdleSessionTimesOut(t *testing.T) {
	server := New()
	c := fakeConn(server, "/cam", "", "10.0.0.1:1")
	s, p := playingSession(c)
	s.lastSeen.Store(time.Time{})
	server.lookupSession(c, "") //nolint:errcheck // a request without a Session header counts as a keepalive
	server.expireIdle(time.Now().Add(SessionTimeout - time.Second))
	s.playing.Store(false)
	server.expireIdle(time.Now().Add(2 * SessionTimeout))
	if why := p.endReason(); why != "" {
		t.Errorf("ended: %s", why)
	}
	s.playing.Store(true)
	server.expireIdle(time.Now().Add(SessionTimeout))
	if p.endReason() == "" {
		t.Error("the session did not end")
	}
}

// Requests that are read after End create no session, which over UDP could outlive the connection.
func TestNoSessionAfterConnEnds(t *testing.T) {
	c := fakeConn(New(), "/cam", "", "10.0.0.1:1")
	_, before := playingSession(c)
	c.End("banned")
	if after, _ := playingSession(c); before.endReason() != "banned" || len(c.Sessions()) != 0 ||
		c.server.sessions[after.id] != nil {
		t.Errorf("the previous session ended with %q, and there are %d", before.endReason(), len(c.server.sessions))
	}
}

// A PLAY fails if its session ends between the lookup and the call of the Player.
func TestNoPlayAfterSessionEnds(t *testing.T) {
	c := fakeConn(New(), "/cam", "", "10.0.0.1:1")
	s := newSession(c, newFakeBackend(t, "/cam").streams["/cam"], true)
	s.Player = &fakePlayer{}
	c.server.addSession(s)
	s.end("taken over")
	err := c.play(t.Context(), &wire.Request{Method: "PLAY", URL: "rtsp://edge/cam"}, s)
	if err == nil || proxy.Refused(err).Reason != proxy.NoSession || s.playing.Load() {
		t.Errorf("play: %v, and it plays: %v", err, s.playing.Load())
	}
}

// Paused sessions and TCP sessions end with their connection.
func TestSessionEndsWithConnection(t *testing.T) {
	c := fakeConn(New(), "/cam", "", "10.0.0.1:1")
	_, stays := playingSession(c)
	paused, one := playingSession(c)
	paused.playing.Store(false)
	overTCP, other := playingSession(c)
	overTCP.udp = false
	c.detachSessions("gone")
	if stays.endReason() != "" || one.endReason() != "gone" || other.endReason() != "gone" {
		t.Errorf("ended by %q, %q and %q", stays.endReason(), one.endReason(), other.endReason())
	}
}
