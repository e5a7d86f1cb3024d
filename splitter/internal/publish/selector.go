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
	"weir/proxy/sdp"
	"weir/proxy/stream"
	"weir/splitter/flow"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/live"
)

const (
	// gossipDelay is how long a viewer of a cluster waits for a publisher to be announced, before it gets a 404.
	gossipDelay = time.Second
	// pollInterval is how often a selector that lacks a publisher looks for one at other edges.
	pollInterval = 100 * time.Millisecond
)

var (
	errGaveUp       = errors.New("no publisher came back")
	errDisconnected = errors.New("the publisher or fallback has disconnected")
	errStalled      = errors.New("the publisher or fallback has stalled")
)

// A selector is the live.PullFunc of a path that accepts publishers. It keeps the inputs of all the path's publishers
// open, also those at other edges, so that a failover waits neither for gossip nor for a connection. The fallback is
// open only while it is needed.
//
// An input is left only for another one that delivers, or when it has disconnected. Until then the relay forwards
// whatever it sends, so that a pause loses nothing and repeats nothing.
type selector struct {
	hub      *Hub
	feed     *live.Feed
	rule     Rule
	fallback live.StreamKey // zero if there is none
	news     chan struct{}  // capacity 1; see wake

	inputs       []*input // the best first
	pulls        sync.WaitGroup
	hadPublisher bool

	relay     relay
	current   *input    // what viewers see, or nil
	awaySince time.Time // when the feed was left without media; zero while it has some
}

func newSelector(h *Hub, f *live.Feed, r Rule) *selector {
	s := &selector{hub: h, feed: f, rule: r, news: make(chan struct{}, 1), awaySince: time.Now()}
	switch _, isPublished := h.ruleOf(r.Fallback); {
	case h.Feeds.IsSource(f.Path), r.Fallback == "" && h.Feeds.HasOrigins():
		s.fallback = fallbackKey(f.Path)
	case r.Fallback != "" && !isPublished: // or two paths could be each other's fallback
		s.fallback = live.StreamKey{Path: r.Fallback}
	}
	return s
}

// wake makes the selector decide again. It does not block.
func (s *selector) wake() { proxy.Notify(s.news) }

func (s *selector) run(ctx context.Context) error {
	defer s.hub.addSelector(s)()
	defer s.hub.fallbacks.release(s)
	defer s.pulls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.leave()
	s.awaitPublishers(ctx)
	timer := time.NewTimer(checkInterval)
	defer timer.Stop()
	for {
		now := time.Now()
		s.updateInputs(ctx, now)
		if err := s.step(now); err != nil {
			return err
		}
		timer.Reset(s.untilCheck(now))
		select {
		case <-timer.C:
		case <-s.news:
		case <-ctx.Done():
			if s.feed.IsOpen() {
				return nil
			}
			return proxy.Refused(ctx.Err())
		}
	}
}

// untilCheck returns how long the selector may sleep. Inputs wake it when they come, go or resume, but a stall is a
// deadline, and announcements of other edges must be polled.
func (s *selector) untilCheck(now time.Time) time.Duration {
	c := s.current
	switch hasPublisher := c != nil && !c.isFallback() && c.isDelivering(now); {
	case hasPublisher:
		return c.untilCheck(now)
	case s.hub.directory != nil, !s.feed.IsOpen():
		return pollInterval
	}
	return checkInterval
}

// awaitPublishers waits for publishers that are about to be known, so that the feed does not begin with its fallback.
func (s *selector) awaitPublishers(ctx context.Context) {
	h, path := s.hub, s.feed.Path
	h.awaitAnnouncements(ctx)
	for h.isConnecting(path) && len(h.offers(path)) == 0 && proxy.Sleep(ctx, pollInterval/5) {
	}
}

// updateInputs opens and closes inputs as publishers come and go, and refreshes them.
func (s *selector) updateInputs(ctx context.Context, now time.Time) {
	var inputs []*input
	for _, o := range s.hub.offers(s.feed.Path) {
		inputs = append(inputs, s.inputOf(ctx, o.id.key(s.feed.Path), o, now))
	}
	if len(inputs) > 0 && !s.hadPublisher {
		s.hadPublisher = true
		s.hub.fallbacks.markKnown(s)
	}
	if c := s.current; c != nil && c.offer.edge != "" && !slices.Contains(inputs, c) {
		c.refresh(now)
		if c.isDelivering(now) { // gossip may lose an edge whose media still arrives
			inputs = append(inputs, c)
		}
	}
	if s.wantsFallback(inputs, now) {
		in := s.inputOf(ctx, s.fallback, offer{}, now)
		inputs = append(inputs, in)
		s.warnOfFallback(in)
	}
	for _, in := range s.inputs {
		if !slices.Contains(inputs, in) {
			in.close()
		}
	}
	s.inputs = inputs
}

