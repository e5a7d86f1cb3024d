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
	unknown map[*selector]struct{} // those that show the fallback
}

func newFallbackLimiter() *fallbackLimiter {
	known, _ := lru.New[string, struct{}](maxKnownPaths) // fails only for a size below 1
	return &fallbackLimiter{
		known: known, warning: rate.Sometimes{Interval: time.Minute}, unknown: map[*selector]struct{}{},
	}
}

// isKnown reports whether the selector's path has had a publisher, or is itself listed in -publish.
func (l *fallbackLimiter) isKnown(s *selector) bool {
	return s.feed.Path == s.rule.Prefix || l.known.Contains(s.feed.Path)
}

// markKnown records that the selector's path has a publisher.
func (l *fallbackLimiter) markKnown(s *selector) {
	l.known.Add(s.feed.Path, struct{}{})
	l.release(s)
}

// acquire reports whether a selector may show the fallback of its rule. It may be called repeatedly.
func (l *fallbackLimiter) acquire(s *selector) bool {
	if l.isKnown(s) || l.tryAdd(s) {
		return true
	}
	l.warning.Do(func() {
		s.hub.cfg.Log.Warn("too many paths that never had a publisher show the fallback, so further ones are not "+
			"found; give each real one a -publish of its own",
			zap.String("prefix", s.rule.Prefix), zap.Int("limit", maxUnknownPaths))
	})
	return false
}

func (l *fallbackLimiter) tryAdd(s *selector) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	others := 0
	for o := range l.unknown {
		if o != s && o.rule == s.rule {
			others++
		}
	}
	if others < maxUnknownPaths {
		l.unknown[s] = struct{}{}
	}
	return others < maxUnknownPaths
}

func (l *fallbackLimiter) release(s *selector) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.unknown, s)
}

// IsFallbackOnly implements live.Publishing.
func (h *Hub) IsFallbackOnly(path string) bool {
	r, ok := h.ruleOf(path)
	isBelowFallback := ok && r.Fallback != "" && path != r.Prefix
	return isBelowFallback && !h.Feeds.IsSource(path) && !h.fallbacks.known.Contains(path)
}
