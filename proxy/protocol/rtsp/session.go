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
	"weir/proxy/sys/moment"
)

// A Session is an RTSP session: one client playing one stream.
type Session struct {
	Stream Stream
	Player Player // set by the Backend at the first SETUP
	// ClockZero is the time of position 0 if the response to PLAY is to have a clock range. Player.Play sets it.
	ClockZero time.Time

	requested Stream // the stream in the request URL; for multicast, Stream may be derived from it
	id        string
	server    *Server
	conn      *Conn         // created the session, and carries its media if it is interleaved
	viewer    *proxy.Viewer // the client, as admission control checked it
	udp       bool
	multicast bool // implies udp

	playing        atomic.Bool
	lastSeen       moment.Time // time of the last request or UDP packet
	orphanDeadline moment.Time // when the session expires if it has no connection

	backendMu   sync.Mutex // serializes calls of the Backend and the Player; guards the next three fields
	tracks      []Track
	playRange   NPTRange // Range of the last PLAY response
	lastRTPInfo string   // RTP-Info of the last PLAY response

	// Guarded by Server.mu.
	conns []*Conn          // open connections that have referred to the session
	ports []netip.AddrPort // the client's UDP addresses, as keys of Server.ports
	ended bool
}

// A Track is a track that a client has set up.
type Track struct {
	Number    int             // index in the SDP
	Channel   int             // interleaved RTP channel; RTCP uses the next one
	RTP, RTCP *net.UDPAddr    // the client's addresses; nil for TCP
	Group     *MulticastGroup // nil for unicast

	url string // the SETUP URL, for RTP-Info
}

func newSession(c *Conn, st Stream, udp bool) *Session {
	s := &Session{Stream: st, requested: st, id: rand.Text(), server: c.server, conn: c, viewer: c.viewer, udp: udp}
	s.touch(time.Now())
	return s
}

// Conn returns the connection that created the session.
func (s *Session) Conn() *Conn { return s.conn }

// Viewer returns the client, as admission control checked it.
func (s *Session) Viewer() *proxy.Viewer { return s.viewer }

// IsMulticast reports whether the session uses multicast.
func (s *Session) IsMulticast() bool { return s.multicast }

// Connected reports whether the session is attached to an open connection.
func (s *Session) Connected() bool {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	return len(s.conns) > 0
}

// touch resets the session's timeouts.
func (s *Session) touch(now time.Time) {
	s.lastSeen.Store(now)
	s.orphanDeadline.Store(now.Add(time.Duration(s.server.orphanTimeout.Load())))
}

// ReceiveRTCP handles an RTCP packet from the client, such as one sent to a multicast group. A panic in the Player
// drops only that packet.
func (s *Session) ReceiveRTCP(pkt []byte) {
	defer proxy.Recover(s.server.Log, proxy.ScopeRTSP, nil)
	s.touch(time.Now())
	if !s.Player.Heard(pkt) {
		s.server.Garbled()
	}
}

// MarkStopped records that playback has reached its end, so that the next PLAY starts it again.
func (s *Session) MarkStopped() { s.playing.Store(false) }

// Close ends the session and closes the connections attached to it.
func (s *Session) Close(reason string) { s.closeExcept(nil, reason) }

// closeExcept is like Close, but does not close the connection passed as open.
func (s *Session) closeExcept(open *Conn, reason string) {
	for _, c := range s.end(reason) {
		if c != open {
			c.Out.Close() //nolint:errcheck // the read loop handles the close
		}
	}
}

// end ends the session and returns the connections that were attached to it. Later calls return nil.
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

// endPlayer calls Player.End and recovers any panic in it, because the calling goroutine may be serving another
// session.
func (s *Session) endPlayer(reason string) {
	defer proxy.Recover(s.server.Log, proxy.ScopeRTSP, nil)
	if s.Player != nil {
		s.Player.End(reason)
	}
}

// hasEnded reports whether end has been called. Player.End may still be waiting for backendMu.
func (s *Session) hasEnded() bool {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	return s.ended
}

// track returns the track with SDP index n, if it has been set up.
func (s *Session) track(n int) (Track, bool) {
	i := slices.IndexFunc(s.tracks, func(t Track) bool { return t.Number == n })
	if i < 0 {
		return Track{}, false
	}
	return s.tracks[i], true
}
