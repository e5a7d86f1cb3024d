package push

import (
	"context"
	"fmt"
	"time"

	"weir/proxy"
)

// A site learns from its origins' hooks whether a stream is live, and believes the last one. The connection that
// carries the stream must therefore be published after every other one has closed.

const (
	// hookDelay is how long an origin gets to report a closed connection to its site.
	hookDelay = 300 * time.Millisecond
	// moveInterval is the delay after a refused move. It doubles up to maxMoveInterval.
	moveInterval, maxMoveInterval = 5 * time.Second, 40 * time.Second
	// recoveryInterval is how often an origin that hung is checked, and recoveryTimeout for how long.
	recoveryInterval, recoveryTimeout = 2 * time.Second, 10 * time.Minute
)

// awaitDrain returns a trial connection once the origin of link drains, or nil if ctx is done first. The trial carries
// no media. It shows that another origin accepts the stream, and holds its place there.
func (t *OriginTarget) awaitDrain(ctx context.Context, link *proxy.Link, p *Push) *originConn {
	for delay := moveInterval; proxy.Wait(ctx, link.Leave); delay = min(2*delay, maxMoveInterval) {
		trial, err := t.publishAnywhere(ctx, OriginSession.Try, link.Origin)
		if err == nil || ctx.Err() != nil {
			return trial
		}
		p.Warn(fmt.Errorf("cannot leave origin %s: %w", link.Origin, err))
		proxy.Sleep(ctx, delay)
	}
	return nil
}

// move publishes the stream at the origin to, once its connections there and at the origin from are closed. It returns
// to the latter if that fails. If both do, the next Open searches on.
func (t *OriginTarget) move(ctx context.Context, from, to string) {
	t.lost = disconnect{origin: to, at: time.Now()}
	for _, origin := range []string{to, to, from} { // the first attempt may find the name still in use
		proxy.Sleep(ctx, hookDelay)
		link, err := t.Upstream.DialRTSP(ctx, t.requestFor(origin))
		if err != nil {
			continue
		}
		if c, err := t.publishAt(ctx, link, OriginSession.Publish); err == nil {
			t.adopt(c)
			return
		}
	}
}

// awaitRecovery reports true once an origin that hung responds again. Only then does it report the end of the stream
// that it had, so the stream has to be published once more.
func (t *OriginTarget) awaitRecovery(ctx context.Context, hung disconnect) bool {
	for time.Since(hung.at) < recoveryTimeout && proxy.Sleep(ctx, recoveryInterval) {
		if !t.Origins.Gone(hung.origin) && t.opensSessions(ctx, hung.origin) {
			// It first reads the backlog of the old connection, or has to time that out.
			return proxy.Sleep(ctx, max(recoveryInterval, busyTimeout-time.Since(hung.at)))
		}
	}
	return false
}
