package rtsp

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/transport/netio"
)

// A liveSession is one RTSP viewer of a live feed. Its Reader is guarded by the data-plane lock: connWriter.mu over
// TCP, or udpTarget.mu over UDP.
type liveSession struct {
	feed    *liveStream
	conn    *connWriter // the connection that created it, and over TCP carries its media
	control *rtsp.Session
	ticket  proxy.Ticket
	udp     *udpTarget // nil over TCP
	meter   *live.ViewerTrafficMeter

	// These are written by SETUP, before any PLAY.
	channels   []int // by track: the interleaved RTP channel, or -1 if the track is not set up
	isVerbatim bool  // all tracks are set up on the ring's channels, so packets need no copy

	// These are used only by the methods of rtsp.Player and by SETUP, which are serialized.
	tracks []rtsp.Track
	guest  *vodSession // plays the past; nil while the viewer is live

	releaseTracks func() // see live.Feed.UseTracks

	flow.Reader                      // its position in the ring
	leaveFlow     func()             // removes it from the fan-out; nil while it does not play
	nextPositions []flow.RTPPosition // set by Stop, for a near-VOD viewer that continues on another channel

	wasSlow atomic.Bool // the edge has disconnected it for reading too slowly

	mu        sync.Mutex
	state     sessionState
	playStart time.Time        // when it last started to play
	reports   []receiverReport // by track; nil before the first report
}

// A sessionState is the state of an RTSP session. Its values appear in the status JSON.
type sessionState string

const (
	stateReady   sessionState = "ready"
	statePlaying sessionState = "playing"
	statePaused  sessionState = "paused"
	stateEnded   sessionState = "ended"

	stateTimeshift sessionState = "timeshift" // a liveSession plays the past
)

func newLiveSession(f *liveStream, c *connWriter, of *rtsp.Session, t proxy.Ticket) *liveSession {
	return &liveSession{
		feed: f, conn: c, control: of, ticket: t, meter: f.Counters.NewMeter(t), state: stateReady,
		channels: slices.Repeat([]int{-1}, len(f.SDP.Media)),
	}
}

// IsPeer implements live.PeerViewer.
func (s *liveSession) IsPeer() bool { return s.control.Viewer().Peer }

// setUp adds a track on an interleaved channel.
func (s *liveSession) setUp(track, channel int) {
	for track >= len(s.channels) { // another edge takes hidden tracks too
		s.channels = append(s.channels, -1)
	}
	s.channels[track] = channel
	s.isVerbatim = true
	var taken []media.Track
	for _, t := range media.Tracks(s.feed.Media()[:len(s.channels)]) {
		s.isVerbatim = s.isVerbatim && s.channels[t.ID] == 2*t.ID
		if s.channels[t.ID] >= 0 {
			taken = append(taken, t)
		}
	}
	if s.releaseTracks != nil {
		defer s.releaseTracks()
	}
	s.releaseTracks = s.feed.UseTracks(taken)
}

// start begins the media, after the response to PLAY has been queued.
func (s *liveSession) start(o *flow.StartPoint) {
	s.setState(statePlaying)
	if s.isMulticast() {
		s.feed.group.play(s, o)
	}
	if s.udp != nil {
		s.udp.start(s, o)
		return
	}
	s.joinFlow(s.conn)
	s.conn.flush() // catch up on what arrived before Join
}

func (s *liveSession) joinFlow(r flow.Receiver) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == statePlaying && s.leaveFlow == nil {
		s.leaveFlow = s.feed.Flow.Join(r)
	}
}

