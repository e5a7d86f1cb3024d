package publish

import (
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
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
	known   *lru.Cache[string, struct{}]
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

// A fallbackPeriod is the latest time in which a path has shown its fallback.
type fallbackPeriod struct {
	from  time.Time // the last media of a publisher; zero if there has been none
	until time.Time // zero while it lasts
}

// dateTolerance is how far the date of a segment may be from the time of a switch at its start or end.
const dateTolerance = 400 * time.Millisecond

// noteShown records that viewers see the current input from now on.
func (s *selector) noteShown() {
	if s.hasFallback && s.current.isFallback {
		last, _ := s.hub.fallbackPeriods.Peek(s.feed.Path)
		s.hub.fallbackPeriods.Add(s.feed.Path, fallbackPeriod{from: last.from})
	}
}

// noteLeft records that viewers no longer see the current input.
func (s *selector) noteLeft() {
	if !s.hasFallback {
		return
	}
	p, _ := s.hub.fallbackPeriods.Peek(s.feed.Path)
	p.until = time.Now()
	if !s.current.isFallback {
		p.from = s.current.last
		p.until = p.from
	}
	s.hub.fallbackPeriods.Add(s.feed.Path, p)
}

// IsFallbackBetween reports whether the media that path has had at this edge between two recent times is only that of
// its fallback. The stream of an origin does not count as one.
func (h *Hub) IsFallbackBetween(path string, start, end time.Time) bool {
	p, ok := h.fallbackPeriods.Peek(path)
	isAfterPublisher := start.Sub(p.from) > -dateTolerance && end.Sub(p.from) > dateTolerance
	isBeforePublisher := p.until.IsZero() || start.Before(p.until) && end.Sub(p.until) < dateTolerance
	return ok && isAfterPublisher && isBeforePublisher
}
