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
func connOf(s *Server, path, subject, addr string) *Conn {
	v := &proxy.Viewer{Path: path, Subject: subject, Addr: netip.MustParseAddrPort(addr)}
	near, far := net.Pipe()
	near.Close()
	return &Conn{server: s, viewer: v, Out: &outlet{Conn: far}}
}

// playingOn is a session over UDP that was made on a connection.
func playingOn(c *Conn) (*Session, *projector) {
	p := &projector{}
	s := newSession(c, nil, true)
	s.Player = p
	s.playing.Store(true)
	c.server.add(s)
	return s, p
}

// A session is its connection's, and then the same viewer's. What nobody has and what
// is another's look the same.
func TestNamed(t *testing.T) {
	server := New()
	owner := connOf(server, "/cam", "ann", "10.0.0.1:1")
	s, p := playingOn(owner)
	f := func(c *Conn, id string, want *Session, ok bool) {
		t.Helper()
		if got, err := server.named(c, id); got != want || (err == nil) != ok || err != nil && proxy.Refused(err).Reason != proxy.NoSession {
			t.Errorf("%+v names %q: %v, %v", c.viewer, id, got, err)
		}
	}
	same := connOf(server, "/cam", "ann", "10.0.0.1:2")
	f(owner, s.id, s, true)
	f(same, s.id, nil, false) // the other one is there
	f(same, "", nil, true)
	f(same, "unknown", nil, false)
	owner.leave("gone")
	s.udp = false // as if it had not been ended yet
	f(same, s.id, nil, false)
	s.udp = true
	f(same, s.id, s, true)
	if len(s.over) != 1 {
		t.Errorf("%d connections carry the session on, want 1", len(s.over))
	}
	f(connOf(server, "/cam", "ann", "10.0.0.2:2"), s.id, nil, false)
	f(connOf(server, "/cam", "bob", "10.0.0.1:2"), s.id, nil, false)
	f(connOf(server, "/other", "ann", "10.0.0.1:2"), s.id, nil, false)
	s.end("test")
	s.end("again")
	f(same, s.id, nil, false)
	if server.add(s) || len(server.sessions) != 0 || p.ended() != "test" { // answered when it had ended
		t.Errorf("%d left behind, ended by %q", len(server.sessions), p.ended())
	}
}

// A viewer's port is that of the last session who wants it.
func TestClaim(t *testing.T) {
	server := New()
	port := netip.MustParseAddrPort("10.0.0.1:5000")
	old, gone := playingOn(connOf(server, "/cam", "", "10.0.0.1:1"))
	server.claim(old, port)
	next, stays := playingOn(connOf(server, "/cam", "", "10.0.0.1:2"))
	server.claim(next, port)
	server.claim(next, port)
	if server.speaker(port) != next || gone.ended() != "its port was taken over" || stays.ended() != "" {
		t.Errorf("the one before ended by %q, the next by %q", gone.ended(), stays.ended())
	}
	next.conn.leave("gone")
	back := connOf(server, "/cam", "", "10.0.0.1:3")
	_, out := net.Pipe()
	back.Out = &outlet{Conn: out}
	server.named(back, next.id) //nolint:errcheck // who carries on may then begin anew
	anew, _ := playingOn(back)
	server.claim(anew, port)
	if err := out.SetDeadline(time.Time{}); stays.ended() == "" || err != nil {
		t.Errorf("the one before ended by %q, and the connection of the next: %v", stays.ended(), err)
	}
	anew.end("test")
	if len(server.ports) != 0 {
		t.Errorf("%d ports left behind", len(server.ports))
	}
}

// A session over UDP outlives its connection as long as its viewer reports or goes on over
// another connection, and then by the grace.
func TestOrphansWhoReport(t *testing.T) {
	f := func(what string, lives func(s *Session)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			c := connOf(New(), "/cam", "", "10.0.0.1:1")
			s, p := playingOn(c)
			c.leave("gone")
			over := make(chan struct{})
			go func() { defer close(over); c.outlive() }()
			lives(s)
			time.Sleep(OrphanTimeout - time.Millisecond)
			synctest.Wait()
			if why := p.ended(); why != "" {
				t.Errorf("%s: ended too soon: %s", what, why)
			}
			time.Sleep(2 * time.Millisecond)
			synctest.Wait()
			if p.ended() == "" {
				t.Errorf("%s: goes on", what)
			}
			<-over
		})
	}
	f("silent", func(*Session) {})
	f("reports", func(s *Session) {
		for range 100 {
			time.Sleep(OrphanTimeout - time.Millisecond)
			s.word(time.Now())
		}
	})
	f("another connection", func(s *Session) {
		other := connOf(s.server, "/cam", "", "10.0.0.1:2")
		s.server.named(other, s.id) //nolint:errcheck // it would end too soon
		time.Sleep(100 * OrphanTimeout)
		other.leave("gone, too")
	})
}

// A viewer who is connected and plays over UDP has the time-out; one who has paused may be silent.
func TestSilentViewer(t *testing.T) {
	server := New()
	c := connOf(server, "/cam", "", "10.0.0.1:1")
	s, p := playingOn(c)
	s.heard.Store(time.Time{})
	server.named(c, "") //nolint:errcheck // a request that names no session is a word, too
	server.endSilent(time.Now().Add(SessionTimeout - time.Second))
	s.playing.Store(false)
	server.endSilent(time.Now().Add(2 * SessionTimeout))
	if why := p.ended(); why != "" {
		t.Errorf("ended: %s", why)
	}
	s.playing.Store(true)
	server.endSilent(time.Now().Add(SessionTimeout))
	if p.ended() == "" {
		t.Error("goes on")
	}
}

// Requests that are read behind the end of a connection make no session, which could outlive it over UDP.
func TestNoSessionAfterTheEnd(t *testing.T) {
	c := connOf(New(), "/cam", "", "10.0.0.1:1")
	_, before := playingOn(c)
	c.End("banned")
	if after, _ := playingOn(c); before.ended() != "banned" || len(c.Sessions()) != 0 || c.server.sessions[after.id] != nil {
		t.Errorf("the one before ended by %q, and there are %d", before.ended(), len(c.server.sessions))
	}
}

// A PLAY that names a session just before it ends finds none.
func TestNoPlayAfterTheEnd(t *testing.T) {
	c := connOf(New(), "/cam", "", "10.0.0.1:1")
	s := newSession(c, newCinema(t, "/cam").films["/cam"], true)
	s.Player = &projector{}
	c.server.add(s)
	s.end("taken over")
	err := c.play(t.Context(), &wire.Request{Method: "PLAY", URL: "rtsp://edge/cam"}, s)
	if err == nil || proxy.Refused(err).Reason != proxy.NoSession || s.playing.Load() {
		t.Errorf("play: %v, and it plays: %v", err, s.playing.Load())
	}
}

// What does not play over UDP ends with its connection.
func TestEndsWithItsConnection(t *testing.T) {
	c := connOf(New(), "/cam", "", "10.0.0.1:1")
	_, stays := playingOn(c)
	paused, one := playingOn(c)
	paused.playing.Store(false)
	overTCP, other := playingOn(c)
	overTCP.udp = false
	c.leave("gone")
	if stays.ended() != "" || one.ended() != "gone" || other.ended() != "gone" {
		t.Errorf("ended by %q, %q and %q", stays.ended(), one.ended(), other.ended())
	}
}
