package pull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/splitter/internal/live"
)

// watch blocks until the source ends, stalls or times out, and returns the cause. If ctx is done first, it returns the
// error of ctx. A trial pull ends with errTrialPassed once it is stable.
func (s *upstreamSession) watch(ctx context.Context) error {
	interval := min(stallCheckInterval, s.sup.cfg.Timeout/4)
	tick := time.NewTimer(untilTick(interval))
	defer tick.Stop()
	s.cadence.Heartbeat(time.Now().Add(interval))
	defer s.cadence.Heartbeat(time.Time{})
	if s.watchedSince.IsZero() {
		s.watchedSince = time.Now()
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.ended:
			s.noteChangedTracks()
			if isRemoteError(s.err) || errors.Is(s.err, live.ErrOriginDraining) {
				return singleStreamError{s.err}
			}
			return s.err
		case <-s.draining:
			if !s.beginDrain() {
				return live.ErrOriginDraining
			}
		case <-s.link.Leave:
			s.link.Leave = nil
			switch {
			case !s.isPeer() && s.beginDrain():
			case s.isSuccessor:
				s.isOutdated = true
			case s.link.Own && (s.link.AwaitsMove || s.sup.feed.NeedsExactMove()):
				s.isOutdated, s.sup.exiting = true, s.link.Origin
			case !s.link.Own && !s.hasSeenClaim: // an edge with a claim hands the stream over itself
				return live.ErrOriginDraining
			}
		case due := <-tick.C:
			live.CatchUp(ctx, due)
			now := time.Now()
			s.cadence.Heartbeat(now.Add(interval))
			s.observeTracks()
			if err := s.checkSilence(now); err != nil {
				return singleStreamError{err}
			}
			if s.hasPassedTrial() {
				return errTrialPassed
			}
			if err := s.checkMove(now); err != nil {
				return err
			}
			tick.Reset(untilTick(interval))
		}
	}
}

// beginDrain lets the session play on until another origin delivers, and reports whether it can. A trial pull gets no
// replacement, and the new URL of a source may count toward the same connection limit as the old one.
func (s *upstreamSession) beginDrain() bool {
	isLimited := s.link.HasLimit && s.sup.isSource()
	s.isDraining, s.sup.avoid = s.flow != nil && !isLimited, s.link.Origin
	return s.isDraining
}

// A handoverConn is the connection of a link that knows what has become of its origin since Link.Leave was closed.
type handoverConn interface {
	IsOriginRemoved() bool
	// CancelHandover returns a new Link.Leave if the session need not move any more, and otherwise nil.
	CancelHandover() <-chan struct{}
}

// handoverConn returns nil unless the session is at an -origin or a -source.
func (s *upstreamSession) handoverConn() handoverConn {
	c, _ := s.link.Conn.(handoverConn)
	return c
}

// mustLeave reports whether a draining session ends even without a replacement. The new URL of a source may have other
// tracks, or share the camera's only session. At an RTMP origin, the stream stays as long as its encoder does.
func (s *upstreamSession) mustLeave() bool {
	c := s.handoverConn()
	isRemoved := c != nil && !s.isRTMPOrigin() && c.IsOriginRemoved()
	return isRemoved || s.sup.isSource()
}

// cancelDrain undoes beginDrain if the origin is back in rotation, and reports whether it has.
func (s *upstreamSession) cancelDrain() bool {
	c := s.handoverConn()
	if c == nil || !s.isDraining {
		return false
	}
	leave := c.CancelHandover()
	if leave == nil {
		return false
	}
	s.link.Leave, s.isDraining, s.sup.avoid = leave, false, ""
	return true
}

func (s *upstreamSession) hasPassedTrial() bool {
	last, _ := s.lastDelivery()
	return s.flow == nil && live.IsStable(s.watchedSince, last, s.sup.cfg.FailbackDelay)
}

// untilTick returns the time until the next multiple of interval. All pulls are thus checked in one wake-up of the
// process.
func untilTick(interval time.Duration) time.Duration {
	return interval - time.Duration(time.Now().UnixNano())%interval
}

// A singleStreamError ends one stream at a server that still works. From a peer edge, it says nothing about that edge's
// other streams.
type singleStreamError struct{ error }

func (e singleStreamError) Unwrap() error { return e.error }

// hasDelivered reports whether any track delivered a packet at least d after start.
func (s *upstreamSession) hasDelivered(start time.Time, d time.Duration) bool {
	for i := range s.lastPacket {
		if at := s.lastPacket[i].Load(); at.Sub(start) >= d {
			return true
		}
	}
	return false
}

// lastDelivery returns when the last packet arrived on any track, and on a video track. Zero means never.
func (s *upstreamSession) lastDelivery() (last, video time.Time) {
	for i := range s.lastPacket {
		at := s.lastPacket[i].Load()
		if at.After(last) {
			last = at
		}
		if at.After(video) && s.sdp.Media[i].Type == "video" {
			video = at
		}
	}
	return last, video
}

