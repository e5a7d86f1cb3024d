package pull

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
)

// The URLs of a source with backups are the origins of its path, so the usual failover switches between them. This file
// adds what replicas do not need: an order of preference, and the return to a preferred URL.

const (
	// failureTTL is how long a URL that has failed is tried after the others. The failure outlives its feed, so that
	// viewers who reconnect because the tracks differ reach the backup.
	failureTTL = time.Minute
	// maxFailures limits the failures that are remembered.
	maxFailures = 1 << 14
	// maxHistories limits the URLs whose last segments are remembered.
	maxHistories = 1 << 12
	// maxTrialDelay limits the delay between trial pulls that fail, which doubles from one second.
	maxTrialDelay = 10 * time.Second
	// exclusiveTTL is how long a server gets no trial pull after one seems to have displaced the feed's connection. It
	// is limited because the server may merely have restarted.
	exclusiveTTL = time.Hour
)

// A sourceOriginKey identifies one origin of a source.
type sourceOriginKey struct{ path, origin string }

// sourceOrigins returns the origins of the feed's source in order of preference, or nil unless it has backups.
func (p *reconnectSupervisor) sourceOrigins() []source.FailoverOrigin {
	return p.feed.Catalog.SourceOrigins(p.feed.Path)
}

// isSource reports whether the feed's path is that of a -source.
func (p *reconnectSupervisor) isSource() bool {
	return p.feed.Origins.Source(p.feed.Path)
}

func (p *reconnectSupervisor) hasBackups() bool { return p.sourceOrigins() != nil }

// historyOf returns what an origin has delivered of the stream, to any feed or trial pull.
func (p *reconnectSupervisor) historyOf(origin string) *live.SegmentHistory {
	key := sourceOriginKey{p.feed.ID(), origin}
	h, ok := p.histories.Get(key)
	if !ok {
		h = new(live.SegmentHistory)
		p.histories.Add(key, h)
	}
	return h
}

// markFailed makes the next attempts try an origin last.
func (p *reconnectSupervisor) markFailed(origin string) {
	p.avoid = origin
	p.noteTried(origin)
	if p.hasBackups() {
		p.failures.Add(sourceOriginKey{p.feed.Path, origin}, time.Now())
	}
}

// failedAt returns when an origin last failed. It returns zero if that was not within failureTTL, and the current time
// if the origin fails its health checks.
func (p *reconnectSupervisor) failedAt(o source.FailoverOrigin, now time.Time) time.Time {
	if o.IsDown {
		return now
	}
	if at, _ := p.failures.Peek(sourceOriginKey{p.feed.Path, o.Name}); now.Sub(at) < failureTTL {
		return at
	}
	return time.Time{}
}

// isWorthTrying reports whether an origin may have the feed's tracks, and has not failed since another was found to
// lack them.
func (p *reconnectSupervisor) isWorthTrying(o source.FailoverOrigin) bool {
	return !slices.Contains(p.mismatched, o.Name) && p.failedAt(o, time.Now()).Before(p.mismatchedAt)
}

// describeInOrder is describe for a source with backups. It tries each origin once: first those that have not failed,
// in order of preference, and then the others, the most recent failure last. If none works, it returns the error of the
// most preferred one.
func (p *reconnectSupervisor) describeInOrder(
	ctx context.Context, all []source.FailoverOrigin, direct bool,
) (*upstreamSession, error) {
	now := time.Now()
	queue := slices.DeleteFunc(slices.Clone(all), func(o source.FailoverOrigin) bool {
		return slices.Contains(p.mismatched, o.Name)
	})
	slices.SortStableFunc(queue, func(a, b source.FailoverOrigin) int {
		return p.failedAt(a, now).Compare(p.failedAt(b, now))
	})
	result, rank := error(&proxy.Refusal{Reason: proxy.OriginDown}), len(all)
	for len(queue) > 0 && ctx.Err() == nil {
		o, limit := queue[0], p.openTimeout()
		if len(queue) > 1 && p.failedAt(o, now).IsZero() { // one that is merely slow gets more time in the next round
			limit = p.cfg.Timeout
		}
		attempt, cancel := context.WithTimeout(ctx, limit)
		conn, err := p.dialRequest(attempt, p.requestFor(o, all, direct))
		cancel()
		switch {
		case err == nil:
			return conn, nil
		case conn.isPeer() && !direct:
			direct = true
			continue
		case o.Rank < rank:
			result, rank = err, o.Rank
		}
		p.markFailed(o.Name)
		if queue = queue[1:]; len(queue) > 0 {
			p.feed.Progress.Interrupted("", err)
		}
	}
	return nil, result
}

