package pull

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/rtspclient"
	"weir/splitter/internal/live"
)

// This file keeps a cluster at one pull per stream. A feed adopts a pull that another edge claims before it dials the
// origin, and a running feed moves when a better claim appears; see live.Feed.Claim.

const (
	// A move that fails is repeated every moveInterval for fastRedialPeriod, and then every slowMoveInterval.
	moveInterval     = 300 * time.Millisecond
	slowMoveInterval = 10 * time.Second
	// moveSpread is the longest period over which moves to the origins are staggered, under the name movesKey.
	moveSpread = 2 * time.Second
	movesKey   = "moves"
	// releaseDelay is how long an edge that shuts down keeps its session while the new owner fails to get a second one.
	releaseDelay = 4 * time.Second
	// releaseTimeout is how long it then leaves the origin to the new owner.
	releaseTimeout = 4 * time.Second
	// takeoverTimeout is how long after the loss of its source a feed leaves the origin to the owner of its path.
	takeoverTimeout = 5 * time.Second
)

// A moveState tracks the attempts to move a running feed to another source.
type moveState struct {
	since, next time.Time // of the first and the next attempt; zero while no move is needed
	refusals    int       // attempts since then that have failed at the source
	lastMedia   time.Time // of the old connection, before the last attempt
	releasedAt  time.Time // when the feed gave up its session for the new owner
}

// A moveError interrupts the watch of a connection, which keeps playing, because there is a better source.
type moveError struct{ edge string } // "" for the origin

func (e moveError) Error() string { return "moving to another source" }

var errReleased = fmt.Errorf("leaving the session to another edge: %w", live.ErrOriginDraining)

// inheritFailure continues a failover that an older process has begun.
func (p *reconnectSupervisor) inheritFailure() {
	old := p.feed.OldProcess
	if old == nil || p.outage.tries > 1 {
		return
	}
	if origin := old.OldProcessFailedOrigin(p.feed.Path); origin != "" {
		p.markFailed(origin)
		p.isFailureInherited = true
	}
}

// adopt describes the stream at an edge that already pulls it. Without success, direct reports whether the next attempt
// must bypass the owner of the path, which would only ask the same edges.
func (p *reconnectSupervisor) adopt(ctx context.Context) (conn *upstreamSession, direct bool) {
	f := p.feed
	if f.Directory == nil {
		return nil, f.IsDirect()
	}
	if f.OldProcess != nil && f.OldProcess.OldProcessFeeds(ctx, f.Path) {
		return nil, true
	}
	f.Directory.AwaitAnnouncements(ctx)
	for _, h := range f.Holders() {
		if slices.Contains(p.mismatched, h.Edge) {
			direct = true
			continue
		}
		conn, err := p.dialEdge(ctx, h.Edge)
		if err == nil {
			return conn, false
		}
		direct = direct || isRemoteError(err)
	}
	if direct || f.IsDirect() {
		return nil, true
	}
	spare, isElected := f.ElectedSpare()
	if isElected && spare != "" {
		conn, err := p.dialEdge(ctx, spare)
		if err == nil {
			return conn, false
		}
	}
	return nil, isElected && spare == ""
}

// dialEdge describes the stream at another edge. It leaves the choice of the origins to avoid as it is.
func (p *reconnectSupervisor) dialEdge(ctx context.Context, edge string) (*upstreamSession, error) {
	defer func(avoid string) { p.avoid = avoid }(p.avoid)
	return p.dialOnce(ctx, proxy.DialRequest{Path: p.feed.Path, Edge: edge}, nil)
}

// shouldAwaitOwner reports whether an owner that has refused the stream with err may still be taking it over from an
// edge that has failed. All other edges would otherwise dial the origin at once.
func (p *reconnectSupervisor) shouldAwaitOwner(conn *upstreamSession, err error) bool {
	response, ok := errors.AsType[*rtspclient.StatusError](err)
	if !ok || response.Code != http.StatusServiceUnavailable {
		return false
	}
	isOwner := conn.isPeer() && !conn.link.Own
	return isOwner && !p.feed.IsDirect() && time.Since(p.outage.since) < takeoverTimeout
}

// dialSuccessor describes the stream at the node's newest process, to which dialOnce then sends every request.
func (p *reconnectSupervisor) dialSuccessor(ctx context.Context) (*upstreamSession, error) {
	return p.dialOnce(ctx, proxy.DialRequest{Path: p.feed.Path, AnySource: true}, nil)
}

