package publish

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
)

// An input is one of the feeds that a selector chooses from. It belongs to the selector's goroutine.
type input struct {
	key        live.StreamKey
	offer      offer // zero unless it is a publisher
	isFallback bool
	added      time.Time
	pull       *inputPull // nil for a publisher at this edge, whose session holds the feed

	feed *live.Feed // nil unless it is up
	delivery
	chosenAt time.Time // a keyframe after this time lets it take over
	leftAt   time.Time // when viewers last saw it
	seenAt   time.Time // viewers have had its keyframes up to this time from another input
	failedAt time.Time // when a member of a ladder was last found not to deliver

	failure *error // of pull, at the last refresh
}

// refresh updates feed, delivery and failure. The ranking and the decision that follows it must see the same state.
func (in *input) refresh(now time.Time) {
	if in.pull != nil {
		in.feed, in.delivery = in.pull.feed.Load(), in.pull.activity.load()
		in.failure = in.pull.err.Load()
	} else {
		in.feed, in.delivery = in.offer.local.feed.Load(), in.offer.local.delivery(now)
	}
}

func (in *input) close() {
	in.feed = nil
	if in.pull != nil {
		in.pull.cancel()
	}
}

// err returns why the feed could not be opened, or nil.
func (in *input) err() error {
	if in.failure == nil {
		return nil
	}
	return *in.failure
}

func (in *input) isMember() bool { return in.offer.role == "" && !in.isFallback && !in.isSuccessor() }

func (in *input) isSuccessor() bool { return in.key.IsSuccessorInput() }

// awaitKeyframe is called when the input is chosen. A keyframe that is just arriving counts, unless it may come from
// the GOP cache of another edge. If the input has resumed after shownUntil, the last frame that viewers have had, any
// keyframe since then counts, however late it is noticed.
func (in *input) awaitKeyframe(now, shownUntil time.Time) {
	hasJustResumed := !in.pausedAt.IsZero() && in.since.After(shownUntil)
	switch isNew := now.Sub(in.added) < minStall; {
	case in.pull == nil && in.added.Equal(now): // nothing of an encoder's start is skipped
		in.chosenAt = now.Add(-minStall)
	case in.pull != nil && isNew && !in.isFallback:
		in.chosenAt = now
	case hasJustResumed:
		in.chosenAt = in.pausedAt
	default:
		in.chosenAt = now.Add(-keyframeSpread)
	}
	if in.chosenAt.Before(in.seenAt) {
		in.chosenAt = in.seenAt
	}
	if in.pull != nil {
		in.pull.activity.awaitKeyframe(in.Keyframe)
	} else {
		in.offer.local.activity.awaitKeyframe(in.Keyframe)
	}
}

// hasReachedKeyframe reports whether the keyframe of awaitKeyframe has arrived, or none can be expected.
func (in *input) hasReachedKeyframe() bool {
	return in.Keyframe.After(in.chosenAt) || in.last.Sub(in.Keyframe) > keyframeTimeout
}

func (in *input) isDelivering(now time.Time) bool {
	return in.feed != nil && in.delivery.isDelivering(now)
}

// isStarting reports whether the input has had no time to deliver yet.
func (in *input) isStarting(now time.Time) bool {
	return in.last.IsZero() && in.err() == nil && now.Sub(in.added) < minStall
}

// name returns the input's name in the status and the events of the stream.
func (in *input) name() string {
	switch {
	case in.isMember():
		return in.key.Path
	case in.isSuccessor():
		return "the new process"
	case in.isFallback:
		return "fallback"
	case in.offer.edge != "":
		return originName(in.offer.role) + " at " + in.offer.edge
	}
	return originName(in.offer.role)
}

// An inputPull keeps the feed of an input open that is pulled: a fallback, a member, or a publisher at another edge.
type inputPull struct {
	wake   func() // the selector
	cancel context.CancelFunc

	feed     atomic.Pointer[live.Feed] // nil unless it is up
	err      atomic.Pointer[error]     // of the last attempt to open it; nil during the first
	activity activity
}

func (h *Hub) startPull(ctx context.Context, wg *sync.WaitGroup, k live.StreamKey, wake func()) *inputPull {
	ctx, cancel := context.WithCancel(ctx)
	pull := &inputPull{wake: wake, cancel: cancel}
	wg.Go(func() { pull.run(ctx, h.Feeds, k) })
	return pull
}

// run returns when ctx is done.
func (p *inputPull) run(ctx context.Context, feeds *live.Registry, key live.StreamKey) {
	keepOpen(ctx, feeds, key, func(f *live.Feed, err error) {
		p.err.Store(&err)
		if err == nil {
			p.follow(ctx, f)
		}
		p.feed.Store(nil)
		p.wake()
	})
}

// follow reports the state of f to the selector, until f has ended or ctx is done.
func (p *inputPull) follow(ctx context.Context, f *live.Feed) {
	defer f.Flow.Join(p)()
	for ctx.Err() == nil {
		state, changed := f.WatchState()
		switch state {
		case live.Ended:
			return
		case live.Up:
			p.feed.Store(f)
			p.activity.observe(f.Flow.Arrivals())
		default:
			p.feed.Store(nil)
		}
		p.wake()
		proxy.Wait(ctx, changed)
	}
}

// burstDelay is how long a source may take to send its cached GOP. A switch skips ahead only in what has arrived.
const burstDelay = 50 * time.Millisecond

// Flush implements flow.Receiver.
func (p *inputPull) Flush(flow.DatagramBatch) (more bool) {
	f := p.feed.Load()
	if f == nil {
		return false
	}
	switch p.activity.observe(f.Flow.Arrivals()) {
	case resumed:
		time.AfterFunc(burstDelay, p.wake)
	case reachedKeyframe:
		p.wake()
	}
	return false
}

// reopenDelay is how long keepOpen waits before it opens a feed again.
const reopenDelay = time.Second

// keepOpen opens a feed over and over until ctx is done, and holds it while use runs.
func keepOpen(ctx context.Context, feeds *live.Registry, key live.StreamKey, use func(*live.Feed, error)) {
	for ; ctx.Err() == nil; proxy.Sleep(ctx, reopenDelay) {
		f, err := feeds.Open(ctx, key)
		if err != nil {
			use(nil, err)
			continue
		}
		release := f.Hold()
		use(f, nil)
		release()
	}
}

// stallError describes an input that is open, and sends nothing.
func (in *input) stallError() error {
	if in.offer.id != 0 {
		return errSilent
	}
	return errStalled
}