// requestFor returns a request for one origin of a source. It excludes the others rather than naming that one, so that
// the edge that owns the path can serve it.
func (p *reconnectSupervisor) requestFor(
	o source.FailoverOrigin, all []source.FailoverOrigin, direct bool,
) proxy.DialRequest {
	w := proxy.DialRequest{Path: p.feed.Path, Direct: direct, AnySource: true}
	for _, other := range all {
		if other.Name != o.Name {
			w.Avoid = append(w.Avoid, other.Name)
		}
	}
	if p.avoid != "" && p.avoid != o.Name { // it may be an edge
		w.Avoid = append(w.Avoid, p.avoid)
	}
	return w
}

// errFailback ends the connection to a backup in favor of a preferred URL.
var errFailback = errors.New("returning to a preferred URL")

// errTrialPassed ends a trial pull, and then the watch of the connection to the backup, which keeps playing.
var errTrialPassed = errors.New("a preferred URL is stable")

// A failbackProber tests the URLs that are preferred to a feed's current one, with trial pulls whose media is
// discarded. Health checks would not do: a server may pass them and send nothing, and a multicast source has none.
//
// Some cameras drop their connection when a second one arrives. If a preferred URL shares its server with the backup,
// the first trial follows the failover at once, so that such a camera shows itself while viewers are interrupted
// anyway. It then gets no further trials.
type failbackProber struct {
	trial   *reconnectSupervisor // makes the trial pulls
	current source.FailoverOrigin
	sdp     *sdp.Session // what the feed's viewers receive

	shared   string    // the origin of the last trial at the server of current
	sharedAt time.Time // when that trial ended
}

// backup returns the origin of the connection, and whether that is a backup from which the feed should return.
func (s *upstreamSession) backup() (_ source.FailoverOrigin, ok bool) {
	for _, o := range s.sup.sourceOrigins() {
		if o.Name == s.link.Origin {
			return o, o.Rank > 0 && s.sup.cfg.FailbackDelay > 0
		}
	}
	return source.FailoverOrigin{}, false
}

// watchWithFailback is like conn.watch. If conn is to a backup, it also ends when a preferred URL has delivered media
// for Config.FailbackDelay. The error is then errTrialPassed, or errTracksChanged if viewers cannot continue there.
func (p *reconnectSupervisor) watchWithFailback(ctx context.Context, conn *upstreamSession) error {
	current, canFailBack := conn.backup()
	if !canFailBack || p.feed.Successor() != nil {
		return conn.watch(ctx)
	}
	f := &failbackProber{trial: p.newSupervisor(p.feed), current: current, sdp: p.feed.SDP}
	watching, stop := context.WithCancel(ctx)
	var result error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop()
		defer proxy.Recover(p.feed.Log, proxy.ScopeSource, func(cause error) { result = cause })
		defer f.trial.closeCurrent()
		result = f.run(watching, p.exclusive[f.current.Server])
	})
	defer wg.Wait() // after a panic
	defer stop()
	err := conn.watch(watching)
	stop()
	wg.Wait()
	switch {
	case ctx.Err() != nil, errors.As(err, new(moveError)), errors.Is(err, errReleased):
	case result != nil:
		return result
	case time.Since(f.sharedAt) < p.cfg.Timeout:
		p.exclusive[f.current.Server] = time.Now()
		p.feed.MarkExclusive()
		p.failures.Remove(sourceOriginKey{p.feed.Path, f.shared}) // the trial may have been working
		return fmt.Errorf("%w, because its server seems to allow only one connection: %w", errFailback, err)
	}
	return err
}

