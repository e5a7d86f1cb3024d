package rtsp

import (
	"cmp"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/internal/netio"
)

// A session is an RTSP session: a viewer of one feed. Its data plane (at, and
// what depends on it) belongs to its connection, under the connection's lock, or
// to its udp target, under that one's.
type session struct {
	feed    *liveStream
	conn    *conn // that made it; over TCP also the one that carries the media
	control *rtsp.Session
	ticket  proxy.Ticket
	udp     *udpTarget // nil over TCP
	meter   *live.Meter

	// By track. Written by SETUP, before any PLAY.
	channels   []int // interleaved channel of RTP; -1: not set up
	isVerbatim bool  // the viewer wants what stands in the ring: no copy, no other channels

	flow.Reader                      // its place; guarded like the data plane
	leaveFlow     func()             // takes it out of the fan-out; nil while it does not play
	nextPositions []flow.RTPPosition // what comes next for who watches a film, since Stop

	mu        sync.Mutex
	state     sessionState
	reason    string           // why it ended, if the edge ended it
	playStart time.Time        // when it began to play last
	reports   []receiverReport // by track; nil: nothing yet
}

// A sessionState is the state of an RTSP session. Its values appear in the status JSON.
type sessionState string

const (
	stateReady   sessionState = "ready"
	statePlaying sessionState = "playing"
	statePaused  sessionState = "paused"
	stateEnded   sessionState = "ended"
)

func newSession(f *liveStream, c *conn, of *rtsp.Session, t proxy.Ticket) *session {
	s := &session{feed: f, conn: c, control: of, ticket: t, meter: f.Counters.NewMeter(t), state: stateReady, channels: make([]int, len(f.SDP.Media))}
	for i := range s.channels {
		s.channels[i] = -1
	}
	return s
}

// setUp adds a track.
func (s *session) setUp(track, channel int) {
	s.channels[track] = channel
	s.isVerbatim = true
	for i := range s.feed.SDP.Media {
		if s.channels[i] != 2*i && s.feed.SDP.Media[i].IsPlayable() {
			s.isVerbatim = false
		}
	}
}

// begin gives the session to the fan-out; its 200 has been written.
func (s *session) start(o *flow.StartPoint) {
	s.setState(statePlaying)
	if s.isMulticast() {
		s.feed.group.play(s, o)
	}
	if s.udp != nil {
		s.udp.start(s, o)
		return
	}
	s.joinFlow(s.conn)
	s.conn.flush() // what was published before the fan-out knew us
}

func (s *session) joinFlow(r flow.Receiver) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == statePlaying && s.leaveFlow == nil {
		s.leaveFlow = s.feed.Flow.Join(r)
	}
}

// rest takes the session out of the fan-out.
func (s *session) stop(state sessionState) {
	s.setState(state)
	s.mu.Lock()
	remove := s.leaveFlow
	s.leaveFlow = nil
	s.mu.Unlock()
	if remove != nil {
		remove()
	}
	s.conn.stopPlay(s)
	if s.udp != nil {
		s.udp.halt()
	}
}

// goodbye ends what a session that plays is sent, with a goodbye of each track. It does
// not wait.
func (s *session) sendBye(now time.Time) {
	if !s.isPlaying() {
		return
	}
	byes := s.feed.Flow.ByePackets(now)
	if s.udp == nil {
		b := s.appendReports(nil, byes) // while it plays: no track is set up meanwhile
		s.stop(stateEnded)
		s.conn.queueFrames(b)
		return
	}
	s.stop(stateEnded)
	if s.isMulticast() {
		if b := s.feed.group.batch(); b != nil {
			s.udp.addReports(b, byes)
			b.Send()
		}
		return
	}
	b := s.conn.s.batches.Get().(*netio.Batch)
	defer s.conn.s.batches.Put(b)
	s.udp.addReports(b, byes)
	b.Send()
}

// close ends the session from the edge's side. It does not wait. A viewer of a film may have gone to another channel meanwhile.
func (s *session) close() {
	if s.feed.HasViewer(s) {
		s.control.Close("its feed has ended")
	}
}

func (s *session) usesUDP() bool { return s.udp != nil }

