package relay

import (
	"math"
	"slices"
	"time"

	"weir/proxy/wire"
)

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
		if f == nil || !f.hasTS {
			continue
		}
		t.firstSeq = expectedSeq{f.hasSeq, f.seq}
		t.base = syncPoint{known: true, ts: f.ts}
		if t.splicer == nil {
			if t.announced = (announcedPacket{}); told && f.hasSeq {
				t.announced = announcedPacket{time.Now(), f.seq, f.ts}
			}
			continue
		}
		if t.splicer.info = t.base; told && !t.splicer.started && f.hasSeq { // the viewer is told of these numbers: they count
			t.splicer.start(f.seq, f.ts, time.Now())
		}
	}
	uc.stall.Expect(time.Now())
}

// infoOf finds what is said of a track: by its name, or by its place if all are
// spoken of.
func findRTPInfo(infos []rtpInfo, i, tracks int, is func(url string) bool) *rtpInfo {
	if at := slices.IndexFunc(infos, func(f rtpInfo) bool { return is(f.url) }); at >= 0 {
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
			f.hasSeq, f.hasTS = false, false
			continue
		}
		by := t.splicer.num.Shift(t.splicer.inSSRC)
		f.seq, f.ts = f.seq+by.Seq, f.ts+by.TS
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
