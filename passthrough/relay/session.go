package relay

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/wire"
)

// A session is an RTSP session: the edge's towards the viewer, the origin's
// towards the origin.
type session struct {
	id        string // the viewer's
	binding   atomic.Pointer[originSession]
	conn      *viewerConn // on which it was made
	log       *zap.Logger
	usage     sessionUsage
	keepalive keepalive
	playing   atomic.Bool

	mu       sync.Mutex
	play     playState
	tracks   []*track
	ended    bool          // and takes no more tracks
	done     chan struct{} // closed when it has ended
	splicers *splicerGroup // of the leg's goroutine; nil: never moved
	playhead playhead      // likewise
	once     sync.Once
}

// A visit is the viewer's place, and what media they have had there.
type sessionUsage struct {
	ticket       proxy.Ticket
	start        time.Time
	bytes        atomic.Uint64
	pendingBytes int // bytes of the media in hand; of the leg's goroutine
}

// A berth is where a session is at an origin. It moves.
type originSession struct {
	conn *upstreamConn
	id   string // the session's id there
}

func (s *session) upstream() *upstreamConn { return s.binding.Load().conn }

// moves gives a session another berth, unless it has ended. What ends it sees the
// one or the other.
func (s *session) rebind(to *originSession) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.binding.Store(to)
	}
	return !s.ended
}

// end ends a session; only the first reason counts. It does not tell the origin.
func (s *session) end(reason string) {
	s.once.Do(func() {
		s.conn.relay.removeSession(s)
		s.mu.Lock()
		s.ended = true
		tracks, at := s.tracks, s.binding.Load()
		s.mu.Unlock()
		at.conn.removeSession(s, at.id)
		for _, t := range tracks {
			t.free()
		}
		s.usage.ticket.Close()
		close(s.done)
		s.log.Debug("viewer leaves", zap.Uint64("bytes", s.usage.bytes.Load()), zap.Duration("after", time.Since(s.usage.start).Round(time.Millisecond)), zap.String("reason", reason))
	})
}

// add takes a track, unless the session has ended.
func (s *session) addTrack(t *track) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.tracks = append(s.tracks, t)
	}
	return !s.ended
}

func (s *session) listTracks() []*track {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.tracks)
}

// reasonToStay is why the session cannot move, "" if it can.
func (s *session) migrationBlocker() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.playing.Load() && (s.play.request == nil || s.play.perTrack) {
		return reasonUnknown
	}
	for _, t := range s.tracks {
		switch {
		case t.setupRequest == nil || t.index < 0:
			return reasonUnknown
		case strings.Contains(strings.ToUpper(t.transport.Profile), "SAVP"), t.media.Encrypted():
			return reasonEncrypted
		}
	}
	return ""
}

func (s *session) numTracks() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.tracks)
}

// udp reports whether the session's media goes past the viewer's connection.
func (s *session) isUDP() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.tracks) > 0 && s.tracks[0].pair != nil
}

// url is what the session as a whole is called, as the viewer says it.
func (s *session) url() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.play.target != "" {
		return s.play.target
	}
	return s.upstream().requestURL
}

// did follows what a request has made of the session.
func (s *session) onResponse(uc *upstreamConn, req *wire.Request, res *wire.Response) {
	if req.Method == "PLAY" {
		saved := saveRequest(req)
		s.mu.Lock()
		several := s.play.perTrack || s.playing.Load() && s.play.target != req.URL
		s.play = playState{target: req.URL, request: saved, perTrack: several}
		s.mu.Unlock()
		s.onPlay(uc, req, res, true)
		s.playing.Store(true)
		uc.reader.isPlaying.Store(!s.isUDP()) // datagrams in lumps are lost, and some players mind their time
	}
}

// does follows a request on its way: data that an origin gets after a PAUSE makes
// some close the connection. It reports whether there will be none from now on.
func (s *session) onRequest(method string) (paused bool) {
	s.keepalive.lastRequest.Store(time.Now())
	return method == "PAUSE" && s.playing.Swap(false)
}

// stale is for how long a track that brings nothing still says where the viewer is,
// while another does: text may come once a minute.
const staleTrackAge = 2 * time.Second

