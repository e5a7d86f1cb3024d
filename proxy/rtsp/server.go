// Package rtsp is the viewer's side of RTSP 1.0 (RFC 2326): it reads requests, knows sessions, chooses
// transports and answers. What is played it asks its User, who also sends the media.
//
//	front ──► Server.Serve ──► Conn ──► Session ──► User: Describe, SetUp; Player: Play, Pause, End
//	               (the viewer's goroutine)             └── writes PLAY's 200, and media right behind it
//
// A viewer who says nothing costs one goroutine, which waits for the next request with room for a usual one. All requests are
// answered within 4 KB of stack, so large things such as a Transport go by pointer: Go would double the stack, and each
// viewer have the larger one until the next garbage collection.
// Nothing here waits for the viewer's socket: answers go to an Out.
//
// A session is its connection's. One over UDP outlives it, and may be named on another connection of the
// same viewer; it ends when its viewer has given no word for a while.
//
// It is not for publishing, nor for media: it knows channels and ports, and no packets but what viewers
// send. Limits: 16 offers in a Transport field, 8 requests of a connection that are refused for what they
// show.
//
// Locks: Session.asking before Server.mu. The user is called with the first one held, and never with the
// second one.
package rtsp

import (
	"context"
	"io"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/udp"
	"weir/proxy/wire"
)

// A User knows what there is to be played. Errors are *proxy.Refusal, or ErrElsewhere.
type Backend interface {
	// Describe finds what a DESCRIBE or SETUP is about. v is the viewer as that request has him, whom the gate
	// has let in; what it has found is in c.Viewer: some may have nothing that is live. It may wait.
	Describe(ctx context.Context, c *Conn, v *proxy.Viewer) (Stream, error)
	// SetUp takes another track of a session. With the first one it gives the session its Player.
	SetUp(ctx context.Context, s *Session, t Track) error
}

// A Stream is what viewers set up and play. Streams are compared by ==.
type Stream interface {
	Path() string                                              // canonical
	Media() []sdp.Media                                        // by track
	Describe(v *proxy.Viewer) (text []byte, extra wire.Header) // for the answer
	SSRC(track int) uint32
	Datagrams() bool // may it go over UDP?
}

// A Player plays a session's media. It is asked one thing at a time, but for Heard.
type Player interface {
	// Play begins: what is live now, and what is stored where the viewer wants (From), or near there. What ok returns is the
	// answer, which the Player writes to c, and the media behind it. It may wait. Without a call of ok it returns why, a
	// *proxy.Refusal.
	Play(ctx context.Context, c *Conn, req *wire.Request, ok func(NPTRange, []TrackStart) []byte) error
	// Pause stops the media.
	Pause()
	// End gives back all that the session holds. It is called once, and does not wait for the viewer.
	End(reason string)
	// Heard takes RTCP that has come for the session over UDP, which is used until it returns. It is false
	// for what makes no sense.
	Heard(pkt []byte) bool
}

// An Out is where a connection's answers go, and the frames that come on it.
type ResponseWriter interface {
	io.WriteCloser // takes whole answers; neither waits for the viewer
	// Finish returns when what was written has left, or the viewer has had a second to take it.
	Finish()
	Frame(*wire.Frame)
}

// A Start is where a track begins, for RTP-Info (RFC 2326 §12.33).
type TrackStart struct {
	Known     bool // else nothing has come yet
	Seq       uint16
	Timestamp uint32
}

const (
	// Timeout is how long a viewer over UDP may give no word while his connection is open.
	SessionTimeout = 60 * time.Second
	// Grace is how long once it has gone: receivers report every five seconds or so.
	OrphanTimeout = 15 * time.Second
)

// look is how often sessions are looked at whose viewers may have gone.
const sweepInterval = time.Second

// A Server serves viewers' connections. Its fields are set before the first one.
type Server struct {
	User    Backend
	Gate    proxy.Admitter
	Log     *zap.Logger
	Refused func(proxy.Reason) // is told of each request that is refused
	Garbled func()             // is told of each datagram that makes no sense
	UDP     *udp.Pair          // that media leaves from, and viewers report to; nil: no UDP

	orphanTimeout atomic.Int64 // ns

	mu       sync.Mutex
	closed   bool
	serving  sync.WaitGroup
	conns    map[*Conn]struct{}
	sessions map[string]*Session         // by id
	ports    map[netip.AddrPort]*Session // by the viewer's address
}

