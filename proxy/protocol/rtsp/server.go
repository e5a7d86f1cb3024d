// Package rtsp is an RTSP 1.0 server (RFC 2326). It parses requests, manages sessions, negotiates transports and
// responds. A Backend provides the streams and sends their media.
//
//	front ──► Conn.Serve ──► Session ──► Backend: Describe, SetUp
//	     (one goroutine per client)      Player: Play, Pause, End
//
// An idle client costs one goroutine and a small read buffer. Every request is handled within 4 KB of stack, which is
// why large values such as Transport are passed by pointer. A deeper call would double the goroutine's stack until the
// next garbage collection. Responses go to a ResponseWriter, so handling a request never blocks on the client's socket.
//
// A session belongs to the connection that created it. A session that plays over UDP outlives its connection, and the
// same client may continue it on another. It ends when neither requests nor RTCP arrive for a timeout.
//
// The package does not support publishing. It accepts 16 transports in a Transport header, and closes a connection
// after 8 requests that fail with 400, 401 or 403. A panic ends one connection or drops one datagram.
//
// Lock order: Session.backendMu before Server.mu. The Backend and the Player may be called with the former held, but
// never with the latter.
package rtsp

import (
	"context"
	"io"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/udp"
)

// A Backend provides the streams of a Server. Its errors are *proxy.Refusal or ErrOtherMode.
type Backend interface {
	// Describe returns the stream for a DESCRIBE or SETUP, and may block. v describes that request, which admission
	// control has allowed. c.Viewer holds the result of that check, such as a restriction to recordings.
	Describe(ctx context.Context, c *Conn, v *proxy.Viewer) (Stream, error)
	// SetUp adds a track to a session. For the first track it must set s.Player.
	SetUp(ctx context.Context, s *Session, t Track) error
}

// A Stream is a live stream or VOD asset that clients can set up and play. Streams are compared with ==.
type Stream interface {
	Path() string                                              // canonical path
	Media() []sdp.Media                                        // one per track
	Describe(v *proxy.Viewer) (text []byte, extra wire.Header) // SDP, and extra response headers
	SSRC(track int) uint32
	Datagrams() bool // reports whether the stream may be sent over UDP

	// AddOptionsHeader reports changes since DESCRIBE in the response to OPTIONS.
	AddOptionsHeader(*proxy.Viewer, *wire.Header)

	// Casts reports whether multicast is currently available.
	Casts() bool
	// Cast returns the stream to multicast: the stream itself, or a live channel made from it. Errors are
	// *proxy.Refusal.
	Cast(ctx context.Context) (Stream, error)
	// Group returns the destination of a track of a stream that Cast has returned. Errors are *proxy.Refusal.
	Group(track int) (*MulticastGroup, error)
}

// A Player sends the media of one session. Calls are serialized, except for Heard.
type Player interface {
	// Play starts a live stream at the live edge, or a VOD asset near PlayPosition. It may block. On success it calls
	// ok to build the PLAY response, writes that response to c, and then sends media. Otherwise it returns a
	// *proxy.Refusal.
	Play(ctx context.Context, c *Conn, req *wire.Request, ok func(NPTRange, []TrackStart) []byte) error
	// Seeks reports whether a PLAY asks for another time than the present of a live stream.
	Seeks(req *wire.Request) bool
	// Pause stops the media.
	Pause()
	// End releases the session's resources. It is called once, and must not block on the client.
	End(reason string)
	// Heard handles an RTCP packet that arrived over UDP, and reports whether it is valid. It must not retain pkt.
	Heard(pkt []byte) bool
}

// A ResponseWriter sends a connection's responses, and receives the interleaved frames from the client.
type ResponseWriter interface {
	io.WriteCloser // Write takes one whole response; neither method blocks on the client
	// Finish blocks until all written responses have been sent, for at most a second.
	Finish()
	Frame(*wire.Frame)
}

// A TrackStart is the first sequence number and timestamp of a track, for RTP-Info (RFC 2326 §12.33).
type TrackStart struct {
	Known     bool // false if the track has had no packet yet
	Seq       uint16
	Timestamp uint32
}

