package pull

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
)

// A reconnectState tracks the attempts to replace a lost source. It lasts until media has arrived for stableAfter, so
// an origin that accepts each pull and then drops it does not count as recovered.
type reconnectState struct {
	since     time.Time     // zero while there is no outage
	origin    string        // the origin that was lost
	failed    string        // the same if it should be tried last, unless it is an edge
	hadMedia  bool          // it had delivered media
	mayBeOver bool          // it has fallen silent, which is not reported yet; see delaySilence
	handshake time.Duration // see upstreamSession.handshake
	tries     int
	cause     error // the last error
}

// stableAfter is how long media must arrive to end an outage. It is long enough to back off from an origin that drops
// every pull, and short enough to fail over at once when a second origin dies soon after the first.
const stableAfter = time.Second

// reconnect redials until a source plays. It returns nil if none does within Config.ReconnectTimeout, if the tracks
// have changed, or if ctx is done.
func (p *reconnectSupervisor) reconnect(ctx context.Context) *upstreamSession {
	if p.outage.since.IsZero() {
		p.outage.since = time.Now()
	}
	p.isRedialing = p.hasHadMedia
	defer func() { p.isRedialing = false }()
	defer func() { p.logLoss(p.feed.IsOver()) }()
	lost := p.outage.since
	deadline := lost.Add(p.cfg.ReconnectTimeout)
	if soon := time.Now().Add(min(p.cfg.ReconnectTimeout, p.cfg.Timeout)); p.outage.hadMedia && soon.After(deadline) {
		deadline = soon // the source came back briefly, so it gets one more chance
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
		if !proxy.Sleep(ctx,
			backoff(p.outage.tries, queued, time.Since(lost), max(p.cfg.ReconnectTimeout/2, maxRedialInterval))) {
			isExplained := p.feed.IsOver() || p.feed.Progress.Status().State == stream.Failed
			if errors.Is(ctx.Err(), context.DeadlineExceeded) && !isExplained {
				p.feed.Progress.Interrupted(live.ReasonOf(p.outage.cause), p.outage.cause)
			}
			return nil
		}
		p.outage.tries++
		reportSilence := p.delaySilence()
		credential := p.feed.Credential()
		conn, err := p.redial(ctx)
		p.feed.NoteFailure(credential, err)
		if err != nil && ctx.Err() == nil {
			p.end.noteRedial(err, p.feed.Origins.Gone)
		}
		p.logLoss(p.feed.IsOver())
		reportSilence()
		switch {
		case err == nil:
			p.feed.Log.Info("source reconnected", zap.String("origin", conn.link.Origin),
				zap.Duration("after", time.Since(lost).Round(time.Millisecond)))
			return conn
		case errors.Is(err, errTracksChanged):
			p.feed.Log.Warn("source did not return", zap.Error(err))
			p.reportInterruption("", err)
			return nil
		case ctx.Err() == nil:
			p.outage.cause = err
			p.reportInterruption(live.ReasonOf(err), err)
		}
		p.feed.Log.Debug("redial", zap.Error(err))
	}
}

const (
	// silenceReportDelay is how long a silent origin has to show that its stream is over.
	silenceReportDelay = 500 * time.Millisecond
	// A distant RTMP origin also gets a multiple of its last handshake's duration, for the dial and the next one.
	handshakeFactor = 3
)

// delaySilence reports a silence that may be the end of an event as a failure, unless the first redial finds that it is
// one. It does so silenceReportDelay after the start of that redial, or when report is called.
func (p *reconnectSupervisor) delaySilence() (report func()) {
	isDue := p.outage.mayBeOver && p.outage.tries == 1
	if !isDue || p.hasAlternative(p.outage.origin) {
		return func() {}
	}
	cause := p.outage.cause
	once := sync.OnceFunc(func() {
		p.end.review()
		if !p.feed.IsOver() {
			p.feed.Progress.Interrupted(stream.NoMedia, cause)
		}
	})
	timer := time.AfterFunc(silenceReportDelay+handshakeFactor*p.outage.handshake, once)
	return func() {
		timer.Stop()
		once()
	}
}