// New returns a Server without its fields.
func New() *Server {
	s := &Server{conns: map[*Conn]struct{}{}, sessions: map[string]*Session{}, ports: map[netip.AddrPort]*Session{}}
	s.SetOrphanTimeout(OrphanTimeout)
	return s
}

// SetGrace changes the Grace for those who give a word from here on.
func (s *Server) SetOrphanTimeout(d time.Duration) { s.orphanTimeout.Store(int64(d)) }

// Orphans is how many sessions have lost the connection that made them.
func (s *Server) Orphans() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ss := range s.sessions {
		if ss.conn.disconnected {
			n++
		}
	}
	return n
}

// Run hears viewers over UDP, and ends sessions of those who say nothing. When ctx is done it ends all
// connections and returns when they have ended.
func (s *Server) Run(ctx context.Context) {
	var readers sync.WaitGroup
	if s.UDP != nil {
		readers.Go(func() { s.readUDP(s.UDP.RTP, false) })
		readers.Go(func() { s.readUDP(s.UDP.RTCP, true) })
	}
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case now := <-tick.C:
			s.expireIdle(now)
		case <-ctx.Done():
		}
	}
	s.close()
	if s.UDP != nil {
		s.UDP.RTP.SetReadDeadline(time.Unix(1, 0))  //nolint:errcheck // closed is as good
		s.UDP.RTCP.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // likewise
	}
	readers.Wait()
}

func (s *Server) close() {
	s.mu.Lock()
	s.closed = true
	var left []*Conn
	for c := range s.conns {
		left = append(left, c)
	}
	s.mu.Unlock()
	for _, c := range left {
		c.End("the server stops")
	}
	s.serving.Wait()
}

// endSilent ends sessions over UDP whose viewers are connected and have said nothing for the time-out.
func (s *Server) expireIdle(now time.Time) {
	s.mu.Lock()
	var expired []*Session
	for _, ss := range s.sessions {
		if ss.udp && len(ss.conns) > 0 && ss.playing.Load() && now.Sub(ss.lastSeen.Load()) >= SessionTimeout {
			expired = append(expired, ss)
		}
	}
	s.mu.Unlock()
	for _, ss := range expired {
		ss.Close("no word for the time-out")
	}
}

// enter takes a connection; false when the server has stopped.
func (s *Server) addConn(c *Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.serving.Add(1)
	s.conns[c] = struct{}{}
	return true
}

func (s *Server) removeConn(c *Conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	s.serving.Done()
}

// named returns the session that a connection names in a request, nil for "". One that there is not, or that
// is somebody else's, is refused alike: behind one address there may be many viewers.
func (s *Server) lookupSession(c *Conn, id string) (*Session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id == "" {
		for _, ss := range c.attached { // some players ask whether we are there, and name no session
			ss.touch(time.Now())
		}
		return nil, nil
	}
	ss := s.sessions[id]
	if ss == nil || ss.conn != c && !(ss.conn.disconnected && ss.udp && c.viewer.Same(ss.viewer)) { // over TCP it is about to end
		return nil, &proxy.Refusal{Reason: proxy.NoSession}
	}
	if !slices.Contains(ss.conns, c) { // the viewer goes on over another connection
		ss.conns = append(ss.conns, c)
		c.attached = append(c.attached, ss)
	}
	ss.touch(time.Now())
	return ss, nil
}

// add takes a session that has its first track; false if it has ended meanwhile.
func (s *Server) addSession(ss *Session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ss.ended || ss.conn.closing || ss.conn.disconnected {
		return false
	}
	s.sessions[ss.id] = ss
	ss.conn.owned = append(ss.conn.owned, ss)
	ss.conns = []*Conn{ss.conn}
	ss.conn.attached = append(ss.conn.attached, ss)
	return true
}

// claim gives a viewer's UDP addresses to a session. Another one that has them is of a viewer who has gone
// without a word, or has begun anew: two cannot receive there.
func (s *Server) claimPorts(to *Session, addrs ...netip.AddrPort) {
	var old []*Session
	s.mu.Lock()
	for _, a := range addrs {
		if previous := s.ports[a]; previous != nil && previous != to {
			old = append(old, previous)
		}
		if !to.ended {
			s.ports[a] = to
			to.ports = append(to.ports, a)
		}
	}
	s.mu.Unlock()
	for _, ss := range old {
		ss.closeExcept(to.conn, "its port was taken over")
	}
}
