package pull

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// A stall at an RTMP origin is mostly that of the encoder's uplink, and its backlog follows on the same session. A new
// session would lose the rest of the GOP. The stalled one is therefore kept until another origin has the stream.

// mayHaveStalledEncoder reports whether a stall of the session may be that of an encoder.
func (s *upstreamSession) mayHaveStalledEncoder() bool {
	p := s.sup
	return s.isRTMPOrigin() && p.feed.Successor() == nil && !p.feed.Origins.Gone(s.link.Origin)
}

// outwaitEncoder searches the other origins while old is stalled. It returns the connection that has replaced old, or
// the error stall if old is lost, or neither if old has resumed.
func (p *reconnectSupervisor) outwaitEncoder(
	ctx context.Context, old *upstreamSession, stall error,
) (*upstreamSession, error) {
	began := time.Now()
	next := p.searchDuringStall(ctx, old, began)
	switch {
	case old.hasDelivered(began, 0):
		if next != nil {
			next.close()
		}
		return nil, nil
	case next == nil:
		return nil, stall
	}
	if _, err := p.switchTo(ctx, old, next); err != nil {
		return nil, stall // a reconnect deals with other tracks
	}
	old.link.Fail(stall)
	p.feed.Log.Warn("source moved", zap.String("from", old.link.Origin), zap.String("origin", next.link.Origin),
		zap.Error(stall))
	return next, nil
}

// searchDuringStall describes the stream at another origin. It returns nil once old resumes, ends or times out.
func (p *reconnectSupervisor) searchDuringStall(
	ctx context.Context, old *upstreamSession, began time.Time,
) *upstreamSession {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		defer cancel()
		for old.isSilentSince(began) && proxy.Sleep(ctx, stallCheckInterval/2) {
		}
	})
	defer func(avoid string, outage reconnectState) { p.avoid, p.outage = avoid, outage }(p.avoid, p.outage)
	p.outage = reconnectState{} // or the race would return to the origin that it avoids
	w := proxy.DialRequest{Path: p.feed.Path, Direct: true, Avoid: []string{old.link.Origin}, AnySource: true}
	for {
		if next, err := p.dialRequest(ctx, w); err == nil {
			return next
		}
		if !proxy.Sleep(ctx, redialInterval) {
			return nil
		}
	}
}

// isSilentSince reports whether the session is open, has delivered nothing since a time, and has not timed out.
func (s *upstreamSession) isSilentSince(began time.Time) bool {
	isLost := proxy.IsClosed(s.ended) || s.checkTimeout(s.watchedSince, time.Now()) != nil
	return !isLost && !s.hasDelivered(began, 0)
}