// newOwner returns the edge for which the feed has just released its session, or "".
func (p *reconnectSupervisor) newOwner() string {
	if p.feed.Directory == nil || time.Since(p.move.releasedAt) > releaseTimeout {
		return ""
	}
	return p.feed.Directory.OwnerOf(p.feed.Path)
}

// checkMove returns a moveError if an attempt to replace the connection is due, or errReleased if it must end first.
func (s *upstreamSession) checkMove(now time.Time) error {
	p := s.sup
	if s.flow == nil {
		return nil
	}
	if p.feed.MustRelease() && usesUplink(s.link) && p.move.releasedAt.IsZero() {
		return errReleased
	}
	edge, ok := s.betterSource()
	if !ok {
		edge, ok = "", s.isDraining
	}
	switch {
	case !ok:
		p.move = moveState{releasedAt: p.move.releasedAt}
		return nil
	case p.move.since.IsZero():
		if p.move.since = now; edge == "" { // an edge that shuts down may leave thousands of streams to this one
			before, done := p.limiter.join(movesKey)
			p.move.next = now.Add(min(time.Duration(before)*live.ReconnectSpacing, rand.N(moveSpread)))
			done()
		}
	}
	if now.Before(p.move.next) || s.cancelDrain() {
		return nil
	}
	return moveError{edge}
}

// betterSource returns the edge that should replace the connection, or "" for the origin or the successor.
func (s *upstreamSession) betterSource() (edge string, ok bool) {
	f := s.sup.feed
	if successor := f.Successor(); successor != nil {
		_, canFailBack := s.backup() // which is for the successor to decide
		return "", s.isOutdated || canFailBack || s.isSuperseded(successor)
	}
	if f.OldProcess != nil && s.link.Own && f.OldProcess.OldProcessWaits(f.Path) {
		return "", true
	}
	if f.Directory == nil {
		return "", s.isOutdated
	}
	best, hasBest := f.PreferredHolder()
	if s.isOutdated && (!hasBest || live.IsLeaving(best)) {
		return "", true
	}
	if hasBest && live.IsLeaving(best) && f.Peer() != "" && f.Directory.OwnerOf(f.Path) == "" {
		return "", true
	}
	if h, ok := f.Holder(s.link.Origin); ok && h.Epoch == s.link.Epoch {
		s.hasSeenClaim = true
		return "", false // if that edge has a duplicate pull, it moves first
	}
	if hasBest && !live.IsLeaving(best) {
		return best.Edge, true
	}
	if self, claims := f.Claim(); claims && live.IsLeaving(self) && f.ViewerCount() > 0 {
		// The request makes the owner open the stream, and it then dials the origin as above.
		owner := f.Directory.OwnerOf(f.Path)
		return owner, owner != ""
	}
	// After an upgrade of the peer, its old process waits for this connection to end.
	return s.link.Origin, s.hasSeenClaim && f.Directory.Epoch(s.link.Origin) > s.link.Epoch
}

// isSuperseded reports whether an old process has a duplicate pull, or reads from an edge that is shutting down, has
// been upgraded, or has given the stream to another. Without a claim it stays, since the successor would open a second
// session.
func (s *upstreamSession) isSuperseded(successor proxy.Successor) bool {
	best, ok := successor.HolderAtSuccessor(s.sup.feed.ID())
	if !ok {
		return false
	}
	if !s.isOtherEdge() {
		return s.sup.feed.IsPulledFromOrigin()
	}
	return live.IsLeaving(best) || best.Edge != s.link.Origin || best.Epoch != s.link.Epoch
}

