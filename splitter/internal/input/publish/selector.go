package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

const (
	// gossipDelay is how long the announcement of a publisher may take. A viewer waits as long before it gets a 404.
	gossipDelay = time.Second
	// pollInterval is how often a selector that lacks a publisher looks for one at other edges.
	pollInterval = 100 * time.Millisecond
)

var (
	errGaveUp       = errors.New("no input came back")
	errDisconnected = errors.New("the input has disconnected")
	errStalled      = errors.New("the input has stalled")
	errSilent       = errors.New("the encoder has stalled: it is connected, but sends no media")
)

// A ranking provides the inputs of a selector: the publishers and the fallback of a path, or the members of a ladder.
type ranking interface {
	// rank returns the inputs that should be open, the best first. It gets them from selector.open.
	rank(ctx context.Context, now time.Time) ([]*input, error)
	// isPending reports whether the choice must wait, rather than fall on in or a worse input.
	isPending(in *input, now time.Time) bool
	// isPreferred reports whether in should replace the current input, although that delivers.
	isPreferred(in *input) bool
	// canRestart reports whether the feed may end, so that its viewers reconnect to an input with other tracks.
	canRestart(now time.Time) bool
}

// A selector forwards the best input that delivers to a feed.
//
// An input is left only for another one that delivers, or when it has disconnected. Until then the relay forwards
// whatever it sends, so that a pause loses nothing and repeats nothing.
type selector struct {
	hub     *Hub
	feed    *live.Feed
	ranking ranking
	absent  error         // says that no input delivers
	grace   time.Duration // how long the feed counts as up after the loss of an input
	news    chan struct{} // capacity 1; see wake

	hasFallback bool // one is configured, rather than taken from the origins

	inputs []*input // the best first
	pulls  sync.WaitGroup

	relay     relay
	current   *input    // what viewers see, or nil
	next      *input    // replaces current at its next keyframe; may be nil
	previous  *input    // the last one that has disconnected; may be nil
	lost      uint64    // the lost packets of current, when they were last passed on
	awaySince time.Time // when the feed was left without media; zero while it has some
}

func newSelector(h *Hub, f *live.Feed, r ranking, absent error) *selector {
	return &selector{hub: h, feed: f, ranking: r, absent: absent, news: make(chan struct{}, 1), awaySince: time.Now()}
}

// wake makes the selector decide again. It does not block.
func (s *selector) wake() { proxy.Notify(s.news) }

func (s *selector) run(ctx context.Context) error {
	defer s.pulls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.leave()
	timer := time.NewTimer(checkInterval)
	defer timer.Stop()
	for {
		now := time.Now()
		if err := s.updateInputs(ctx, now); err != nil {
			return err
		}
		if err := s.step(now); err != nil {
			return err
		}
		due := now.Add(s.untilCheck(now))
		timer.Reset(time.Until(due))
		select {
		case <-timer.C:
		case <-s.news:
		case <-ctx.Done():
			if s.feed.IsOpen() {
				return nil
			}
			return proxy.Refused(ctx.Err())
		}
		live.CatchUp(ctx, due)
	}
}

// untilCheck returns how long the selector may sleep. Inputs wake it when they come, go or resume, but a stall is a
// deadline, and announcements of other edges must be polled.
func (s *selector) untilCheck(now time.Time) time.Duration {
	switch {
	case !s.isShowing(now):
		return pollInterval
	case s.current.isFallback && s.hub.directory != nil:
		return pollInterval
	}
	return s.current.untilCheck(now)
}

func (s *selector) isShowing(now time.Time) bool {
	return s.current != nil && s.current.isDelivering(now)
}

// shownUntil returns when viewers last got media, or now if they have had none.
func (s *selector) shownUntil(now time.Time) time.Time {
	if in := cmp.Or(s.current, s.previous); in != nil {
		return in.last
	}
	return now
}

// updateInputs ranks the inputs again, and closes those that are no longer needed.
func (s *selector) updateInputs(ctx context.Context, now time.Time) error {
	for _, in := range s.inputs {
		in.refresh(now)
	}
	inputs, err := s.ranking.rank(ctx, now)
	for _, in := range s.inputs {
		if !slices.Contains(inputs, in) {
			in.close()
		}
	}
	s.inputs = inputs
	return err
}

// open returns the input with the key k, which it starts if it is new. o is zero unless that is a publisher.
func (s *selector) open(ctx context.Context, k live.StreamKey, o offer, now time.Time) *input {
	for _, in := range s.inputs {
		if in.key == k && in.offer.local == o.local {
			in.offer = o
			return in
		}
	}
	in := &input{key: k, offer: o, added: now}
	if o.local == nil {
		in.pull = s.hub.startPull(ctx, &s.pulls, k, s.wake)
	}
	in.refresh(now)
	return in
}

