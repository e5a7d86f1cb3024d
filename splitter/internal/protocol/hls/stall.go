package hls

import (
	"context"
	"time"

	"weir/proxy"
	"weir/proxy/sys/moment"
)

const (
	heartbeatInterval = 250 * time.Millisecond
	// minStall is a little less than the time in which the other edges exclude this one.
	minStall = 900 * time.Millisecond
	// resumeDelay is how long it takes after a stall to read the gossip that has come meanwhile: several rounds.
	resumeDelay = 600 * time.Millisecond
)

// A stallDetector notices when this process has not run for a while. A gap between frames cannot show that, since the
// source may have paused.
type stallDetector struct{ lastBeat, resumedAt moment.Time }

func (d *stallDetector) run(ctx context.Context) {
	defer d.lastBeat.Store(time.Time{})
	for ok := true; ok; ok = proxy.Sleep(ctx, heartbeatInterval) {
		d.beat(time.Now())
	}
}

func (d *stallDetector) beat(now time.Time) {
	d.resumedAt.Store(d.lastResumed(now))
	d.lastBeat.Store(now)
}

// lastResumed returns when the last stall has ended, even if beat has not run since, or the zero time. d may be nil.
func (d *stallDetector) lastResumed(now time.Time) time.Time {
	if d == nil {
		return time.Time{}
	}
	if last := d.lastBeat.Load(); !last.IsZero() && now.Sub(last) > minStall {
		return now
	}
	return d.resumedAt.Load()
}

// gossipDelay returns for how much longer another edge may have taken the feed over without this one knowing.
func (o *feedOutput) gossipDelay(now time.Time) time.Duration {
	if o.feed.Directory == nil {
		return 0
	}
	return max(0, o.cfg.stalls.lastResumed(now).Add(resumeDelay).Sub(now))
}

// awaitGossip keeps a packager that has stalled from serving a playlist that its stand-in has passed.
func (o *feedOutput) awaitGossip(ctx context.Context) {
	delay := o.gossipDelay(time.Now())
	if delay > 0 && o.localBackend() != nil && proxy.Sleep(ctx, delay) {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.followPackager(time.Now())
	}
}

// work lets the backend process new frames, unless it is still open which edge should publish them. o.mu must be held.
func (o *feedOutput) work(m segmentProvider, now time.Time) {
	if delay := o.gossipDelay(now); delay > 0 {
		o.flushAfter(delay)
		return
	}
	m.work()
}

// flushAfter makes up for a flush that has had no effect. There may be no other: a ladder gets none until it has joined
// its renditions. o.mu must be held.
func (o *feedOutput) flushAfter(delay time.Duration) {
	if o.lateFlush == nil {
		o.lateFlush = time.AfterFunc(delay, o.resume)
		return
	}
	o.lateFlush.Reset(delay)
}

// resume is Flush without new frames.
func (o *feedOutput) resume() {
	defer proxy.Recover(o.feed.Log, proxy.ScopePackager, o.Abort)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advance(time.Now())
}