// wantsFallback reports whether the fallback should be open beside the given publishers.
func (s *selector) wantsFallback(publishers []*input, now time.Time) bool {
	isUsable := func(in *input) bool { return in.isDelivering(now) || in.isStarting(now) }
	switch {
	case s.fallback.Path == "":
		return false
	case s.current != nil && s.current.isFallback():
		return true
	case slices.ContainsFunc(publishers, isUsable):
		return false
	}
	return s.fallback.IsInput() || s.hadPublisher || s.hub.fallbacks.acquire(s)
}

// warnOfFallback logs if the stream that Rule.Fallback names cannot be opened. Nothing else would show a typo there.
func (s *selector) warnOfFallback(in *input) {
	if err := in.err(); err != nil && !in.key.IsInput() {
		s.hub.fallbackWarning.Do(func() {
			s.feed.Log.Warn("cannot open the fallback of -publish", zap.String("fallback", in.key.Path), zap.Error(err))
		})
	}
}

// inputOf returns the refreshed input of an offer, whose key is k. It starts the input if it is new.
func (s *selector) inputOf(ctx context.Context, k live.StreamKey, o offer, now time.Time) *input {
	var in *input
	isSame := func(in *input) bool { return in.key == k && in.offer.local == o.local }
	if i := slices.IndexFunc(s.inputs, isSame); i >= 0 {
		in = s.inputs[i]
	} else {
		in = s.newInput(ctx, k, o.local == nil, now)
	}
	in.offer = o
	in.refresh(now)
	return in
}

func (s *selector) newInput(ctx context.Context, k live.StreamKey, isPulled bool, now time.Time) *input {
	if !isPulled {
		return &input{key: k, added: now}
	}
	return &input{key: k, added: now, pull: s.hub.startPull(ctx, &s.pulls, k, s.wake)}
}

// step switches to another input if necessary. Its error ends the feed.
func (s *selector) step(now time.Time) error {
	if c := s.current; c != nil && c.feed != s.relay.from {
		s.lose(now)
	}
	next, mismatch := s.choose(now)
	switch {
	case mismatch != nil:
		s.feed.Log.Warn("viewers must reconnect", zap.String("to", next.name()), zap.Error(mismatch))
		return mismatch
	case next != nil:
		s.switchTo(next, now)
	case !s.feed.IsOpen():
		return s.checkOpening(now.Sub(s.awaySince))
	case s.current == nil:
		return s.checkAway(now)
	}
	s.reportMedia(now)
	return nil
}

// choose returns the input to switch to, or nil to stay. mismatch is set if viewers cannot continue with that input.
func (s *selector) choose(now time.Time) (next *input, mismatch error) {
	c := s.current
	isDelivering := c != nil && c.isDelivering(now)
	mayResume := c != nil && !isDelivering && now.Sub(c.last) <= s.hub.cfg.Timeout
	for _, in := range s.inputs {
		if !s.feed.IsOpen() && in.isStarting(now) {
			return nil, nil // all edges should begin with the same input
		}
		// Viewers may have seen a part of the GOP in which an input has stalled, or it may be gone from the cache.
		canTakeOver := !isDelivering || isPreferred(in, c) && in.hasNewGOP()
		if !in.isDelivering(now) || !canTakeOver {
			continue
		}
		err := s.hub.checkTracks(s.feed, in.feed)
		if err == nil {
			return in, nil
		}
		if next == nil && !mayResume {
			next, mismatch = in, err
		}
	}
	return next, mismatch
}