// failBack switches from a backup to the best URL that works, at a keyframe of that. If the two cannot play at once, it
// returns errFailback, so that the feed reconnects.
func (p *reconnectSupervisor) failBack(ctx context.Context, backup *upstreamSession) (*upstreamSession, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*p.cfg.Timeout+keyframeTimeout)
	defer cancel()
	p.avoid = ""
	next, err := p.describeUpstream(ctx, true)
	if err == nil {
		p.follow(backup.link.Origin, next)
		next, err = p.switchTo(ctx, backup, next)
	}
	if err != nil {
		return nil, fmt.Errorf("%w with a reconnect: %w", errFailback, err)
	}
	p.feed.Log.Info("leaving the backup", zap.String("origin", backup.link.Origin), zap.String("to", next.link.Origin))
	return next, nil
}

// follow prepares a connection to continue one to the given origin. The old processes of a node share one pull, so a
// move between them stays at the same URL.
func (p *reconnectSupervisor) follow(origin string, next *upstreamSession) {
	next.isOtherURL = next.link.Origin != origin && p.hasBackups() && !next.isOldProcess()
	if next.isOtherURL {
		p.previous = nil // the segments of another URL have other numbers
	}
}

// run makes trial pulls until one succeeds, and returns why the feed's connection must end then. It returns nil if ctx
// is done first. exclusiveAt is when a trial last displaced a connection at the current server.
func (f *failbackProber) run(ctx context.Context, exclusiveAt time.Time) error {
	p := f.trial
	for delay := time.Second; ; delay = min(2*delay, maxTrialDelay) {
		for _, o := range p.sourceOrigins() {
			isShared := o.Server == f.current.Server
			if o.Rank >= f.current.Rank || o.IsDown || ctx.Err() != nil ||
				isShared && (o.IsExclusive || f.current.IsExclusive || time.Since(exclusiveAt) < exclusiveTTL) {
				continue
			}
			conn, err := p.pullTrial(ctx, o.Name)
			if isShared {
				f.shared, f.sharedAt = o.Name, time.Now()
			}
			if err != nil {
				p.markFailed(o.Name)
				p.feed.Log.Debug("trial pull failed", zap.String("origin", o.Name), zap.Error(err))
				continue
			}
			p.failures.Remove(sourceOriginKey{p.feed.Path, o.Name})
			if err := conn.checkTracks(f.sdp); err != nil {
				return err
			}
			return errTrialPassed
		}
		if !proxy.Sleep(ctx, delay) {
			return nil
		}
	}
}

// pullTrial pulls from one origin. It succeeds if media arrives for Config.FailbackDelay, without a stall that would
// cause a failover. The connection that it returns is closed.
func (p *reconnectSupervisor) pullTrial(ctx context.Context, origin string) (*upstreamSession, error) {
	opening, cancel := context.WithTimeout(ctx, 4*p.cfg.Timeout) // for describing and for starting
	defer cancel()
	conn, err := p.dialRequest(opening, proxy.DialRequest{Path: p.feed.Path, Origin: origin, AnySource: true})
	if err != nil {
		return nil, err
	}
	defer conn.close()
	p.previous = nil // the last trial may have been of another URL
	if err = conn.setUp(opening); err == nil {
		err = conn.play(opening, nil)
	}
	conn.recordLogin(err)
	if err != nil {
		return nil, err
	}
	if err := conn.watch(ctx); !errors.Is(err, errTrialPassed) {
		return nil, err
	}
	return conn, nil
}

// A trialPullSink is the live.Sink of a trial pull. It records only when packets arrive.
type trialPullSink struct{ conn *upstreamSession }

func (s trialPullSink) Packet(track int, _ []byte, now time.Time) {
	s.conn.lastPacket[track].Store(now)
	s.conn.sup.stall.Observe(now)
}

func (trialPullSink) Report(int, uint64, uint32) {}
func (trialPullSink) Lost(int)                   {}
func (trialPullSink) Title(string)               {}
