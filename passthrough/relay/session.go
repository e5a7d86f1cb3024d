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
	id       string // the viewer's
	at       atomic.Pointer[berth]
	conn     *conn // on which it was made
	log      *zap.Logger
	visit    visit
	lifeline lifeline
	playing  atomic.Bool

	mu       sync.Mutex
	play     play
	tracks   []*track
	ended    bool          // and takes no more tracks
	done     chan struct{} // closed when it has ended
	seams    *seams        // of the leg's goroutine; nil: never moved
	playhead playhead      // likewise
	once     sync.Once
}

// A visit is the viewer's place, and what media they have had there.
type visit struct {
	ticket proxy.Ticket
	began  time.Time
	bytes  atomic.Uint64
	batch  int // bytes of the media in hand; of the leg's goroutine
}

// A berth is where a session is at an origin. It moves.
type berth struct {
	leg    *leg
	origin string // the session's id there
}

func (s *session) leg() *leg { return s.at.Load().leg }

// moves gives a session another berth, unless it has ended. What ends it sees the
// one or the other.
func (s *session) moves(to *berth) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.at.Store(to)
	}
	return !s.ended
}

// end ends a session; only the first reason counts. It does not tell the origin.
func (s *session) end(reason string) {
	s.once.Do(func() {
		s.conn.r.removeSession(s)
		s.mu.Lock()
		s.ended = true
		tracks, at := s.tracks, s.at.Load()
		s.mu.Unlock()
		at.leg.forget(s, at.origin)
		for _, t := range tracks {
			t.free()
		}
		s.visit.ticket.Close()
		close(s.done)
		s.log.Debug("viewer leaves", zap.Uint64("bytes", s.visit.bytes.Load()), zap.Duration("after", time.Since(s.visit.began).Round(time.Millisecond)), zap.String("reason", reason))
	})
}

// add takes a track, unless the session has ended.
func (s *session) add(t *track) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.tracks = append(s.tracks, t)
	}
	return !s.ended
}

func (s *session) list() []*track {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.tracks)
}

// reasonToStay is why the session cannot move, "" if it can.
func (s *session) reasonToStay() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.playing.Load() && (s.play.request == nil || s.play.several) {
		return stayUnknown
	}
	for _, t := range s.tracks {
		switch {
		case t.asks == nil || t.index < 0:
			return stayUnknown
		case strings.Contains(strings.ToUpper(t.wants.Profile), "SAVP"), t.medium.Encrypted():
			return stayEncrypted
		}
	}
	return ""
}

func (s *session) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.tracks)
}

// udp reports whether the session's media goes past the viewer's connection.
func (s *session) udp() bool {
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
	return s.leg().request
}

// did follows what a request has made of the session.
func (s *session) did(l *leg, req *wire.Request, res *wire.Response) {
	if req.Method == "PLAY" {
		saved := keepRequest(req)
		s.mu.Lock()
		several := s.play.several || s.playing.Load() && s.play.target != req.URL
		s.play = play{target: req.URL, request: saved, several: several}
		s.mu.Unlock()
		s.played(l, req, res, true)
		s.playing.Store(true)
		l.reader.media.Store(!s.udp()) // datagrams in lumps are lost, and some players mind their time
	}
}

// does follows a request on its way: data that an origin gets after a PAUSE makes
// some close the connection. It reports whether there will be none from now on.
func (s *session) does(method string) (paused bool) {
	s.lifeline.asked.Store(time.Now())
	return method == "PAUSE" && s.playing.Swap(false)
}