// stop removes the session from the fan-out, and sets its state.
func (s *liveSession) stop(state sessionState) {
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

// sendBye ends a playing session with an RTCP BYE on each track. It does not block.
func (s *liveSession) sendBye(now time.Time) {
	if !s.isPlaying() {
		return
	}
	byes := s.feed.Flow.ByePackets(now)
	if s.udp == nil {
		b := s.appendReports(nil, byes) // before stop, since SETUP cannot change the channels while it plays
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
	b := s.conn.s.batches.Get().(*netio.DatagramBatch)
	defer s.conn.s.batches.Put(b)
	s.udp.addReports(b, byes)
	b.Send()
}

// close ends the session from the server's side, unless its viewer has moved to another near-VOD channel. It does not
// block.
func (s *liveSession) close() {
	if s.feed.HasViewer(s) {
		s.control.Close("the stream ended")
	}
}

func (s *liveSession) usesUDP() bool { return s.udp != nil }

// isCaughtUp reports whether the session has been sent all packets that the feed has received, or never will be.
func (s *liveSession) isCaughtUp() bool {
	if s.isMulticast() {
		return true // waitDrained gives all UDP viewers the same lead time
	}
	if s.udp != nil {
		return s.udp.isCaughtUp()
	}
	return s.conn.isCaughtUp(s)
}

// isDrained reports whether the session's RTCP BYE has been sent, or never will be.
func (s *liveSession) isDrained() bool { return s.udp != nil || s.conn.isDrained() }

// End implements rtsp.Player.
func (s *liveSession) End(reason string) {
	s.haltGuest()
	s.stop(stateEnded)
	if s.isMulticast() {
		s.feed.group.leave(s)
	}
	s.feed.Unsubscribe(s)
	if s.releaseTracks != nil {
		s.releaseTracks()
	}
	s.feed.TraceExit(outcome.TraceOfSession(s.ticket), s.wasSlow.Load())
	s.ticket.Close()
	if s.wasSlow.Load() {
		reason = "too slow"
	}
	if e := s.conn.s.cfg.Log.Check(zap.DebugLevel, "viewer left"); e != nil {
		e.Write(zap.Stringer("viewer", s.conn.RemoteAddr()), zap.String("path", s.feed.StreamKey.Path),
			zap.Uint64("bytes", s.meter.Bytes()),
			zap.Uint64("jumps", s.meter.Jumps()), zap.Duration("duration", time.Since(s.meter.Since)),
			zap.String("reason", reason))
	}
}

// Status implements live.Viewer.
func (s *liveSession) Status() live.ViewerStatus {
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

func (s *liveSession) setState(state sessionState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != stateEnded {
		s.state = state
	}
}

func (s *liveSession) isPlaying() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == statePlaying
}

// The remaining methods require the lock that guards the session's Reader: connWriter.mu over TCP, or udpTarget.mu over
// UDP.

// catchUp moves a viewer that is far behind to the newest keyframe, and counts the jump.
func (s *liveSession) catchUp() {
	if s.Reader.CatchUp() {
		s.meter.Jumped()
	}
}

// next returns the feed's next packet, and the interleaved channel number that it has in the feed's ring buffer. It
// skips tracks that the viewer has not set up.
func (s *liveSession) next() (pkt []byte, channel uint8, needsRewrite bool) {
	for {
		pkt, ch, needsRewrite := s.Next()
		if pkt == nil || s.channels[ch/2] >= 0 {
			return pkt, ch, needsRewrite
		}
	}
}

// needsCopy reports whether the next packet must be modified for this viewer, and so cannot be sent straight from the
// feed's shared ring buffer.
func (s *liveSession) needsCopy() bool { return s.NeedsRewrite() || !s.isVerbatim }

// appendCopies appends about maxCopyBytes of interleaved packets, copied from the ring. A copy is needed if the
// viewer chose other channel numbers, set up only some tracks, or gets fast-start timestamps.
func (s *liveSession) appendCopies(b []byte) []byte {
	for len(b) < maxCopyBytes && s.needsCopy() { // stops at the first packet that can be sent from the ring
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

// appendFirst appends about maxCopyBytes of media to the response to PLAY, so that both leave in one write.
func (s *liveSession) appendFirst(b []byte) []byte {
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

// appendReports appends one RTCP packet per track as interleaved frames.
func (s *liveSession) appendReports(b []byte, reports [][]byte) []byte {
	for i, r := range reports {
		if out := s.channels[i]; out >= 0 && r != nil {
			b = append(b, '$', byte(out)+1, byte(len(r)>>8), byte(len(r)))
			b = append(b, r...)
		}
	}
	return b
}
