package publish

import (
	"context"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// reopenDelay is how long an input waits before it opens its feed again.
const reopenDelay = time.Second

// An input keeps one of the feeds open that a selector chooses from. Only keepOpen runs on a goroutine of its own.
type input struct {
	key    live.StreamKey
	offer  offer // zero for the fallback
	added  time.Time
	close  context.CancelFunc
	opened atomic.Pointer[openResult] // of the last attempt; nil during the first

	feed     *live.Feed // nil unless it is up
	activity activity
}

type openResult struct {
	feed *live.Feed
	err  error
}

// keepOpen holds the input's feed until ctx is done, and signals each attempt to open it.
func (in *input) keepOpen(ctx context.Context, feeds *live.Registry, opened chan<- struct{}) {
	for ; ctx.Err() == nil; proxy.Sleep(ctx, reopenDelay) {
		f, err := feeds.Open(ctx, in.key)
		in.opened.Store(&openResult{f, err})
		select {
		case opened <- struct{}{}:
		default:
		}
		if err == nil {
			release := f.Hold()
			f.WaitEnded(ctx)
			release()
		}
	}
}

// poll updates feed and activity.
func (in *input) poll(now time.Time) {
	in.feed = nil
	if r := in.opened.Load(); r != nil && r.err == nil && r.feed.State() == live.Up {
		in.feed = r.feed
		if !in.feed.IsBuffering.Load() {
			in.activity.observe(in.feed.Flow.Arrivals(), now)
		}
	}
}

// err returns why the feed could not be opened, or nil.
func (in *input) err() error {
	if r := in.opened.Load(); r != nil {
		return r.err
	}
	return nil
}

func (in *input) isFallback() bool   { return in.offer.role == "" }
func (in *input) isDelivering() bool { return in.feed != nil && in.activity.isDelivering() }

// isStarting reports whether the input has had no time to deliver yet.
func (in *input) isStarting(now time.Time) bool {
	return in.activity.last.IsZero() && in.err() == nil && now.Sub(in.added) < minStall
}

// name returns the input's name in the status and the events of the stream.
func (in *input) name() string {
	switch {
	case in.isFallback():
		return "fallback"
	case in.offer.edge != "":
		return originName(in.offer.role) + " at " + in.offer.edge
	}
	return originName(in.offer.role)
}
