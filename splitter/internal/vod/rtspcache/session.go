package rtspcache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/protocol/rtspclient"
	"weir/splitter/internal/vod/playout"
)

// An originSession is one RTSP session at the origin, which plays forward from one offset.
type originSession struct {
	recording  *Recording
	target     int           // the segment that it was opened for
	offset     time.Duration // the start of the Range in PLAY
	segmenter  segmenter     // used only by the goroutine that reads packets
	stop       context.CancelCauseFunc
	stallTimer *time.Timer // stops the session when no segment completes

	// Guarded by Cache.mu.
	isPlaying   bool
	first, next int // numbers of the first and the next segment
	isDone      bool
	err         error // set if it ended without delivering a segment
}

const (
	stallTimeout      = 10 * time.Second // ends a session that delivers nothing
	finalSegments     = 4                // this close to the end, silence counts as the end, even without BYE
	finalStallTimeout = 2 * time.Second  // replaces stallTimeout in the final segments
	maxSeekError      = 30 * time.Second // longer than any GOP; an origin that starts further off cannot seek
)

// newSession registers a session, which the caller starts with Cache.startSession. Cache.mu must be held.
func (r *Recording) newSession(target int, offset time.Duration) *originSession {
	p := &originSession{recording: r, target: target, offset: offset, first: target, next: target}
	if r.isUnseekable {
		p.offset, p.first, p.next = 0, 0, 0
	}
	r.sessions = append(r.sessions, p)
	return p
}

var errNotNeeded = errors.New("the following segments are cached, or have no reader")

// run plays until the session reaches cached segments, no reader follows it, or the origin ends it.
func (s *originSession) run(ctx context.Context) {
	ctx, s.stop = context.WithCancelCause(ctx)
	defer s.stop(nil)
	s.stallTimer = time.AfterFunc(stallTimeout, func() { s.stop(errStalled) })
	defer s.stallTimer.Stop()
	err := s.play(ctx)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, errBye) {
		err = cause
	}
	s.finish(err)
}

func (s *originSession) play(ctx context.Context) (err error) {
	defer proxy.Recover(s.recording.log, proxy.ScopeVOD, func(e error) { err = e })
	client, err := s.recording.describe(ctx, s.handlePacket)
	if err != nil {
		return err
	}
	defer client.Teardown()
	if err := client.SetUp(ctx, "tcp"); err != nil {
		return toRefusal(fmt.Errorf("setup: %w", err))
	}
	if err := client.Play(ctx, fmt.Sprintf("npt=%.3f-", s.offset.Seconds())); err != nil {
		return toRefusal(fmt.Errorf("play from %v: %w", s.offset, err))
	}
	if err := s.handlePlayResponse(client); err != nil {
		return err
	}
	err = client.Run(ctx)
	if errors.Is(err, rtspclient.ErrBye) || s.isNearEnd() {
		s.segmenter.flush()
		return errBye
	}
	if err == nil {
		return nil
	}
	return toRefusal(err)
}

// isNearEnd reports whether a session that is still needed has reached the final segments.
func (s *originSession) isNearEnd() bool {
	s.recording.cache.mu.Lock()
	defer s.recording.cache.mu.Unlock()
	return !s.isDone && s.next > s.first && s.next >= s.recording.length-finalSegments
}

// handlePlayResponse reads the actual start offset from the PLAY response, and starts the segmenter.
func (s *originSession) handlePlayResponse(client *rtspclient.Client) error {
	from := s.offset
	if value := client.PlayResponse().Header.Get("Range"); value != "" {
		if span, err := rtsp.ParseNPTRange(value); err == nil {
			from = span.From
		}
	}
	if (from - s.offset).Abs() > maxSeekError {
		return errNotSeekable
	}
	s.setStart(min(segmentAt(from), len(s.recording.entries)-1))
	s.segmenter.start(s, from, client.Tracks())
	return nil
}

func (s *originSession) setStart(first int) {
	t := s.recording
	t.cache.mu.Lock()
	defer t.cache.mu.Unlock()
	t.checked, t.hasSeeked = time.Now(), t.hasSeeked || s.offset > 0
	s.isPlaying, s.first, s.next = true, first, first
	for n := s.target; n < first; n++ { // the origin has no keyframe before first
		if t.entries[n] == nil {
			t.put(n, &cacheEntry{Segment: playout.NewSegment(nil, false), source: s, used: time.Now()})
		}
	}
	for v := range t.readers { // readers of the target start where the origin does
		if v.isWaiting && v.segment == s.target {
			v.segment = min(v.segment, first)
		}
	}
	t.notify()
}

// handlePacket receives an RTP packet from the origin.
func (s *originSession) handlePacket(track int, pkt []byte) {
	defer proxy.Recover(s.recording.log, proxy.ScopeVOD, s.stop)
	s.segmenter.write(track, pkt)
}

