package publish

import (
	"cmp"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const (
	// maxUnknownPaths is how many paths below one prefix may show its fallback without having had a publisher. Clients
	// can invent such paths, and each is a feed with a GOP cache and packagers of its own.
	maxUnknownPaths = 10
	// maxKnownPaths is how many paths are remembered to have had a publisher.
	maxKnownPaths = 4096
)

// A fallbackLimiter enforces maxUnknownPaths.
type fallbackLimiter struct {
	known   simplelru.LRUCache[string, struct{}]
	warning rate.Sometimes

	mu      sync.Mutex
	unknown map[*publisherRanking]struct{} // those that show the fallback
}

func newFallbackLimiter() *fallbackLimiter {
	known, _ := lru.New[string, struct{}](maxKnownPaths) // fails only for a size below 1
	return &fallbackLimiter{
		known: known, warning: rate.Sometimes{Interval: time.Minute}, unknown: map[*publisherRanking]struct{}{},
	}
}

// isKnown reports whether the ranking's path has had a publisher, or is itself listed in -publish.
func (l *fallbackLimiter) isKnown(r *publisherRanking) bool {
	return r.feed.Path == r.rule.Prefix || l.known.Contains(r.feed.Path)
}

// markKnown records that the ranking's path has a publisher.
func (l *fallbackLimiter) markKnown(r *publisherRanking) {
	l.known.Add(r.feed.Path, struct{}{})
	l.release(r)
}

// acquire reports whether a path may show the fallback of its rule. It may be called repeatedly.
func (l *fallbackLimiter) acquire(r *publisherRanking) bool {
	if l.isKnown(r) || l.tryAdd(r) {
		return true
	}
	l.warning.Do(func() {
		r.hub.cfg.Log.Warn("too many paths that never had a publisher show the fallback, so further ones are not "+
			"found; give each real one a -publish of its own",
			zap.String("prefix", r.rule.Prefix), zap.Int("limit", maxUnknownPaths))
	})
	return false
}

func (l *fallbackLimiter) tryAdd(r *publisherRanking) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	others := 0
	for o := range l.unknown {
		if o != r && o.rule == r.rule {
			others++
		}
	}
	if others < maxUnknownPaths {
		l.unknown[r] = struct{}{}
	}
	return others < maxUnknownPaths
}

func (l *fallbackLimiter) release(r *publisherRanking) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.unknown, r)
}

// IsFallbackOnly implements live.Publishing.
func (h *Hub) IsFallbackOnly(path string) bool {
	r, ok := h.ruleOf(path)
	isBelowFallback := ok && r.Fallback != "" && path != r.Prefix
	return isBelowFallback && !h.Feeds.IsSource(path) && !h.fallbacks.known.Contains(path)
}

// A fallbackPeriod is the latest time in which a path has shown its fallback. An export omits it by whole segments, so
// each switch ends one, and the period has the dates of these cuts. They may be a second from the time of the switch.
type fallbackPeriod struct {
	from       time.Time // the end of a publisher's media; zero if there has been none
	until      time.Time // zero while it lasts
	isFollowed bool      // by a publisher
}

const (
	// cutTolerance is how far from a switch a segment may start or end that has been cut for another reason.
	cutTolerance = 400 * time.Millisecond
	// maxDateLead is how far the date of media may be after its arrival; see timeline.Mapper.
	maxDateLead = time.Second
)

// noteShown records that viewers see the current input from now on. The relay must not have started yet.
func (s *selector) noteShown() {
	p, ok := s.hub.fallbackPeriods.Peek(s.feed.Path)
	switch {
	case s.hasFallback && s.current.isFallback:
		p = fallbackPeriod{from: cmp.Or(s.feed.EndSegment(), p.from)}
	case ok && !p.isFollowed:
		p.until, p.isFollowed = cmp.Or(s.feed.EndSegment(), p.until), true
	default:
		return
	}
	s.hub.fallbackPeriods.Add(s.feed.Path, p)
}

// noteLeft records that viewers no longer see the current input.
func (s *selector) noteLeft() {
	if !s.hasFallback {
		return
	}
	p, _ := s.hub.fallbackPeriods.Peek(s.feed.Path)
	p.until = time.Now()
	if !s.current.isFallback {
		p = fallbackPeriod{from: s.current.last, until: s.current.last, isFollowed: true}
	}
	s.hub.fallbackPeriods.Add(s.feed.Path, p)
}

// IsFallbackBetween reports whether the media that path has had at this edge between two recent dates is only that of
// its fallback. The stream of an origin does not count as one.
func (h *Hub) IsFallbackBetween(path string, start, end time.Time) bool {
	p, ok := h.fallbackPeriods.Peek(path)
	tolerance, until := min(end.Sub(start)/2, cutTolerance), p.until
	if !p.isFollowed {
		until = until.Add(maxDateLead)
	}
	isAfterPublisher := start.Add(tolerance).After(p.from)
	isBeforePublisher := p.until.IsZero() || end.Add(-tolerance).Before(until)
	return ok && isAfterPublisher && isBeforePublisher
}
