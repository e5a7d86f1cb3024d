package publish

import (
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
	"weir/splitter/internal/live"
)

// gossipDelay is how long a viewer of a cluster waits for a publisher to be announced, before it gets a 404.
const gossipDelay = time.Second

var (
	errGaveUp       = errors.New("no publisher came back")
	errDisconnected = errors.New("the publisher or fallback has disconnected")
	errStalled      = errors.New("the publisher or fallback has stalled")
	errDisplaced    = errors.New("a preferred publisher delivers")
)

// A selector is the live.PullFunc of a path that accepts publishers. It keeps the inputs of all the path's publishers
// open, also those at other edges, so that a failover waits neither for gossip nor for a connection. The fallback is
// open only while it is needed.
type selector struct {
	hub      *Hub
	feed     *live.Feed
	fallback live.StreamKey // zero if there is none

	inputs  []*input      // the best first
	opened  chan struct{} // capacity 1; an input has tried to open its feed
	openers sync.WaitGroup

	relay     relay
	current   *input    // what viewers see, or nil
	unshow    func()    // undoes markShown
	awaySince time.Time // when current became nil
}

func newSelector(h *Hub, f *live.Feed, r Rule) *selector {
	s := &selector{hub: h, feed: f, opened: make(chan struct{}, 1), awaySince: time.Now()}
	switch _, isPublished := h.ruleOf(r.Fallback); {
	case h.Feeds.IsSource(f.Path), r.Fallback == "" && h.Feeds.HasOrigins():
		s.fallback = fallbackKey(f.Path)
	case r.Fallback != "" && !isPublished: // or two paths could be each other's fallback
		s.fallback = live.StreamKey{Path: r.Fallback}
	}
	return s
}

func (s *selector) run(ctx context.Context) error {
	defer s.openers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.leave()
	s.awaitPublishers(ctx)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		now := time.Now()
		s.updateInputs(ctx, now)
		if err := s.step(now); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-s.opened:
		case <-ctx.Done():
			if s.feed.IsOpen() {
				return nil
			}
			return proxy.Refused(ctx.Err())
		}
	}
}

// awaitPublishers waits for publishers that are about to be known, so that the feed does not begin with its fallback.
func (s *selector) awaitPublishers(ctx context.Context) {
	h, path := s.hub, s.feed.Path
	if h.directory != nil {
		h.directory.AwaitAnnouncements(ctx)
	}
	for h.isConnecting(path) && len(h.offers(path)) == 0 && proxy.Sleep(ctx, pollInterval/5) {
	}
}

// updateInputs opens and closes inputs as publishers come and go, and polls them.
func (s *selector) updateInputs(ctx context.Context, now time.Time) {
	var inputs []*input
	add := func(k live.StreamKey, o offer) {
		in := s.inputOf(ctx, k, now)
		in.offer = o
		in.poll(now)
		inputs = append(inputs, in)
	}
	for _, o := range s.hub.offers(s.feed.Path) {
		add(o.id.key(s.feed.Path), o)
	}
	// Gossip may lose an edge whose media still arrives.
	if c := s.current; c != nil && !c.isFallback() && !slices.Contains(inputs, c) && c.isDelivering() {
		add(c.key, c.offer)
	}
	isCovered := slices.ContainsFunc(inputs, func(in *input) bool { return in.isDelivering() || in.isStarting(now) })
	if s.fallback.Path != "" && (!isCovered || s.current != nil && s.current.isFallback()) {
		add(s.fallback, offer{})
		s.warnOfFallback(inputs[len(inputs)-1])
	}
	for _, in := range s.inputs {
		if !slices.Contains(inputs, in) {
			in.close()
			in.feed = nil
		}
	}
	s.inputs = inputs
}

// warnOfFallback logs if the stream that Rule.Fallback names cannot be opened. Nothing else would show a typo there.
func (s *selector) warnOfFallback(in *input) {
	if err := in.err(); err != nil && !in.key.IsInput() {
		s.hub.fallbackWarning.Do(func() {
			s.feed.Log.Warn("cannot open the fallback of -publish", zap.String("fallback", in.key.Path), zap.Error(err))
		})
	}
}