// step switches to another input if necessary. Its error ends the feed.
func (s *selector) step(now time.Time) error {
	if c := s.current; c != nil && c.feed != s.relay.from {
		s.lose()
	}
	s.checkEnd()
	next, mismatch := s.choose(now)
	if next != nil && next != s.next {
		next.awaitKeyframe(now, s.shownUntil(now))
	}
	s.next = next
	switch {
	case mismatch != nil:
		return s.checkMismatch(mismatch, now)
	case next != nil && s.canSwitchTo(next, now):
		s.switchTo(next, now)
	case next != nil && !s.isShowing(now):
		return nil // the wait for its keyframe is no outage
	case !s.feed.IsOpen():
		return s.checkOpening(now.Sub(s.awaySince))
	case s.current == nil:
		return s.checkAway(now)
	}
	s.reportMedia(s.current, now)
	return nil
}

// checkEnd passes the end of an event on from the last input to the feed. Gossip about it arrives after the disconnect,
// and the pull from an origin may revise its decision.
func (s *selector) checkEnd() {
	last := cmp.Or(s.current, s.previous)
	switch {
	case last == nil:
		return
	case last.key == fallbackKey(s.feed.Path):
		if pulled := s.hub.Feeds.Active(last.key); pulled != nil {
			s.feed.SetOver(pulled.IsOver())
		}
	case s.current == nil && s.hub.hasEnded(last):
		s.feed.SetOver(true)
	}
}

// choose returns the input to switch to, or nil to stay. If only inputs with other tracks qualify, it returns the best
// of them as mismatch.
func (s *selector) choose(now time.Time) (next, mismatch *input) {
	isShowing := s.isShowing(now)
	mayResume := s.current != nil && !isShowing && now.Sub(s.current.last) <= s.hub.cfg.Timeout
	for _, in := range s.inputs {
		switch {
		case s.ranking.isPending(in, now):
			return nil, nil
		case !in.isDelivering(now), isShowing && !s.ranking.isPreferred(in):
		case s.hub.checkTracks(s.feed, in.feed) == nil:
			return in, nil
		case !mayResume:
			mismatch = cmp.Or(mismatch, in)
		}
	}
	return nil, mismatch
}

// canSwitchTo reports whether in can take over now. In mid-GOP, it can only if viewers have nothing else, and if its
// cached GOP neither repeats what they have seen nor adds to their delay.
func (s *selector) canSwitchTo(in *input, now time.Time) bool {
	if !s.feed.IsOpen() || in.hasReachedKeyframe() {
		return true
	}
	return !s.isShowing(now) && in.Keyframe.After(in.leftAt) && canCompressGOP(in.feed.Flow.Session())
}

// checkMismatch is called if the input of choice has other tracks than the feed. Its error ends the feed.
func (s *selector) checkMismatch(in *input, now time.Time) error {
	switch {
	case s.ranking.canRestart(now):
		err := s.hub.checkTracks(s.feed, in.feed)
		s.feed.Log.Warn("viewers must reconnect", zap.String("to", in.name()), zap.Error(err))
		return err
	case s.isShowing(now):
		s.reportMedia(s.current, now)
	default:
		s.feed.Warn("only members with other codecs deliver, so only HLS and DASH play")
		if s.feed.State() == live.Away {
			s.markUp(in)
		}
		s.reportMedia(in, now)
	}
	return nil
}

// checkTracks returns an error unless the viewers of shown can continue with the tracks of next.
func (h *Hub) checkTracks(shown, next *live.Feed) error {
	if !shown.IsOpen() || media.Compatible(shown.SDP, next.SDP, h.cfg.Strict) {
		return nil
	}
	return fmt.Errorf("the tracks change from %s to %s", describeTracks(shown.SDP), describeTracks(next.SDP))
}

func describeTracks(s *sdp.Session) (all []string) {
	for _, m := range s.Media {
		name := fmt.Sprintf("%.20s/%d", m.Encoding, m.ClockRate)
		if m.Channels != "" {
			name += fmt.Sprintf("/%.3s", m.Channels)
		}
		all = append(all, name)
	}
	return all
}

// switchTo makes viewers see next.
func (s *selector) switchTo(next *input, now time.Time) {
	if s.feed.IsOpen() {
		s.feed.Log.Info("switching the input", zap.String("to", next.name()))
		if !next.isMember() {
			s.hub.metrics.switches.Inc()
		}
	}
	if s.isShowing(now) {
		s.feed.Progress.Switching("a preferred input delivers")
	} else if s.current != nil {
		s.reportLoss(errStalled)
	}
	s.leave()
	s.current, s.next, s.awaySince = next, nil, time.Time{}
	s.lost = next.feed.LostPackets()
	s.feed.SetOver(false)
	s.countShown(1)
	s.noteShown()
	s.relay.start(next.feed, s.feed, s.startMode(next, now))
	s.markUp(next)
}

