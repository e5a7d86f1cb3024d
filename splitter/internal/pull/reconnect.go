package pull

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/splitter/internal/live"
)

// An outage is how long a source has been away, and how often it was tried. It
// lasts until media has come for a while: an origin that takes a pull and drops
// it is not back.
type outage struct {
	since    time.Time // zero for none
	origin   string    // that was lost
	hadMedia bool      // something came from it
	tries    int
}

// stable is for how long media must come before an outage is over: long enough that an
// origin that drops each pull is not asked without pause, and short enough that one that
// dies now, after another has died a moment ago, is left at once.
const stableAfter = time.Second

// reopen tries until the source is back, nil if it stays away, comes back as
// something else, or nobody waits for it.
func (p *supervisor) reconnect(ctx context.Context) *connection {
	if p.outage.since.IsZero() {
		p.outage.since = time.Now()
	}
	lost := p.outage.since
	deadline := lost.Add(p.cfg.Wait)
	if soon := time.Now().Add(min(p.cfg.Wait, p.cfg.Timeout)); p.outage.hadMedia && soon.After(deadline) {
		deadline = soon // it was back, if not for long: it is worth another look
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	before, done := p.limiter.join(p.outage.origin)
	defer done()
	for {
		queued := p.limiter.waiting(p.outage.origin)
		if p.outage.tries == 0 {
			queued = before
		}
		if !proxy.Sleep(ctx, backoff(p.outage.tries, queued, time.Since(lost), max(p.cfg.Wait/2, maxRedialInterval))) {
			return nil
		}
		p.outage.tries++
		conn, err := p.redial(ctx)
		switch {
		case err == nil:
			p.feed.Log.Info("feed back", zap.String("origin", conn.link.Origin), zap.Duration("after", time.Since(lost).Round(time.Millisecond)))
			return conn
		case errors.Is(err, errTracksChanged):
			p.feed.Log.Warn("feed not back", zap.Error(err))
			return nil
		}
		p.feed.Log.Debug("redial", zap.Error(err))
	}
}

// errOther is why a source that is there cannot take up a feed.
var errTracksChanged = errors.New("it is another stream now")

// otherFor is how long a source that has another stream is not asked for this one.
const mismatchTTL = time.Minute

// redial tries once for a pull that goes on with the feed. Sources that have another
// stream are passed over; if there is nobody else, the feed is over.
func (p *supervisor) redial(ctx context.Context) (*connection, error) {
	if time.Since(p.mismatchedAt) > mismatchTTL {
		p.mismatched = nil
	}
	conn, err := p.describe(ctx)
	for err == nil && (conn.sdp.IsVOD() || !sdp.Compatible(p.feed.SDP, conn.sdp, p.cfg.Strict)) {
		conn.close()
		err = fmt.Errorf("%s: %w", conn.link.Origin, errTracksChanged)
		if slices.Contains(p.mismatched, conn.link.Origin) {
			return nil, err
		}
		p.mismatched, p.mismatchedAt = append(p.mismatched, conn.link.Origin), time.Now()
		conn, err = p.describe(ctx)
	}
	if err != nil && ctx.Err() == nil && len(p.mismatched) > 0 && !p.hasAlternative(p.mismatched...) {
		return nil, fmt.Errorf("%q: %w", p.mismatched, errTracksChanged)
	}
	if err != nil {
		return nil, err
	}
	if err := p.start(ctx, conn); err != nil {
		p.avoid = conn.link.Origin
		return nil, err
	}
	return conn, nil
}

// How often a lost source is tried again.
const (
	redialInterval    = 250 * time.Millisecond
	fastRedialPeriod  = 10 * time.Second // for so long
	maxRedialInterval = 8 * time.Second
)

// backoff is the pause before a try: none before the first, then short jittered
// ones, and after a while ever longer ones. Of a herd that has lost the same origin
// each waits for its turn, for about most at most: before the first try behind those
// who lost it before.
func backoff(try, queued int, away, most time.Duration) time.Duration {
	d := redialInterval
	switch {
	case try == 0:
		d = 0
	case away > fastRedialPeriod:
		// As much again as it has been slow: doubling, without another counter.
		d = min(max(away-fastRedialPeriod, 2*redialInterval), maxRedialInterval)
	}
	turn := min(time.Duration(queued)*live.ReconnectSpacing, most)
	if turn == most && try == 0 {
		turn = rand.N(most) // among the others: all at the end would be a herd again
	}
	d = max(d, turn)
	return d*4/5 + rand.N(d*2/5+1) // ± 20 %: feeds of one origin do not come in step
}