// inputOf returns the input with the key k, and starts it if it is new.
func (s *selector) inputOf(ctx context.Context, k live.StreamKey, now time.Time) *input {
	if i := slices.IndexFunc(s.inputs, func(in *input) bool { return in.key == k }); i >= 0 {
		return s.inputs[i]
	}
	in := &input{key: k, added: now}
	ctx, in.close = context.WithCancel(ctx)
	s.openers.Go(func() { in.keepOpen(ctx, s.hub.Feeds, s.opened) })
	return in
}

// step switches to another input if necessary. Its error ends the feed.
func (s *selector) step(now time.Time) error {
	switch c := s.current; {
	case c == nil:
	case c.feed != s.relay.from:
		s.lose(now, errDisconnected)
	case !c.isDelivering() && now.Sub(c.activity.last) > s.hub.cfg.Timeout:
		s.lose(now, errStalled)
	}
	next, mismatch := s.choose(now)
	switch {
	case mismatch != nil:
		s.feed.Log.Warn("viewers must reconnect", zap.String("to", next.name()), zap.Error(mismatch))
		return mismatch
	case next != nil:
		s.switchTo(next)
	case !s.feed.IsOpen():
		return s.checkOpening(now.Sub(s.awaySince))
	case s.current == nil:
		return s.checkAway(now.Sub(s.awaySince))
	}
	s.reportMedia()
	return s.relay.err()
}

// choose returns the input to switch to, or nil to stay. mismatch is set if viewers cannot continue with that input.
func (s *selector) choose(now time.Time) (next *input, mismatch error) {
	isStalled := s.current != nil && !s.current.isDelivering()
	for _, in := range s.inputs {
		if !s.feed.IsOpen() && in.isStarting(now) {
			return nil, nil // all edges should begin with the same input
		}
		if !in.isDelivering() || s.current != nil && !isStalled && !isPreferred(in, s.current) {
			continue
		}
		err := s.hub.checkTracks(s.feed, in.feed)
		if err == nil {
			return in, nil
		}
		if next == nil && !isStalled { // a stall may end before Config.Timeout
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
	if !shown.IsOpen() || sdp.Compatible(shown.SDP, next.SDP, h.cfg.Strict) {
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
func (s *selector) switchTo(next *input) {
	if s.feed.IsOpen() {
		s.hub.metrics.switches.Inc()
		s.feed.Log.Info("switching the input", zap.String("to", next.name()))
	}
	if c := s.current; c != nil {
		cause := errStalled
		if c.isDelivering() {
			cause = errDisplaced
		}
		s.leave()
		s.feed.Progress.Interrupted("", cause)
	}
	s.current, s.unshow = next, s.markShown(next)
	s.relay.start(next.feed, s.feed)
	s.feed.MarkUp(live.Origin{Name: next.name(), IsInput: true})
	s.feed.Progress.Delivering(next.name())
}

// markShown makes an input active in the status, if it is a publisher at this edge.
func (s *selector) markShown(in *input) (undo func()) {
	for _, local := range s.hub.sessionsAt(s.feed.Path) {
		if local.id == in.offer.id {
			local.shownBy.Add(1)
			return func() { local.shownBy.Add(-1) }
		}
	}
	return func() {}
}

// reportMedia passes the arrival times and the title of the current input on to the feed.
func (s *selector) reportMedia() {
	from := s.current.feed.Flow
	at := from.Arrivals()
	s.feed.ObserveMedia(at.Any, at.Video)
	if title := from.Title(); title != s.feed.Flow.Title() {
		s.feed.Flow.SetTitle(title)
	}
}

func (s *selector) leave() {
	if s.current != nil {
		s.relay.stop()
		s.unshow()
		s.current = nil
	}
}

// lose leaves the current input. Viewers stay connected.
func (s *selector) lose(now time.Time, cause error) {
	s.leave()
	s.awaySince = now
	s.feed.Progress.Interrupted("", cause)
	s.feed.MarkAway()
}

// checkAway is called while an open feed has no input. It returns an error once viewers have waited long enough.
func (s *selector) checkAway(away time.Duration) error {
	if away > s.hub.cfg.ReconnectTimeout {
		return errGaveUp
	}
	if away > s.hub.cfg.Timeout && s.feed.Progress.Status().State != stream.Failed {
		s.feed.Progress.Interrupted(stream.NoMedia, errors.New("no publisher or fallback delivers"))
	}
	return nil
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
