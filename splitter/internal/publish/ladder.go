package publish

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/stream"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
)

// firstMemberTimeout is how long a ladder's feed waits for a better member than one that delivers, before it opens.
const firstMemberTimeout = 3 * time.Second

var errNoMember = errors.New("no member of the ladder delivers")

// A memberSelector is the live.PullFunc of a ladder of -abr. It forwards the best member that delivers, for the outputs
// without adaptive bit rate, and opens the worse ones only while they may be needed. HLS and DASH open the members
// themselves. A feed whose key has a height prefers the nearest member, and is no ladder to them.
type memberSelector struct {
	hub    *Hub
	feed   *live.Feed
	height int           // 0 prefers the members in the order of -abr
	news   chan struct{} // capacity 1

	paths   []string
	members []*member // the best first
	pulls   sync.WaitGroup

	relay     relay
	current   *member   // what is forwarded, or nil
	lastShown time.Time // when current last delivered; at first, when the feed began
	lastMedia time.Time // likewise, of any member
}

// A member is an input whose pull is nil while it is closed.
type member struct {
	input
	distance int // from the requested height; unmeasured until that is known
}

const unmeasured = math.MaxInt

func (m *member) shut() {
	m.close()
	m.input = input{key: m.key}
}

func (h *Hub) pullLadder(ctx context.Context, f *live.Feed) error {
	h.awaitAnnouncements(ctx)
	now := time.Now()
	s := &memberSelector{
		hub: h, feed: f, height: live.Height(f.Query), news: make(chan struct{}, 1), lastShown: now, lastMedia: now,
	}
	defer s.pulls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.leave()
	for ; ctx.Err() == nil; now = time.Now() {
		paths := h.Feeds.Members(f.Path)
		if paths == nil {
			return refusal(proxy.NotFound, "the ladder has been removed")
		}
		s.setMembers(paths)
		s.updatePulls(ctx, now)
		if err := s.step(now); err != nil {
			return err
		}
		select {
		case <-time.After(s.untilCheck(now)):
		case <-s.news:
		case <-ctx.Done():
		}
	}
	if f.IsOpen() {
		return nil
	}
	return proxy.Refused(ctx.Err())
}

func (s *memberSelector) isShowing(now time.Time) bool {
	return s.current != nil && s.current.isDelivering(now)
}

func (s *memberSelector) untilCheck(now time.Time) time.Duration {
	if s.isShowing(now) {
		return s.current.untilCheck(now)
	}
	return pollInterval
}

// setMembers follows the configuration. Members that stay keep their pulls.
func (s *memberSelector) setMembers(paths []string) {
	if slices.Equal(paths, s.paths) {
		return
	}
	old, ladder := s.members, new(live.Ladder)
	s.paths, s.members = paths, nil
	for _, path := range paths {
		m := &member{input: input{key: live.StreamKey{Path: path}}}
		if i := slices.IndexFunc(old, func(o *member) bool { return o.key == m.key }); i >= 0 {
			m = old[i]
			old = slices.Delete(old, i, i+1)
		} else if s.height > 0 {
			m.distance = unmeasured
		}
		s.members = append(s.members, m)
		ladder.Renditions = append(ladder.Renditions, live.Rendition{Key: m.key})
	}
	for _, m := range old {
		m.shut()
	}
	if s.height == 0 {
		s.feed.SetLadder(ladder)
	}
}

// updatePulls refreshes and ranks the members, and closes those that rank below a usable one.
func (s *memberSelector) updatePulls(ctx context.Context, now time.Time) {
	for _, m := range s.members {
		if m.pull != nil {
			m.refresh(now)
		}
		if m.distance == unmeasured && m.isDelivering(now) {
			tracks, isComplete := m.feed.ProbeTracks()
			if height := live.HeightOf(tracks); height > 0 || isComplete {
				m.distance = max(height-s.height, s.height-height)
			}
		}
	}
	slices.SortStableFunc(s.members, func(a, b *member) int { return cmp.Compare(a.distance, b.distance) })
	hasBetter := false
	for _, m := range s.members {
		isWanted := !hasBetter || m == s.current || m.distance == unmeasured
		switch {
		case !isWanted:
			m.shut()
		case m.pull == nil:
			m.pull, m.added = s.hub.startPull(ctx, &s.pulls, m.key, func() { proxy.Notify(s.news) }), now
		}
		isAboutToOpen := !s.feed.IsOpen() && (m.isStarting(now) || m.isDelivering(now))
		hasBetter = hasBetter || isAboutToOpen || m == s.current && m.isDelivering(now)
	}
}