// isPreferred reports whether in should replace a current input that delivers.
func isPreferred(in, current *input) bool {
	switch {
	case in.isFallback() || current.isFallback():
		return !in.isFallback()
	case in.offer.role == current.offer.role:
		return in.offer.isStable && in.offer.id < current.offer.id
	}
	return in.offer.isStable && in.offer.role == stream.Primary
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

// switchTo makes viewers see next. The feed never counts as coming from another edge, even if its input does. It so
// claims the stream, and HLS stays with the oldest claim whichever publisher is active.
func (s *selector) switchTo(next *input, now time.Time) {
	if s.feed.IsOpen() {
		s.hub.metrics.switches.Inc()
		s.feed.Log.Info("switching the input", zap.String("to", next.name()))
	}
	if c := s.current; c != nil {
		isDisplaced := c.isDelivering(now)
		s.leave()
		if isDisplaced {
			s.feed.Progress.Switching("a preferred publisher delivers")
		} else {
			s.feed.Progress.Interrupted("", errStalled)
		}
	}
	s.current, s.awaySince = next, time.Time{}
	s.countShown(1)
	s.relay.start(next.feed, s.feed, s.startMode(next, now))
	s.feed.MarkUp(live.Origin{Name: next.name(), IsInput: true})
	s.feed.Progress.Delivering(next.name())
}

// startMode returns how the feed begins with the cached GOP of an input. If it already has viewers, the GOP's
// timestamps are compressed and its audio is left out, so that their video resumes at once and their latency does not
// grow. An encoder that has only just begun has nothing to skip.
func (s *selector) startMode(in *input, now time.Time) string {
	hasJustBegun := in.pull == nil && in.hasNewGOP() && now.Sub(in.since) < pollInterval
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

// reportMedia passes the arrival times and the title of the current input on to the feed, and reports a long silence.
func (s *selector) reportMedia(now time.Time) {
	c := s.current
	s.feed.ObserveMedia(c.Any, c.Video)
	if title := c.feed.Flow.Title(); title != s.feed.Flow.Title() {
		s.feed.Flow.SetTitle(title)
	}
	isSilent := !c.isDelivering(now) && now.Sub(c.Any) > s.hub.cfg.Timeout
	switch wasSilent := !s.awaySince.IsZero(); {
	case isSilent && wasSilent:
		s.reportFailure(now)
	case isSilent:
		s.awaySince = now
		s.feed.Progress.Interrupted("", errStalled)
	case wasSilent:
		s.awaySince = time.Time{}
		s.feed.Progress.Delivering(c.name())
	}
}

func (s *selector) leave() {
	if s.current != nil {
		s.relay.stop()
		s.countShown(-1)
		s.current = nil
	}
}

// lose leaves the current input, which has disconnected. Viewers stay connected.
func (s *selector) lose(now time.Time) {
	s.leave()
	s.awaySince = cmp.Or(s.awaySince, now)
	s.feed.Progress.Interrupted("", errDisconnected)
	s.feed.MarkAway()
}

// checkAway is called while an open feed has no input. It returns an error once viewers have waited long enough.
func (s *selector) checkAway(now time.Time) error {
	mayDeliver := func(in *input) bool { return in.err() == nil }
	isHopeless := s.hub.hasYielded.Load() && !slices.ContainsFunc(s.inputs, mayDeliver)
	if isHopeless || now.Sub(s.awaySince) >= s.hub.cfg.ReconnectTimeout {
		return errGaveUp
	}
	s.reportFailure(now)
	return nil
}

// reportFailure makes the stream count as failed, once the feed has been away for Config.Timeout.
func (s *selector) reportFailure(now time.Time) {
	if now.Sub(s.awaySince) >= s.hub.cfg.Timeout && s.feed.Progress.Status().State != stream.Failed {
		s.feed.Progress.Interrupted(stream.NoMedia, errors.New("no publisher or fallback delivers"))
	}
}

// checkOpening is called while a feed waits for its first input. It returns the refusal for the viewers once all inputs
// have failed: that of the last one, which is the fallback if there is one.
func (s *selector) checkOpening(waited time.Duration) error {
	if waited > live.KeyframeTimeout {
		return refusal(proxy.OriginSlow, "the publisher or the fallback is connected, but sends no media")
	}
	err := notPublished()
	for _, in := range s.inputs {
		if err = in.err(); err == nil {
			return nil
		}
	}
	switch reason := proxy.Refused(err).Reason; {
	case reason != proxy.NotFound && reason != proxy.NoOrigin:
		return err
	case s.hub.directory != nil && waited < gossipDelay:
		return nil
	}
	return notPublished()
}
