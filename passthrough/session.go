package passthrough

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/uplink"
)

// A session is a relayed RTSP session. The viewer knows it by an ID issued by the edge, and the origin by its own.
type session struct {
	id        string // issued to the viewer
	binding   atomic.Pointer[originSessionRef]
	conn      *viewerConn // connection on which it was created
	log       *zap.Logger
	usage     sessionAccounting
	keepalive keepaliveState
	playing   atomic.Bool

	mu       sync.Mutex
	play     lastPlayRequest
	tracks   []*track
	meter    stream.Meter     // of the first track
	ended    bool             // no more tracks may be added
	done     chan struct{}    // closed when the session has ended
	splicers *rtpSplicerGroup // owned by the upstream goroutine; nil before a failover
	playhead playhead         // owned by the upstream goroutine
	once     sync.Once
}

// sessionAccounting holds a session's admission ticket and traffic counters.
type sessionAccounting struct {
	ticket       proxy.Ticket
	start        time.Time
	uplink       *uplink.Stream
	bytes        atomic.Uint64
	pendingBytes int // sent but not yet counted; owned by the upstream goroutine
}

// An originSessionRef identifies the upstream side of a session. It is replaced on failover.
type originSessionRef struct {
	conn *upstreamConn
	id   string // session ID issued by the origin
}

func (s *session) upstream() *upstreamConn { return s.binding.Load().conn }

// rebind attaches the session to a new origin, and returns false if it has already ended. It is atomic with respect to
// end.
func (s *session) rebind(to *originSessionRef) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.binding.Store(to)
	}
	return !s.ended
}

// end ends the session and frees its resources; only the first call has an effect. It does not send TEARDOWN.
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
		outcome.TraceOfSession(s.usage.ticket).SetSupplier(at.conn.link.Origin, false)
		s.usage.ticket.Close()
		s.usage.uplink.Close()
		close(s.done)
		s.log.Debug("session closed", zap.Uint64("bytes", s.usage.bytes.Load()),
			zap.Duration("after", time.Since(s.usage.start).Round(time.Millisecond)), zap.String("reason", reason))
	})
}

// addTrack adds a track, and returns false if the session has ended.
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

// migrationBlocker returns the reason why the session's requests or tracks prevent a failover, or "".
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

// isUDP reports whether the session's media is delivered over UDP.
func (s *session) isUDP() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.tracks) > 0 && s.tracks[0].pair != nil
}

// url returns the session's aggregate control URL, in the viewer's form.
func (s *session) url() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.play.target != "" {
		return s.play.target
	}
	return s.upstream().requestURL
}

// onResponse updates the session after a successful request.
func (s *session) onResponse(uc *upstreamConn, req *wire.Request, res *wire.Response) {
	if req.Method == "PLAY" {
		saved := saveRequest(req)
		s.mu.Lock()
		perTrack := s.play.perTrack || s.playing.Load() && s.play.target != req.URL
		s.play = lastPlayRequest{target: req.URL, request: saved, perTrack: perTrack}
		s.mu.Unlock()
		s.onPlay(uc, req, res, true)
		s.playing.Store(true)
		// do not batch UDP: bursts cause loss, and some players depend on arrival times
		uc.reader.isPlaying.Store(!s.isUDP())
	}
}

// onRequest records that a request is about to be sent to the origin, and reports whether it is a PAUSE that stopped a
// playing session. The relay then stops forwarding the viewer's packets at once, because some origins close the
// connection if they receive data after PAUSE.
func (s *session) onRequest(method string) (paused bool) {
	s.keepalive.lastRequest.Store(time.Now())
	return method == "PAUSE" && s.playing.Swap(false)
}

// staleTrackAge is how far a track's last packet may lag behind those of the other tracks before session.position
// ignores that track. A subtitle track, for example, may send only once a minute.
const staleTrackAge = 2 * time.Second

// position returns the playback position, taken from the active track that is furthest behind.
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

// onPlay applies a PLAY response: the start position, and the RTP-Info that synchronizes the tracks. forwarded reports
// whether the viewer receives this response.
func (s *session) onPlay(uc *upstreamConn, req *wire.Request, res *wire.Response, forwarded bool) {
	s.playhead.update(req, res, s.position(), forwarded && s.playing.Load())
	s.playhead.setDefaultEnd(uc.currentSDP().Range())
	if forwarded { // a new PLAY may have removed a migration blocker
		uc.nextStallCheck.Store(time.Time{})
	}
	infos := parseRTPInfo(res.Header.Get("RTP-Info"))
	tracks := s.listTracks()
	for i, t := range tracks {
		t.awaitingPlay, t.base, t.firstSeq = true, rtpClockAnchor{}, firstSeqAfterPlay{}
		f := findRTPInfo(infos, i, len(tracks), func(url string) bool { return t.hasURL(uc.urls.toViewer(url)) })
		if f == nil || !f.HasTimestamp {
			continue
		}
		t.firstSeq = firstSeqAfterPlay{f.HasSeq, f.Seq}
		t.base = rtpClockAnchor{known: true, ts: f.Timestamp}
		if t.splicer == nil {
			if t.announced = (rtpInfoPosition{}); forwarded && f.HasSeq {
				t.announced = rtpInfoPosition{time.Now(), f.Seq, f.Timestamp}
			}
			continue
		}
		// If the viewer receives this RTP-Info, the splicer must choose its sequence and timestamp offsets now.
		if t.splicer.info = t.base; forwarded && !t.splicer.started && f.HasSeq {
			t.splicer.start(f.Seq, f.Timestamp, time.Now())
		}
	}
	uc.stall.Expect(time.Now())
}

// findRTPInfo returns the RTP-Info entry for track i. It matches by URL, or by index if there is one entry per track.
func findRTPInfo(infos []wire.RTPInfo, i, tracks int, is func(url string) bool) *wire.RTPInfo {
	if at := slices.IndexFunc(infos, func(f wire.RTPInfo) bool { return is(f.URL) }); at >= 0 {
		return &infos[at]
	}
	if len(infos) == tracks {
		return &infos[i]
	}
	return nil
}

// rewriteRTPInfo converts the sequence numbers and timestamps in RTP-Info to the viewer's numbering after a failover.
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

// needsPosition reports whether a failover must restore the position: the stream is VOD, or the viewer requested a
// specific range.
func (s *session) needsPosition(stored bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return stored || s.play.request != nil && !isLiveRange(s.play.request.Header.Get("Range"))
}

// positionBlocker returns the reason why playback cannot resume at the current position, or "". Only the upstream
// goroutine may call it.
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

// saveResumeRange stores the position of a paused session, for the first PLAY on the new origin.
func (s *session) saveResumeRange(stored bool) {
	if !s.playhead.known || !s.needsPosition(stored) {
		return
	}
	at := s.position()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.play.resumeRange = at.String()
}

// withResumeRange adds the saved position to a PLAY request that has no Range, if the session failed over while paused.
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