// store caches the session's next segment. all holds that segment's packets, and last and following hold the packets
// before and after it. store stops the session if no more segments are needed.
func (s *originSession) store(all, last, following []playout.TimedPacket, isPartial bool) {
	s.stallTimer.Reset(stallTimeout)
	t := s.recording
	var c *cacheEntry
	if all, isMissing := s.spliceIfMissing(all, last, following, isPartial); isMissing {
		c = &cacheEntry{
			Segment: playout.NewSegment(all, t.Session.Media[0].Type == "video"), source: s, isPartial: isPartial,
			used: time.Now(),
		}
	}
	t.cache.mu.Lock()
	defer t.cache.mu.Unlock()
	if s.isDone {
		return
	}
	if s.next < t.length {
		if c != nil {
			t.put(s.next, c)
		}
		s.next++
	}
	if now := time.Now(); now.Sub(t.swept) > time.Second {
		t.sweep(now)
	}
	switch {
	case s.next >= t.length, s.next > s.target && (s.hasReachedCached() || !s.hasFollower()),
		s.next <= s.target && !s.isTargetWanted():
		s.isDone = true
		s.stop(errNotNeeded)
	case s.next >= t.length-finalSegments:
		s.stallTimer.Reset(finalStallTimeout)
	}
	t.notify()
}

// spliceIfMissing returns the packets of the session's next segment, adjusted so that no frame is lost or repeated next
// to segments from other sessions. It returns false if the segment is already cached.
func (s *originSession) spliceIfMissing(
	all, last, following []playout.TimedPacket, isPartial bool,
) ([]playout.TimedPacket, bool) {
	s.recording.cache.mu.Lock()
	defer s.recording.cache.mu.Unlock()
	if s.isDone || s.next >= s.recording.length {
		return nil, false
	}
	if existing := s.recording.entries[s.next]; existing != nil && (isPartial || !existing.isPartial) {
		return nil, false
	}
	return s.splice(all, last, following), true
}

// hasReachedCached reports whether the following segments are cached, or another session is delivering them.
func (s *originSession) hasReachedCached() bool {
	t, n := s.recording, s.next
	for n < min(s.next+lookaheadSegments, t.length) && t.entries[n] != nil && !t.entries[n].isPartial {
		n++
	}
	switch n {
	case s.next: // of two sessions at the same segment, the older one continues
		i := slices.IndexFunc(t.sessions, func(o *originSession) bool {
			return o == s || !o.isDone && o.isPlaying && o.next == n
		})
		return t.sessions[i] != s
	case min(s.next+lookaheadSegments, t.length):
		return true
	}
	return slices.ContainsFunc(t.sessions, func(o *originSession) bool { return o != s && !o.isDone && o.next == n })
}

// isTargetWanted reports whether a reader still waits for the segment that the session was opened for. Reaching that
// segment takes long if the origin cannot seek.
func (s *originSession) isTargetWanted() bool {
	from := min(s.first, s.target-lookaheadSegments)
	return slices.ContainsFunc(s.recording.readerPositions(), func(at int) bool {
		return at >= from && at <= s.target+nearbySegments
	})
}

// hasFollower reports whether some reader will need this session, because every segment between that reader and the
// session's position is cached.
func (s *originSession) hasFollower() bool {
	positions := s.recording.readerPositions()
	i, isCovered := slices.BinarySearch(positions, s.next)
	if isCovered {
		return true
	}
	if i == 0 {
		return false
	}
	for n := positions[i-1]; n < s.next; n++ {
		if s.recording.entries[n] == nil {
			return false
		}
	}
	return true
}

// finish unregisters the session, and records what its error says about the recording.
func (s *originSession) finish(err error) {
	t := s.recording
	t.log.Debug("origin session for a recording ended", zap.Duration("from", s.offset),
		zap.Duration("to", time.Duration(s.next)*playout.RecordingSegmentDuration), zap.Error(err))
	t.cache.mu.Lock()
	defer t.cache.mu.Unlock()
	s.isDone = true
	t.sessions = slices.DeleteFunc(t.sessions, func(o *originSession) bool { return o == s })
	switch isPastTarget := s.next > s.target; {
	case errors.Is(err, errNotNeeded):
	// the recording ends before the target
	case errors.Is(err, errNotSeekable) && s.offset > 0 && (t.hasSeeked || s.target >= t.length-finalSegments):
		t.length = min(t.length, max(1, s.target))
	case errors.Is(err, errBye) && (!isPastTarget || s.next >= t.length-1): // otherwise the server may have shut down
		t.length = min(t.length, max(1, s.next, s.target))
	case errors.Is(err, errBye):
	case errors.Is(err, errNotSeekable) && s.offset > 0:
		t.isUnseekable = true
	default:
		t.failure, t.failed = err, time.Now()
	}
	if s.next == s.first {
		if s.err = err; err == nil || errors.Is(err, errBye) {
			s.err = errEmpty
		}
	}
	t.notify()
}