// errTracksChanged means that a source is reachable, but cannot continue the feed because its tracks differ from the
// feed's.
var errTracksChanged = errors.New("the stream's tracks have changed")

// mismatchTTL is how long an origin with different tracks is skipped.
const mismatchTTL = time.Minute

// redial makes one attempt to continue the feed. It skips origins with different tracks, and returns errTracksChanged
// if only those are left.
func (p *reconnectSupervisor) redial(ctx context.Context) (*upstreamSession, error) {
	if time.Since(p.mismatchedAt) > mismatchTTL {
		p.mismatched = nil
	}
	// Viewers are better off at a backup with other tracks than at URLs that describe the stream and then fail.
	if len(p.mismatched) > 0 && p.hasBackups() && !slices.ContainsFunc(p.sourceOrigins(), p.isWorthTrying) {
		return nil, p.mismatch
	}
	conn, err := p.describe(ctx)
	for err == nil {
		mismatch := conn.checkTracks(p.feed.SDP)
		if mismatch == nil {
			break
		}
		conn.close()
		if p.mismatch = mismatch; slices.Contains(p.mismatched, conn.link.Origin) {
			return nil, mismatch
		}
		p.mismatched, p.mismatchedAt = append(p.mismatched, conn.link.Origin), time.Now()
		conn, err = p.describe(ctx)
	}
	if err != nil && ctx.Err() == nil && p.isMismatchFinal(err) {
		return nil, p.mismatch
	}
	if err != nil {
		return nil, err
	}
	conn, err = p.startAnywhere(ctx, conn, func(conn *upstreamSession) error { return p.start(ctx, conn) })
	if err != nil {
		p.markFailed(conn.link.Origin)
		p.noteTimeout(conn.link.Origin, err)
		return nil, err
	}
	return conn, nil
}

// isMismatchFinal reports whether only origins with different tracks are left, given the error of the others.
func (p *reconnectSupervisor) isMismatchFinal(err error) bool {
	switch {
	case len(p.mismatched) == 0:
		return false
	case p.hasEncoderChanged() && proxy.Refused(err).Reason == proxy.NotFound:
		return true
	}
	return p.hasBackups() || !p.hasAlternative(p.mismatched...)
}

// hasEncoderChanged reports whether the lost stream is back with different tracks: at its origin, or among origins
// between which encoders move.
func (p *reconnectSupervisor) hasEncoderChanged() bool {
	if p.outage.tries == 0 || p.mismatchedAt.Before(p.outage.since) {
		return false
	}
	return slices.Contains(p.mismatched, p.outage.origin) || p.mayUseRTMP() || p.feed.IsResponse()
}

// The schedule of reconnects.
const (
	redialInterval    = 250 * time.Millisecond
	fastRedialPeriod  = 10 * time.Second // how long redialInterval applies
	maxRedialInterval = 8 * time.Second
)

// backoff returns the delay before a reconnect: none at first, then short jittered delays, and growing ones once the
// source has been away for fastRedialPeriod. It also staggers the feeds that lost the same origin. queued is the number
// of feeds ahead of this one, and most limits the delay that they add.
func backoff(try, queued int, away, most time.Duration) time.Duration {
	d := redialInterval
	switch {
	case try == 0:
		d = 0
	case away > fastRedialPeriod:
		// Wait for as long as has passed since fastRedialPeriod ended. That doubles the delay each time, without a
		// counter.
		d = min(max(away-fastRedialPeriod, 2*redialInterval), maxRedialInterval)
	}
	turn := min(time.Duration(queued)*live.ReconnectSpacing, most)
	if turn == most && try == 0 {
		turn = rand.N(most) // spread the overflow, or it would all arrive at the cap
	}
	d = max(d, turn)
	return d*4/5 + rand.N(d*2/5+1) // ±20%, so that the feeds of one origin do not synchronize
}
