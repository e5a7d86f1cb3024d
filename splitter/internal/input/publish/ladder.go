package publish

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// firstMemberTimeout is how long a ladder's feed waits for a better member than one that delivers, before it opens.
const firstMemberTimeout = 3 * time.Second

var errNoMember = errors.New("the stream is off the air in all its qualities")

// A memberRanking is the ranking of a ladder of -abr, for the outputs without adaptive bit rate. It opens the worse
// members only while they may be needed. HLS and DASH open the members themselves. A feed whose key has a height
// prefers the nearest member, and is no ladder to them.
type memberRanking struct {
	*selector
	height int // 0 prefers the members in the order of -abr

	paths      []string
	distances  map[string]int // from height, of the members that have been measured
	lastShown  time.Time      // when a member was last forwarded; at first, when the feed began
	hasPlayers bool           // of HLS or DASH; known only while no member is forwarded
}

const unmeasured = math.MaxInt

// pullLadder is the live.PullFunc of a ladder.
func (h *Hub) pullLadder(ctx context.Context, f *live.Feed) error {
	h.awaitAnnouncements(ctx)
	r := &memberRanking{height: live.Height(f.Query), lastShown: time.Now()}
	r.selector = newSelector(h, f, r, errNoMember)
	r.grace = h.cfg.Timeout // the other members have yet to be opened
	return r.run(ctx)
}

func (r *memberRanking) rank(ctx context.Context, now time.Time) (inputs []*input, _ error) {
	paths := r.hub.Feeds.Members(r.feed.Path)
	if paths == nil {
		return nil, refusal(proxy.NotFound, "the ladder has been removed")
	}
	r.setMembers(paths)
	r.observe(now)
	slices.SortStableFunc(paths, func(a, b string) int { return cmp.Compare(r.distance(a), r.distance(b)) })
	hasBetter := false
	for _, path := range paths {
		if hasBetter && r.distance(path) != unmeasured {
			continue
		}
		in := r.open(ctx, live.StreamKey{Path: path}, offer{}, now)
		inputs = append(inputs, in)
		isAboutToOpen := !r.feed.IsOpen() && (in.isStarting(now) || in.isDelivering(now))
		isShown := in == r.current && in.isDelivering(now)
		hasBetter = hasBetter || isAboutToOpen || isShown
	}
	return inputs, nil
}

// setMembers follows the configuration.
func (r *memberRanking) setMembers(paths []string) {
	if slices.Equal(paths, r.paths) {
		return
	}
	r.paths, r.distances = slices.Clone(paths), map[string]int{}
	if r.height == 0 {
		ladder := new(live.Ladder)
		for _, path := range paths {
			ladder.Renditions = append(ladder.Renditions, live.Rendition{Key: live.StreamKey{Path: path}})
		}
		r.feed.SetLadder(ladder)
	}
}

// observe notes the heights and the failures of the open members, and keeps HLS and DASH going without a current one.
func (r *memberRanking) observe(now time.Time) {
	isEstablished := false // until then, a missing member is merely late
	if r.isShowing(now) {
		r.lastShown = now
		isEstablished = live.IsStable(r.current.feed.Progress.Status().Since, now, r.hub.cfg.FailbackDelay)
	} else if r.feed.IsOpen() {
		r.hasPlayers = r.feed.FlushLadder()
	}
	for _, in := range r.inputs {
		switch {
		case in.isDelivering(now):
			r.measure(in)
		case !in.last.IsZero(), isEstablished && in.err() != nil:
			in.failedAt = now
		}
	}
}

func (r *memberRanking) measure(in *input) {
	if r.distance(in.key.Path) != unmeasured {
		return
	}
	tracks, isComplete := in.feed.ProbeTracks()
	if height := live.HeightOf(tracks); height > 0 || isComplete {
		r.distances[in.key.Path] = max(height-r.height, r.height-height)
	}
}

func (r *memberRanking) distance(path string) int {
	if d, ok := r.distances[path]; ok || r.height == 0 {
		return d
	}
	return unmeasured
}

// isPending keeps members that are opened together from racing.
func (r *memberRanking) isPending(in *input, now time.Time) bool {
	if r.feed.IsOpen() {
		return in.isStarting(now)
	}
	if in.err() != nil || now.Sub(r.lastShown) >= firstMemberTimeout {
		return false
	}
	mayBeNearer := func(o *input) bool { return o.err() == nil && r.distance(o.key.Path) == unmeasured }
	return !in.isDelivering(now) || slices.ContainsFunc(r.inputs, mayBeNearer)
}

// isPreferred reports whether a member is better than the current one, and is stable again if it has ever failed.
func (r *memberRanking) isPreferred(in *input) bool {
	if slices.Index(r.inputs, in) >= slices.Index(r.inputs, r.current) {
		return false
	}
	since := slices.MaxFunc([]time.Time{in.since, in.failedAt}, time.Time.Compare) // a reconnect may be no stall
	return in.failedAt.IsZero() || live.IsStable(since, in.last, r.hub.cfg.FailbackDelay)
}

// canRestart spares the players of HLS and DASH, which go on with any member.
func (r *memberRanking) canRestart(now time.Time) bool {
	return !r.hasPlayers && now.Sub(r.lastShown) >= r.hub.cfg.Timeout
}
