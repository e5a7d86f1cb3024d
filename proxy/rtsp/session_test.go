package rtsp

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/wire"
)

// connOf is a connection of a viewer, by hand.
func fakeConn(s *Server, path, subject, addr string) *Conn {
	v := &proxy.Viewer{Path: path, Subject: subject, Addr: netip.MustParseAddrPort(addr)}
	near, far := net.Pipe()
	near.Close()
	return &Conn{server: s, viewer: v, Out: &connWriter{Conn: far}}
}

// playingOn is a session over UDP that was made on a connection.
func playingSession(c *Conn) (*Session, *fakePlayer) {
	p := &fakePlayer{}
	s := newSession(c, nil, true)
	s.Player = p
	s.playing.Store(true)
	c.server.addSession(s)
	return s, p
}

// A session is its connection's, and then the same viewer's. What nobody has and what
// is another's look the same.
func TestLookupSession(t *testing.T) {
	server := New()
	owner := fakeConn(server, "/cam", "ann", "10.0.0.1:1")
	s, p := playingSession(owner)
	f := func(c *Conn, id string, want *Session, ok bool) {
		t.Helper()
		if got, err := server.lookupSession(c, id); got != want || (err == nil) != ok || err != nil && proxy.Refused(err).Reason != proxy.NoSession {
			t.Errorf("%+v names %q: %v, %v", c.viewer, id, got, err)
		}
	}
	same := fakeConn(server, "/cam", "ann", "10.0.0.1:2")
	f(owner, s.id, s, true)
	f(same, s.id, nil, false) // the other one is there
	f(same, "", nil, true)
	f(same, "unknown", nil, false)
	owner.detachSessions("gone")
	s.udp = false // as if it had not been ended yet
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
	if server.addSession(s) || len(server.sessions) != 0 || p.endReason() != "test" { // answered when it had ended
		t.Errorf("%d left behind, ended by %q", len(server.sessions), p.endReason())
	}
}

// A viewer's port is that of the last session who wants it.
func TestNewSessionTakesOverPorts(t *testing.T) {
	server := New()
	port := netip.MustParseAddrPort("10.0.0.1:5000")
	old, gone := playingSession(fakeConn(server, "/cam", "", "10.0.0.1:1"))
	server.claimPorts(old, port)
	next, stays := playingSession(fakeConn(server, "/cam", "", "10.0.0.1:2"))
	server.claimPorts(next, port)
	server.claimPorts(next, port)
	if server.sessionAt(port) != next || gone.endReason() != "its port was taken over" || stays.endReason() != "" {
		t.Errorf("the one before ended by %q, the next by %q", gone.endReason(), stays.endReason())
	}
	next.conn.detachSessions("gone")
	back := fakeConn(server, "/cam", "", "10.0.0.1:3")
	_, out := net.Pipe()
	back.Out = &connWriter{Conn: out}
	server.lookupSession(back, next.id) //nolint:errcheck // who carries on may then begin anew
	anew, _ := playingSession(back)
	server.claimPorts(anew, port)
	if err := out.SetDeadline(time.Time{}); stays.endReason() == "" || err != nil {
		t.Errorf("the one before ended by %q, and the connection of the next: %v", stays.endReason(), err)
	}
	anew.end("test")
	if len(server.ports) != 0 {
		t.Errorf("%d ports left behind", len(server.ports))
	}
}

// A session over UDP outlives its connection as long as its viewer reports or goes on over
// another connection, and then by the grace.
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
				t.Errorf("%s: goes on", what)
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
		s.server.lookupSession(other, s.id) //nolint:errcheck // it would end too soon
		time.Sleep(100 * OrphanTimeout)
		other.detachSessions("gone, too")
	})
}

// A viewer who is connected and plays over UDP has the time-out; one who has paused may be silent.
func TestIdleSessionTimesOut(t *testing.T) {
	server := New()
	c := fakeConn(server, "/cam", "", "10.0.0.1:1")
	s, p := playingSession(c)
	s.lastSeen.Store(time.Time{})
	server.lookupSession(c, "") //nolint:errcheck // a request that names no session is a word, too
	server.expireIdle(time.Now().Add(SessionTimeout - time.Second))
	s.playing.Store(false)
	server.expireIdle(time.Now().Add(2 * SessionTimeout))
	if why := p.endReason(); why != "" {
		t.Errorf("ended: %s", why)
	}
	s.playing.Store(true)
	server.expireIdle(time.Now().Add(SessionTimeout))
	if p.endReason() == "" {
		t.Error("goes on")
	}
}

// Requests that are read behind the end of a connection make no session, which could outlive it over UDP.
func TestNoSessionAfterConnEnds(t *testing.T) {
	c := fakeConn(New(), "/cam", "", "10.0.0.1:1")
	_, before := playingSession(c)
	c.End("banned")
	if after, _ := playingSession(c); before.endReason() != "banned" || len(c.Sessions()) != 0 || c.server.sessions[after.id] != nil {
		t.Errorf("the one before ended by %q, and there are %d", before.endReason(), len(c.server.sessions))
	}
}

// A PLAY that names a session just before it ends finds none.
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

// What does not play over UDP ends with its connection.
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