// position is where the viewer is: where the track is that has come least far.
func (s *session) position() playRange {
	tracks := s.listTracks()
	var newest time.Time
	for _, t := range tracks {
		if t.last.at.After(newest) {
			newest = t.last.at
		}
	}
	least := time.Duration(math.MaxInt64)
	for _, t := range tracks {
		if t.awaitingPlay || t.media.ClockRate <= 0 || newest.Sub(t.last.at) > staleTrackAge {
			continue
		}
		least = min(least, time.Duration(float64(t.last.ticks)/float64(t.media.ClockRate)*float64(time.Second)))
	}
	if least == math.MaxInt64 {
		least = 0
	}
	return s.playhead.positionAfter(max(least, 0))
}

// played takes an origin's answer to PLAY: the position from which time stamps
// count, and how they relate the tracks. told is whether the viewer gets it.
func (s *session) onPlay(uc *upstreamConn, req *wire.Request, res *wire.Response, told bool) {
	s.playhead.update(req, res, s.position(), told && s.playing.Load())
	s.playhead.setDefaultEnd(uc.sdpRange())
	if told { // it is another matter now whether it may be left
		uc.nextStallCheck.Store(time.Time{})
	}
	infos := parseRTPInfo(res.Header.Get("RTP-Info"))
	tracks := s.listTracks()
	for i, t := range tracks {
		t.awaitingPlay, t.base, t.firstSeq = true, syncPoint{}, expectedSeq{}
		f := findRTPInfo(infos, i, len(tracks), func(url string) bool { return t.hasURL(uc.urls.toViewer(url)) })
		if f == nil || !f.HasTimestamp {
			continue
		}
		t.firstSeq = expectedSeq{f.HasSeq, f.Seq}
		t.base = syncPoint{known: true, ts: f.Timestamp}
		if t.splicer == nil {
			if t.announced = (announcedPacket{}); told && f.HasSeq {
				t.announced = announcedPacket{time.Now(), f.Seq, f.Timestamp}
			}
			continue
		}
		if t.splicer.info = t.base; told && !t.splicer.started && f.HasSeq { // the viewer is told of these numbers: they count
			t.splicer.start(f.Seq, f.Timestamp, time.Now())
		}
	}
	uc.stall.Expect(time.Now())
}

// infoOf finds what is said of a track: by its name, or by its place if all are
// spoken of.
func findRTPInfo(infos []wire.RTPInfo, i, tracks int, is func(url string) bool) *wire.RTPInfo {
	if at := slices.IndexFunc(infos, func(f wire.RTPInfo) bool { return is(f.URL) }); at >= 0 {
		return &infos[at]
	}
	if len(infos) == tracks {
		return &infos[i]
	}
	return nil
}

// renumbered is an RTP-Info as the viewer of a session that has moved may see it:
// with his numbers, which are not the origin's.
func (s *session) rewriteRTPInfo(value string) string {
	infos := parseRTPInfo(value)
	tracks := s.listTracks()
	for i, t := range tracks {
		f := findRTPInfo(infos, i, len(tracks), t.hasURL)
		if f == nil || t.splicer == nil {
			continue
		}
		if !t.splicer.started {
			f.HasSeq, f.HasTimestamp = false, false
			continue
		}
		by := t.splicer.num.RTCPRewriter(t.splicer.inSSRC)
		f.Seq, f.Timestamp = f.Seq+by.Seq, f.Timestamp+by.TS
	}
	return formatRTPInfo(infos)
}

// positioned reports whether it matters where in the stream the viewer is.
func (s *session) needsPosition(stored bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return stored || s.play.request != nil && !isLiveRange(s.play.request.Header.Get("Range"))
}

// fixed is why the session cannot go on from where it is, "" if it can. It is for
// the leg's goroutine.
func (s *session) positionBlocker(stored bool) string {
	switch p := &s.playhead; {
	case p.badScale:
		return reasonPosition
	case !p.known || !s.needsPosition(stored):
		return ""
	case p.queued:
		return reasonPosition
	case p.isNearEnd(s.position().start) && s.playing.Load():
		return reasonEnded
	}
	return ""
}

// owe has the next PLAY go on from where the viewer has paused.
func (s *session) saveResumeRange(stored bool) {
	if !s.playhead.known || !s.needsPosition(stored) {
		return
	}
	at := s.position()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.play.resumeRange = at.String()
}

// goesOn is a request as the origin is to have it: a PLAY of a session that was
// paused at another one says from where.
func (s *session) withResumeRange(req *wire.Request) *wire.Request {
	if req.Method != "PLAY" || req.Header.Get("Range") != "" {
		return req
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.play.resumeRange == "" {
		return req
	}
	out := *req
	out.Header = withoutHeaders(req.Header)
	setHeader(&out.Header, "Range", s.play.resumeRange)
	return &out
}