const (
	// SessionTimeout ends a playing UDP session that receives neither requests nor RTCP while its connection is open.
	SessionTimeout = 60 * time.Second
	// OrphanTimeout is how long a playing UDP session survives without RTCP after its RTSP connection has closed.
	// Receivers send RTCP about every five seconds.
	OrphanTimeout = 15 * time.Second
)

// sweepInterval is how often sessions are checked for timeouts.
const sweepInterval = time.Second

// A Server serves RTSP connections. Set its exported fields before the first connection.
type Server struct {
	User    Backend
	Gate    proxy.Admitter
	Log     *zap.Logger
	Refused func(proxy.Reason) // called for each refused request
	Garbled func()             // called for each invalid RTCP datagram
	UDP     *udp.Pair          // server ports for RTP and RTCP; nil disables UDP

	// Recorder gets the refused requests. It may be nil.
	Recorder *outcome.Recorder

	orphanTimeout atomic.Int64 // nanoseconds

	mu       sync.Mutex
	closed   bool
	serving  sync.WaitGroup
	conns    map[*Conn]struct{}
	sessions map[string]*Session         // by session ID
	ports    map[netip.AddrPort]*Session // by the client's UDP address
}

// New returns a Server. The caller must set its exported fields.
func New() *Server {
	s := &Server{conns: map[*Conn]struct{}{}, sessions: map[string]*Session{}, ports: map[netip.AddrPort]*Session{}}
	s.SetOrphanTimeout(OrphanTimeout)
	return s
}

// SetOrphanTimeout overrides OrphanTimeout. It applies to each session from its next request or RTCP packet.
func (s *Server) SetOrphanTimeout(d time.Duration) { s.orphanTimeout.Store(int64(d)) }

// Orphans returns the number of sessions whose original connection has closed.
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

// Run reads the clients' UDP packets and expires idle sessions. When ctx is done, it closes all connections and waits
// for them.
func (s *Server) Run(ctx context.Context) {
	var readers sync.WaitGroup
	if s.UDP != nil {
		readers.Go(func() { s.readUDP(s.UDP.RTP, false) })
		readers.Go(func() { s.readUDP(s.UDP.RTCP, true) })
	}
	for proxy.Sleep(ctx, sweepInterval) {
		s.expireIdle(time.Now())
	}
	s.close()
	if s.UDP != nil {
		s.UDP.RTP.SetReadDeadline(time.Unix(1, 0))  //nolint:errcheck // a closed socket ends the reader too
		s.UDP.RTCP.SetReadDeadline(time.Unix(1, 0)) //nolint:errcheck // a closed socket ends the reader too
	}
	readers.Wait()
}

func (s *Server) close() {
	s.mu.Lock()
	s.closed = true
	left := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range left {
		c.End("server shutting down")
	}
	s.serving.Wait()
}

// expireIdle ends playing UDP sessions that have a connection but have been idle for SessionTimeout.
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
		ss.Close("session timed out")
	}
}

// addConn registers a connection. It returns false if the server has stopped.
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

// lookupSession returns the session with the given ID and attaches c to it. It returns nil for an empty ID. An unknown
// session and another client's session get the same error, because many clients may share one address.
func (s *Server) lookupSession(c *Conn, id string) (*Session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id == "" {
		for _, ss := range c.attached { // some players send keepalives without a Session header
			ss.touch(time.Now())
		}
		return nil, nil
	}
	ss := s.sessions[id]
	// Another connection may take over a session only if the original one has closed, the viewer is the same, and the
	// session uses UDP. A TCP session ends with its connection.
	if ss == nil || ss.conn != c && !(ss.conn.disconnected && ss.udp && c.viewer.Same(ss.viewer)) {
		return nil, &proxy.Refusal{Reason: proxy.NoSession}
	}
	if !slices.Contains(ss.conns, c) { // the client continues the session on a new connection
		ss.conns = append(ss.conns, c)
		c.attached = append(c.attached, ss)
	}
	ss.touch(time.Now())
	return ss, nil
}

// addSession registers a session after its first SETUP. It returns false if the session or its connection has ended.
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

// claimPorts assigns a client's UDP addresses to a session. It ends any other session with one of these addresses,
// because that client must have vanished or restarted.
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
		ss.closeExcept(to.conn, "client port reused by a new session")
	}
}
