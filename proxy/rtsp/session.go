package rtsp

import (
	"crypto/rand"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/moment"
)

// A Session is an RTSP session: a viewer of one stream.
type Session struct {
	Stream Stream
	Player Player // the user's, from its first SetUp on

	requested Stream // by the viewer: by multicast, Stream may be made of it
	id        string
	server    *Server
	conn      *Conn         // that made it; over TCP its media goes there
	viewer    *proxy.Viewer // as the gate has let him in
	udp       bool
	multicast bool // by multicast, which is UDP as well

	playing        atomic.Bool
	lastSeen       moment.Time // the viewer's last word
	orphanDeadline moment.Time // how long that lasts once his connection has gone

	backendMu   sync.Mutex // held while the user is asked; guards what follows
	tracks      []Track
	playRange   NPTRange // what the last PLAY plays
	lastRTPInfo string   // its RTP-Info

	// Guarded by Server.mu.
	conns []*Conn          // open ones on which its viewer speaks of it
	ports []netip.AddrPort // the viewer's, that it has claimed
	ended bool
}

// A Track is a track that a viewer has set up.
type Track struct {
	Number    int             // in the order of the description
	Channel   int             // interleaved, for RTP; the next one is for RTCP
	RTP, RTCP *net.UDPAddr    // the viewer's; nil over TCP
	Group     *MulticastGroup // that the viewer joins; nil without multicast

	url string // as SETUP wrote it, for RTP-Info
}

func newSession(c *Conn, st Stream, udp bool) *Session {
	s := &Session{Stream: st, requested: st, id: rand.Text(), server: c.server, conn: c, viewer: c.viewer, udp: udp}
	s.touch(time.Now())
	return s
}

// Conn is the connection that made the session.
func (s *Session) Conn() *Conn { return s.conn }

// Viewer is who the gate has let in.
func (s *Session) Viewer() *proxy.Viewer { return s.viewer }

// Casts reports whether the viewer is in a group.
func (s *Session) IsMulticast() bool { return s.multicast }

// Connected reports whether there is a connection on which its viewer speaks of it.
func (s *Session) Connected() bool {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	return len(s.conns) > 0
}

// word notes that the viewer lives.
func (s *Session) touch(now time.Time) {
	s.lastSeen.Store(now)
	s.orphanDeadline.Store(now.Add(time.Duration(s.server.orphanTimeout.Load())))
}

// Hear takes what the viewer has sent to a group, as Server does what comes over UDP.
func (s *Session) ReceiveRTCP(pkt []byte) {
	defer proxy.Recover(s.server.Log, proxy.ScopeRTSP, nil)
	s.touch(time.Now())
	if !s.Player.Heard(pkt) {
		s.server.Garbled()
	}
}

// Rest tells that what was played has come to its end: the next PLAY begins anew.
func (s *Session) MarkStopped() { s.playing.Store(false) }

// Close ends a session from the edge's side, and the connections on which its viewer speaks of it.
func (s *Session) Close(reason string) { s.closeExcept(nil, reason) }

// closeBut is Close, and leaves one connection open.
func (s *Session) closeExcept(open *Conn, reason string) {
	for _, c := range s.end(reason) {
		if c != open {
			c.Out.Close() //nolint:errcheck // its reader finds out
		}
	}
}

// end ends a session, once. It returns the connections on which its viewer speaks of it.
func (s *Session) end(reason string) []*Conn {
	srv := s.server
	srv.mu.Lock()
	if s.ended {
		srv.mu.Unlock()
		return nil
	}
	s.ended = true
	over := s.conns
	s.conns = nil
	for _, c := range over {
		c.attached = slices.DeleteFunc(c.attached, func(o *Session) bool { return o == s })
	}
	delete(srv.sessions, s.id)
	for _, a := range s.ports {
		if srv.ports[a] == s {
			delete(srv.ports, a)
		}
	}
	srv.mu.Unlock()
	s.backendMu.Lock()
	defer s.backendMu.Unlock()
	s.playing.Store(false)
	s.endPlayer(reason)
	s.conn.removeSession(s)
	return over
}

// endPlayer contains a panic in Player.End, because the caller may be serving another session.
func (s *Session) endPlayer(reason string) {
	defer proxy.Recover(s.server.Log, proxy.ScopeRTSP, nil)
	if s.Player != nil {
		s.Player.End(reason)
	}
}

// hasEnded reports whether the Player has been told of the end, or is about to be once it is asked nothing else.
func (s *Session) hasEnded() bool {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	return s.ended
}

// track returns a track that has been set up.
func (s *Session) track(n int) (Track, bool) {
	i := slices.IndexFunc(s.tracks, func(t Track) bool { return t.Number == n })
	if i < 0 {
		return Track{}, false
	}
	return s.tracks[i], true
}
