package relay

import (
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