// served reports whether all that the ring has is written, or never will be.
func (s *session) isCaughtUp() bool {
	if s.isMulticast() {
		return true // the feed's end leaves all who hear by datagrams the time for it
	}
	if s.udp != nil {
		return s.udp.isCaughtUp()
	}
	return s.conn.isCaughtUp(s)
}

// told reports whether its goodbye is on its way, or never will be.
func (s *session) isDrained() bool { return s.udp != nil || s.conn.isDrained() }

// End implements rtsp.Player.
func (s *session) End(reason string) {
	s.stop(stateEnded)
	if s.isMulticast() {
		s.feed.group.leave(s)
	}
	s.feed.Unsubscribe(s)
	s.ticket.Close()
	if e := s.conn.s.cfg.Log.Check(zap.DebugLevel, "viewer left"); e != nil {
		e.Write(zap.Stringer("viewer", s.conn.RemoteAddr()), zap.String("path", s.feed.Key.Path), zap.Uint64("bytes", s.meter.Bytes()),
			zap.Uint64("jumps", s.meter.Jumps()), zap.Duration("duration", time.Since(s.meter.Since)), zap.String("reason", cmp.Or(s.closeReason(), reason)))
	}
}

// Status implements live.Viewer.
func (s *session) Status() live.ViewerStatus {
	transport := "tcp"
	if s.isMulticast() {
		transport = "multicast"
	} else if s.udp != nil {
		transport = "udp"
	}
	st := s.meter.Status(transport, s.conn.RemoteAddr().String(), s.conn.Viewer.UserAgent)
	s.mu.Lock()
	defer s.mu.Unlock()
	st.State, st.Reception = string(s.state), s.reception(time.Now())
	return st
}

func (s *session) setState(state sessionState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != stateEnded {
		s.state = state
	}
}

func (s *session) isPlaying() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == statePlaying
}

func (s *session) setReason(r string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reason = r
}

func (s *session) closeReason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// What follows is called with the data plane's lock held.

// catchUp moves a viewer who is far behind, and counts that.
func (s *session) catchUp() {
	if s.Reader.CatchUp() {
		s.meter.Jumped()
	}
}

// next is the next packet of a track that is set up, and the channel it is of.
func (s *session) next() (pkt []byte, channel uint8, needsRewrite bool) {
	for {
		pkt, ch, needsRewrite := s.Next()
		if pkt == nil || s.channels[ch/2] >= 0 {
			return pkt, ch, needsRewrite
		}
	}
}

// mapped reports whether what the viewer gets next differs from what stands in the ring.
func (s *session) needsCopy() bool { return s.NeedsRewrite() || !s.isVerbatim }

// appendMapped appends what the ring has for a viewer who chose other channels,
// or some of the tracks only, or who is in his burst; about maxMapped bytes at most.
func (s *session) appendCopies(b []byte) []byte {
	for len(b) < maxCopyBytes && s.needsCopy() { // else the next packet is the first that goes out as it stands in the ring
		pkt, ch, needsRewrite := s.next()
		if pkt == nil {
			break
		}
		b = append(b, '$', byte(s.channels[ch/2])+ch%2, byte(len(pkt)>>8), byte(len(pkt)))
		b = append(b, pkt...)
		if needsRewrite {
			s.Restamp(b[len(b)-len(pkt):])
		}
	}
	return b
}

// appendFirst appends the first media behind the answer to PLAY, about maxMapped bytes at most: both leave
// with one write.
func (s *session) appendFirst(b []byte) []byte {
	if !s.Ready() {
		return b
	}
	before := len(b)
	if s.needsCopy() {
		b = s.appendCopies(b)
	} else {
		piece := s.Peek(maxCopyBytes) // whole packets
		b = append(b, piece...)
		s.Advance(len(piece))
	}
	s.meter.Sent(len(b) - before)
	return b
}

// appendReports appends RTCP, by track.
func (s *session) appendReports(b []byte, reports [][]byte) []byte {
	for i, r := range reports {
		if out := s.channels[i]; out >= 0 && r != nil {
			b = append(b, '$', byte(out)+1, byte(len(r)>>8), byte(len(r)))
			b = append(b, r...)
		}
	}
	return b
}
