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