// observeTracks passes the arrival time of the latest packet to the link and the feed. It also updates videoGap, the
// longest time that video has lagged behind the other tracks.
func (s *upstreamSession) observeTracks() {
	last, video := s.lastDelivery()
	s.link.ObserveMedia(last)
	if !video.IsZero() {
		s.videoGap = max(s.videoGap, last.Sub(video))
	}
	if s.flow == nil { // a trial pull
		return
	}
	if !s.isLive && !last.IsZero() {
		s.isLive = true
		s.sup.feed.Progress.Delivering(s.link.Origin)
		s.sup.logResumption()
	}
	if s.isPeer() {
		s.sup.end.followPeer(last)
	}
	s.learnCadence()
	s.sup.feed.SetBursts(s.bursts())
	s.sup.feed.ObserveMedia(last, video)
}

// checkSilence returns an error if the source has timed out or stalled. The time for its first media begins when its
// transport has passed something on.
func (s *upstreamSession) checkSilence(now time.Time) error {
	if s.isAwaitingBurst(now) {
		return nil
	}
	if !s.features.IsBuffering() {
		s.hasBuffered = true
		return cmp.Or(s.checkTimeout(s.watchedSince, now), s.checkStall(s.watchedSince, now))
	}
	if !s.hasBuffered {
		s.watchedSince = now
	}
	return nil
}

// checkTimeout returns an error if no track has delivered for Config.Timeout, or if a video track that once delivered
// has stopped for twice as long and another connection may help. Audio may pause for any time, as it does when a
// microphone is switched off.
func (s *upstreamSession) checkTimeout(start, now time.Time) error {
	timeout := s.sup.cfg.Timeout
	if s.isInputOfPeer() {
		timeout = max(timeout, s.sup.cfg.ReconnectTimeout)
	}
	if progress := s.features.LastProgress; progress != nil && now.Sub(progress()) < timeout {
		return nil
	}
	for i := range s.lastPacket {
		at := s.lastPacket[i].Load()
		hasStopped := s.sdp.Media[i].Type == "video" && !at.IsZero() && now.Sub(at) > 2*timeout
		if hasStopped && s.mayRecoverVideo() {
			return fmt.Errorf("track %d, after %v: %w", i, now.Sub(at).Round(time.Second), live.ErrNoMedia)
		}
	}
	last, _ := s.lastDelivery()
	if last.IsZero() && s.mayStartSlowly() {
		timeout = max(timeout, s.sup.cfg.StartTimeout)
	}
	if d := min(now.Sub(last), now.Sub(start)); d > timeout {
		return fmt.Errorf("after %v: %w", d.Round(time.Second), live.ErrNoMedia)
	}
	return nil
}

// isInputOfPeer reports whether the source is a publisher or fallback at another edge. That edge decides when it is
// lost, and a reconnect in a pause would only lose the rest of the GOP.
func (s *upstreamSession) isInputOfPeer() bool { return s.isPeer() && s.sup.feed.IsInput() }

// mayRecoverVideo reports whether a new connection may bring back video that has stopped while the audio goes on. An
// RTSP camera streams each track by itself, and one may hang. A server that relays an encoder has no more to send.
func (s *upstreamSession) mayRecoverVideo() bool {
	return (s.isRTSP() && !s.isPeer()) || s.hasAlternative()
}

// A stalled source is abandoned early only if there is an alternative; see rtp.StallDetector. Redialing the same origin
// gains nothing, so without an alternative it has until Config.Timeout.
const (
	// minPeerStall is the shortest stall of a peer edge that counts, since the peer may be failing over itself.
	minPeerStall       = 3 * time.Second
	stallCheckInterval = 200 * time.Millisecond
	// failoverTimeout is how long an origin may take to describe a stream during a failover, if there is an
	// alternative. fastFailoverTimeout applies to the first attempt, if that alternative is not the origin that was
	// just lost.
	failoverTimeout     = 3 * time.Second
	fastFailoverTimeout = time.Second
	// urgentTries is the number of reconnect attempts that use failoverTimeout or fastFailoverTimeout.
	urgentTries = 4
)

// errStalled is wrapped when a stalled source is abandoned for an alternative.
var errStalled = errors.New("stalled, and another origin is available")

// checkStall returns an error if a source that has played since start should be abandoned for an alternative.
func (s *upstreamSession) checkStall(start, now time.Time) error {
	if _, plays := s.sup.stall.ActiveFor(); !plays {
		d := now.Sub(start)
		isOverdue := s.isReconnect && d > failoverTimeout
		if isOverdue && s.hasAlternative() && !s.mayStartSlowly() {
			return fmt.Errorf("silent for %v since PLAY: %w", d.Round(time.Millisecond), errStalled)
		}
		return nil
	}
	d, limit, gone := s.sup.stall.Silence(now)
	limit = max(limit, 2*s.videoGap) // when audio pauses, the gaps between slow video frames are no stall
	if s.isPeer() {
		limit, gone = max(limit, minPeerStall), max(limit, minPeerStall)
	}
	if d <= limit && (d <= gone || !s.sup.feed.Origins.Gone(s.link.Origin)) ||
		!s.hasAlternative() {
		return nil
	}
	if s.isPeer() && s.sup.mayUseRTMP() { // that edge waits for the encoder, and searches the other origins
		return nil
	}
	s.sup.stall.TolerateGap(d)
	return fmt.Errorf("silent for %v: %w", d.Round(time.Millisecond), errStalled)
}