// markUp never lets the feed count as coming from another edge, even if its input does. It so claims the stream, and
// HLS stays with the oldest claim whichever input is active.
func (s *selector) markUp(from *input) {
	s.feed.MarkUp(live.Origin{Name: from.name(), IsInput: true, IsBackup: from.offer.role == stream.Backup})
	s.feed.Progress.Delivering(from.name())
}

// startMode returns how the feed begins with the cached GOP of an input. If it already has viewers, the GOP's
// timestamps are compressed and its audio is left out, so that their video resumes at once and their latency does not
// grow. An encoder that has only just begun has nothing to skip.
func (s *selector) startMode(in *input, now time.Time) string {
	hasJustBegun := in.pull == nil && in.hasReachedKeyframe() && now.Sub(in.since) < pollInterval
	if !s.feed.IsOpen() || hasJustBegun {
		return flow.StartBurst
	}
	return flow.StartInstant
}

// countShown makes the current input active in the status or undoes that, if it is a publisher at this edge.
func (s *selector) countShown(delta int32) {
	if local := s.current.offer.local; local != nil {
		local.shownBy.Add(delta)
	}
}

// reportMedia passes the arrival times, the loss and the title of an input on to the feed, and reports a long
// silence.
func (s *selector) reportMedia(in *input, now time.Time) {
	if in == s.current {
		lost := in.feed.LostPackets()
		s.feed.CountLost(int(lost - s.lost))
		s.lost = lost
	}
	s.feed.ObserveMedia(in.Any, in.Video)
	if title := in.feed.Flow.Title(); title != s.feed.Flow.Title() {
		s.feed.Flow.SetTitle(title)
	}
	isSilent := !in.isDelivering(now) && now.Sub(in.Any) > s.hub.cfg.Timeout
	switch wasSilent := !s.awaySince.IsZero(); {
	case isSilent && wasSilent:
		s.reportFailure(now, in.stallError())
	case isSilent:
		s.awaySince = now
		s.feed.Progress.Interrupted("", in.stallError())
	case wasSilent:
		s.awaySince = time.Time{}
		s.feed.Progress.Delivering(in.name())
	}
}

func (s *selector) leave() {
	if s.current != nil {
		s.relay.stop()
		s.countShown(-1)
		s.noteLeft()
		s.current.leftAt = time.Now()
		s.current = nil
	}
}

// lose leaves the current input, which has disconnected. Viewers stay connected.
func (s *selector) lose() {
	s.previous = s.current
	s.leave()
	s.feed.Flow.SourceLost()
	s.reportLoss(errDisconnected)
}

// reportLoss records why the current input is left.
func (s *selector) reportLoss(cause error) {
	if s.grace > 0 {
		s.feed.Progress.Switching(cause.Error())
	} else {
		s.feed.Progress.Interrupted("", cause)
	}
}

// checkAway is called while an open feed has no input. It returns an error once viewers have waited long enough.
func (s *selector) checkAway(now time.Time) error {
	s.awaySince = cmp.Or(s.awaySince, now)
	if s.feed.State() == live.Up && now.Sub(s.awaySince) >= s.grace {
		s.feed.MarkAway()
	}
	mayDeliver := func(in *input) bool { return in.err() == nil }
	isCutOff := s.hub.hasYielded.Load() && s.feed.Successor() == nil
	isHopeless := isCutOff && !slices.ContainsFunc(s.inputs, mayDeliver)
	if isHopeless || now.Sub(s.awaySince) >= s.hub.cfg.ReconnectTimeout {
		return errGaveUp
	}
	s.reportFailure(now, s.absent)
	return nil
}

// reportFailure makes the stream count as failed, once the feed has been away for Config.Timeout and is not over.
func (s *selector) reportFailure(now time.Time, cause error) {
	isDue := now.Sub(s.awaySince) >= s.hub.cfg.Timeout && !s.feed.IsOver()
	if isDue && s.feed.Progress.Status().State != stream.Failed {
		s.feed.Progress.Interrupted(stream.NoMedia, cause)
	}
}

// checkOpening is called while a feed waits for its first input. It returns the refusal for the viewers once all inputs
// have failed.
func (s *selector) checkOpening(waited time.Duration) error {
	if waited > live.KeyframeTimeout {
		return refusal(proxy.OriginSlow, "the publisher or source is connected, but sends no media")
	}
	var fault error
	for _, in := range s.inputs {
		err := in.err()
		if err == nil {
			return nil
		}
		if reason := proxy.Refused(err).Reason; reason != proxy.NotFound && reason != proxy.NoOrigin {
			fault = cmp.Or(fault, err)
		}
	}
	if fault != nil || s.hub.directory != nil && waited < gossipDelay {
		return fault
	}
	return refusal(proxy.NotFound, s.absent.Error())
}
