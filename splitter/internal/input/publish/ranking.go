package publish

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
)

// A publisherRanking is the ranking of a path that accepts publishers. It keeps the inputs of all of them open, also
// those at other edges, so that a failover waits neither for gossip nor for a connection. The fallback is open only
// while it is needed.
type publisherRanking struct {
	*selector
	rule         Rule
	fallback     live.StreamKey // zero if there is none
	hadPublisher bool
}

// pullPublished is the live.PullFunc of a path that accepts publishers.
func (h *Hub) pullPublished(ctx context.Context, f *live.Feed, rule Rule) error {
	r := &publisherRanking{rule: rule}
	r.selector = newSelector(h, f, r, errNoPublisher)
	r.hasFallback = rule.Fallback != "" || h.Feeds.IsSource(f.Path)
	switch _, isPublished := h.ruleOf(rule.Fallback); {
	case h.Feeds.IsSource(f.Path), rule.Fallback == "" && h.Feeds.HasOrigins():
		r.fallback = fallbackKey(f.Path)
	case rule.Fallback != "" && !isPublished: // or two paths could be each other's fallback
		r.fallback = live.StreamKey{Path: rule.Fallback}
	}
	defer h.addSelector(r.selector)()
	defer h.fallbacks.release(r)
	r.awaitPublishers(ctx)
	return r.run(ctx)
}

// awaitPublishers waits for publishers that are about to be known, so that the feed does not begin with its fallback.
func (r *publisherRanking) awaitPublishers(ctx context.Context) {
	h, path := r.hub, r.feed.Path
	h.awaitAnnouncements(ctx)
	for h.isConnecting(path) && len(h.offers(path)) == 0 && proxy.Sleep(ctx, pollInterval/5) {
	}
}

func (r *publisherRanking) rank(ctx context.Context, now time.Time) (inputs []*input, _ error) {
	if r.feed.Successor() != nil {
		return r.rankAfterUpgrade(ctx, now), nil
	}
	for _, o := range r.hub.offers(r.feed.Path) {
		inputs = append(inputs, r.open(ctx, o.id.key(r.feed.Path), o, now))
	}
	if len(inputs) > 0 && !r.hadPublisher {
		r.hadPublisher = true
		r.hub.fallbacks.markKnown(r)
	}
	if r.isShowing(now) && r.current.offer.edge != "" && !slices.Contains(inputs, r.current) {
		inputs = append(inputs, r.current) // gossip may lose an edge whose media still arrives
	}
	if r.wantsFallback(inputs, now) {
		in := r.open(ctx, r.fallback, offer{}, now)
		in.isFallback = true
		inputs = append(inputs, in)
		r.warnOfFallback(in)
	}
	return inputs, nil
}

// rankAfterUpgrade returns the current input, and as its only replacement what the newest process shows.
func (r *publisherRanking) rankAfterUpgrade(ctx context.Context, now time.Time) []*input {
	next := r.open(ctx, live.SuccessorKey(r.feed.Path), offer{}, now)
	if r.current == nil || r.current == next {
		return []*input{next}
	}
	next.leftAt = r.current.last.Add(keyframeSpread) // it has had the same frames so far
	next.seenAt = r.current.Keyframe.Add(keyframeSpread)
	return []*input{r.current, next}
}

// wantsFallback reports whether the fallback should be open beside the given publishers.
func (r *publisherRanking) wantsFallback(publishers []*input, now time.Time) bool {
	isUsable := func(in *input) bool { return in.isDelivering(now) || in.isStarting(now) }
	switch {
	case r.fallback.Path == "":
		return false
	case r.current != nil && r.current.isFallback:
		return true
	case slices.ContainsFunc(publishers, isUsable):
		return false
	}
	return r.fallback.IsInput() || r.hadPublisher || r.hub.fallbacks.acquire(r)
}

// warnOfFallback logs if the stream that Rule.Fallback names cannot be opened. Nothing else would show a typo there.
func (r *publisherRanking) warnOfFallback(in *input) {
	if err := in.err(); err != nil && !in.key.IsInput() {
		r.hub.fallbackWarning.Do(func() {
			r.feed.Log.Warn("cannot open the fallback of -publish", zap.String("fallback", in.key.Path), zap.Error(err))
		})
	}
}

// isPending makes all edges begin with the same input.
func (r *publisherRanking) isPending(in *input, now time.Time) bool {
	return !r.feed.IsOpen() && in.isStarting(now)
}

func (r *publisherRanking) isPreferred(in *input) bool {
	switch {
	case in.isSuccessor(): // only that process learns when a better input returns
		return in != r.current && r.current.offer.role != stream.Primary
	case in.isFallback || r.current.isFallback:
		return !in.isFallback
	case in.offer.role == r.current.offer.role:
		return in.offer.isStable && in.offer.id < r.current.offer.id
	}
	return in.offer.isStable && in.offer.role == stream.Primary
}

func (*publisherRanking) canRestart(time.Time) bool { return true }