// watchAndMove is like watchWithFailback, but it also moves the feed to a better source. It then returns the connection
// that has replaced conn.
func (p *reconnectSupervisor) watchAndMove(ctx context.Context, conn *upstreamSession) (*upstreamSession, error) {
	for {
		err := p.watchWithFailback(ctx, conn)
		if errors.Is(err, errTrialPassed) {
			return p.failBack(ctx, conn)
		}
		if errors.Is(err, errStalled) && conn.mayHaveStalledEncoder() {
			next, err := p.outwaitEncoder(ctx, conn, err)
			if next != nil || err != nil {
				return next, err
			}
			continue
		}
		move, ok := errors.AsType[moveError](err)
		if !ok {
			p.noteRelease(conn, err)
			return nil, err
		}
		credential := p.feed.Credential()
		isOldPlaying := p.move.beginAttempt(conn)
		next, err := p.moveTo(ctx, conn, move.edge)
		p.feed.NoteFailure(credential, err)
		if move.edge == "" && conn.isPeer() && p.feed.Successor() == nil {
			p.noteOverlap(conn, next, isOldPlaying)
		}
		if err == nil {
			p.move = moveState{releasedAt: p.move.releasedAt}
			p.feed.Log.Info("source moved", zap.String("from", conn.link.Origin),
				zap.String("origin", next.link.Origin))
			return next, nil
		}
		p.feed.Log.Debug("cannot move", zap.Error(err))
		if conn.isDraining && conn.mustLeave() {
			return nil, live.ErrOriginDraining
		}
		if p.shouldRelease(err) {
			p.noteRelease(conn, errReleased)
			return nil, errReleased
		}
		if p.move.next = time.Now().Add(moveInterval); time.Since(p.move.since) > fastRedialPeriod {
			p.move.next = time.Now().Add(slowMoveInterval)
		}
	}
}

// noteRelease leaves the source to the new owner if conn has ended with errReleased, or during a drain. The source may
// have dropped it for that edge's session, which a redial would displace in turn.
func (p *reconnectSupervisor) noteRelease(conn *upstreamSession, err error) {
	self, claims := p.feed.Claim()
	isDraining := claims && live.IsLeaving(self) && p.move.releasedAt.IsZero()
	if errors.Is(err, errReleased) || (isDraining && usesUplink(conn.link)) {
		conn.closeSource() // before the feed is seen to be away
		p.move = moveState{releasedAt: time.Now()}
	}
}

// shouldRelease reports whether an edge that shuts down must close its session, because the new owner has refused the
// stream with err for a while. The origin may allow only one session.
func (p *reconnectSupervisor) shouldRelease(err error) bool {
	self, claims := p.feed.Claim()
	return claims && live.IsLeaving(self) && p.move.releasedAt.IsZero() && time.Since(p.move.since) >= releaseDelay &&
		isRemoteError(err) && proxy.Refused(err).Reason != proxy.NotFound
}

// moveTo connects to an edge, or to an origin if edge is "", and switches the feed from old to that connection at its
// first keyframe. After an error, old keeps playing.
func (p *reconnectSupervisor) moveTo(ctx context.Context, old *upstreamSession, edge string) (*upstreamSession, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*p.cfg.Timeout+keyframeTimeout)
	defer cancel()
	var next *upstreamSession
	var err error
	switch {
	case p.feed.Successor() != nil:
		next, err = p.dialSuccessor(ctx)
	case edge != "":
		defer p.feed.BeginMerge()()
		next, err = p.dialEdge(ctx, edge)
	case old.isDraining:
		return p.leaveOrigin(ctx, old)
	default:
		next, err = p.describeUpstream(ctx, true)
	}
	if err != nil {
		return nil, err
	}
	return p.switchTo(ctx, old, next)
}

// leaveOrigin is moveTo from a draining origin to another one.
func (p *reconnectSupervisor) leaveOrigin(ctx context.Context, old *upstreamSession) (*upstreamSession, error) {
	next, err := p.describeUpstream(ctx, true)
	if err != nil {
		return nil, err
	}
	return p.startAnywhere(ctx, next, func(next *upstreamSession) error {
		p.follow(old.link.Origin, next)
		_, err := p.switchTo(ctx, old, next)
		if err != nil {
			p.markFailed(next.link.Origin)
		}
		return err
	})
}

// switchTo is the rest of moveTo, for a connection that has been described. After an error, that is closed.
func (p *reconnectSupervisor) switchTo(ctx context.Context, old, next *upstreamSession) (*upstreamSession, error) {
	err := next.checkTracks(p.feed.SDP)
	if err == nil {
		err = next.setUp(ctx)
	}
	if err == nil && p.lacksTrack(next.sdp) {
		err = errTrackMissing
	}
	if err == nil {
		err = next.replace(ctx, old)
	}
	next.recordLogin(err)
	if err != nil {
		next.close()
		return nil, err
	}
	p.markUp(next)
	return next, nil
}