// step switches to another member if necessary. Its error ends the feed.
func (s *memberSelector) step(now time.Time) error {
	if c := s.current; c != nil && c.feed != s.relay.from {
		s.leave()
		s.feed.Flow.SourceLost()
	}
	if next := s.choose(now); next != nil {
		s.switchTo(next)
	}
	switch {
	case !s.feed.IsOpen():
		return s.checkOpening(now)
	case !s.isShowing(now):
		return s.checkOutage(now)
	}
	c := s.current
	s.lastShown, s.lastMedia = now, now
	s.feed.ObserveMedia(c.Any, c.Video)
	if title := c.feed.Flow.Title(); title != s.feed.Flow.Title() {
		s.feed.Flow.SetTitle(title)
	}
	return nil
}

// choose returns the member to switch to, or nil to stay.
func (s *memberSelector) choose(now time.Time) *member {
	if !s.feed.IsOpen() && now.Sub(s.lastShown) < firstMemberTimeout && s.awaitsMember(now) {
		return nil
	}
	for _, m := range s.members {
		switch {
		case m.isStarting(now) && s.feed.IsOpen(): // members that are opened together should not race
			return nil
		case !m.isDelivering(now):
		case m == s.current:
			return nil
		case s.hub.checkTracks(s.feed, m.feed) != nil:
		case m.hasNewGOP() || !s.isShowing(now):
			return m
		}
	}
	return nil
}

// awaitsMember reports whether the best member that has not failed is yet to be found, or to deliver.
func (s *memberSelector) awaitsMember(now time.Time) bool {
	usable := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return m.err() != nil })
	return len(usable) > 0 && (!usable[0].isDelivering(now) || usable[len(usable)-1].distance == unmeasured)
}

func (s *memberSelector) switchTo(next *member) {
	mode := flow.StartBurst
	if s.feed.IsOpen() {
		mode = flow.StartInstant // see selector.startMode
		s.feed.Log.Info("switching the rendition", zap.String("to", next.key.Path))
	}
	s.leave()
	s.current = next
	s.relay.start(next.feed, s.feed, mode)
	s.markUp(next)
}

// markUp makes the feed claim its stream; see selector.switchTo.
func (s *memberSelector) markUp(from *member) {
	s.feed.MarkUp(live.Origin{Name: from.key.Path, IsInput: true})
	s.feed.Progress.Delivering(from.key.Path)
}

func (s *memberSelector) leave() {
	if s.current != nil {
		s.relay.stop()
		s.current = nil
	}
}

// checkOpening returns the refusal for the viewers once all members have failed.
func (s *memberSelector) checkOpening(now time.Time) error {
	if now.Sub(s.lastShown) > live.KeyframeTimeout {
		return refusal(proxy.OriginSlow, errNoMember.Error())
	}
	if slices.ContainsFunc(s.members, func(m *member) bool { return m.err() == nil }) {
		return nil
	}
	for _, m := range s.members {
		if reason := live.ReasonOf(m.err()); reason != "" && reason != stream.NotFound {
			return m.err()
		}
	}
	return refusal(proxy.NotFound, errNoMember.Error())
}

// checkOutage is called while an open feed forwards nothing. If a member with other codecs delivers, HLS and DASH go on
// with it. Without their players the feed ends, so that its viewers get that member when they reconnect.
func (s *memberSelector) checkOutage(now time.Time) error {
	hasPlayers, cfg := s.feed.FlushLadder(), &s.hub.cfg
	if i := slices.IndexFunc(s.members, func(m *member) bool { return m.isDelivering(now) }); i >= 0 {
		m := s.members[i]
		if s.feed.State() == live.Away {
			s.markUp(m)
		}
		s.lastMedia = now
		s.feed.ObserveMedia(m.Any, m.Video)
		s.feed.Warn("only members with other codecs deliver, so only HLS and DASH play")
		if hasPlayers || now.Sub(s.lastShown) < cfg.Timeout {
			return nil
		}
		return s.hub.checkTracks(s.feed, m.feed)
	}
	silence := now.Sub(s.lastMedia)
	isHopeless := s.hub.hasYielded.Load() && silence > cfg.Timeout
	if isHopeless || silence >= cfg.ReconnectTimeout {
		return errNoMember
	}
	if silence > cfg.Timeout && s.feed.State() == live.Up {
		s.leave()
		s.feed.Progress.Interrupted(stream.NoMedia, errNoMember)
		s.feed.MarkAway()
	}
	return nil
}
