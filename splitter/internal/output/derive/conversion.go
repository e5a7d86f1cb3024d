package derive

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
)

const (
	// A conversion goes on for requestTTL after a request for a segment, and for listenerTTL after its last listener.
	requestTTL  = 12 * time.Second
	listenerTTL = 2 * time.Second
	// hangTimeout is how long the original may go on arriving without any output.
	hangTimeout = 4 * time.Second
	// maxLag is how far the output may be behind the original, unless it is catching up. Players of HLS and DASH stop
	// their video while they wait for audio, so the rest is then given up.
	maxLag = 3 * time.Second
	// pauseTimeout is how long the original may be missing before it counts as paused. Its end stays in ffmpeg.
	pauseTimeout  = time.Second
	checkInterval = 250 * time.Millisecond
	// A failure after stablePeriod of output is retried at once, and listeners lose nothing. Others are retried after a
	// delay that doubles up to maxRetryDelay.
	stablePeriod  = 2 * time.Second
	maxRetryDelay = 16 * time.Second
)

var errSlow = errors.New("audio conversion is slower than real time and skips audio; the host may lack CPU time")

// A conversion produces one derived track of a flow, once for all outputs.
type conversion struct {
	media.PlainSink
	feed    *live.Feed
	flow    *flow.Flow
	track   media.Track
	encoder *ffmpeg.Encoder
	running *sync.WaitGroup
	ctx     context.Context
	cancel  context.CancelFunc
	woken   *flow.ReceiverGroup // see Reader.Wake

	mu sync.Mutex
	backlog
	packets       flow.Reader
	reader        *frames.Reader // nil without users
	users         int            // readers, and run
	listeners     int            // readers that need the data
	wantedUntil   time.Time
	input, output signal // of new original frames; of settled promises and failures

	isRunning               bool
	firstOutput, lastOutput time.Time // of the current attempt; zero without any
	liveFrom                int64     // the first promise that did not wait for that attempt to start
	failure                 error
	failedUntil             time.Time
}

// A signal wakes the goroutines that wait for a change. Its owner's lock guards it.
type signal struct{ c chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) raise() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

func newConversion(o *feedConversions, src *flow.Flow, t *media.Track) *conversion {
	c := &conversion{
		feed: o.feed, flow: src, track: *t, encoder: ffmpeg.Encoders[t.Codec], running: &o.running,
		woken: o.feed.NewGroup(),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background()) // canceled by close
	c.original = media.TrackOf(&src.Session().Media[t.OriginalID()], t.OriginalID())
	c.frameSamples, c.promiser = int64(c.encoder.FrameSamples), c
	return c
}

func (c *conversion) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel()
}

// use changes the number of users. The backlog exists while there are any. c.mu must be held.
func (c *conversion) use(delta int) {
	c.users += delta
	if c.users == 0 {
		c.packets.Stop()
		c.reader, c.frames, c.promises = nil, nil, nil
	} else if c.reader == nil {
		c.size, c.end, c.next, c.settled, c.isContiguous = 0, 0, 0, 0, false
		c.packets = c.flow.NewHistoryReader()
		c.packets.Borrow()
		c.reader = frames.NewReader(&c.packets, &c.backlog)
	}
}

// Flush implements flow.Receiver. It moves the flow's new frames to the backlog.
func (c *conversion) Flush(flow.DatagramBatch) (more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.end
	for c.reader != nil && c.reader.Work(live.WorkQuantum) {
	}
	if c.end != before {
		c.input.raise()
	}
	return false
}

// wait releases c.mu until s is raised, and reports false if ctx is done first.
func (c *conversion) wait(ctx context.Context, s *signal) bool {
	raised := s.next()
	c.mu.Unlock()
	defer c.mu.Lock()
	return proxy.Wait(ctx, raised)
}

// Err implements media.Promiser.
func (c *conversion) Err() error {
	cannotStart := startErr(c.feed)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.hasFailed():
		return c.failure
	case errors.Is(c.failure, ffmpeg.ErrFailed) && c.users > 0: // no player gets the track until a trial has succeeded
		c.failedUntil = time.Now().Add(ffmpeg.FailureTTL)
		c.want(requestTTL)
		return c.failure
	case c.isRunning:
		return nil
	}
	return cannotStart
}

func (c *conversion) hasFailed() bool { return c.failure != nil && time.Now().Before(c.failedUntil) }

// Await implements media.Promiser.
func (c *conversion) Await(ctx context.Context, p *media.Promise) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isAbandoned() {
		c.want(requestTTL)
	}
	for c.isRunning && p.Index >= c.settled {
		if c.hasFailed() {
			return ffmpeg.Refusal(c.failure)
		}
		isDrained := !c.lastOutput.IsZero() && time.Since(c.lastOutput) > pauseTimeout
		if isDrained && c.isPaused() {
			break
		}
		if !c.wait(ctx, &c.output) {
			return ctx.Err()
		}
	}
	return nil
}

// isAbandoned reports whether the conversion runs without a reader, as when a ladder has changed its supplier.
func (c *conversion) isAbandoned() bool { return c.isRunning && c.users == 1 }

func (c *conversion) isPaused() bool { return time.Since(c.arrivedAt) > pauseTimeout }

// want keeps the conversion running for at least ttl. c.mu must be held.
func (c *conversion) want(ttl time.Duration) {
	if time.Until(c.wantedUntil) < ttl {
		c.wantedUntil = time.Now().Add(ttl)
	}
	if !c.isRunning && c.isWanted() {
		c.isRunning = true
		c.use(1)
		c.running.Go(c.run)
	}
}

func (c *conversion) isWanted() bool {
	hasDemand := c.listeners > 0 || time.Now().Before(c.wantedUntil)
	return hasDemand && c.users > 0 && c.ctx.Err() == nil
}

// stopIfUnwanted reports whether run must return.
func (c *conversion) stopIfUnwanted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.firstOutput, c.lastOutput = time.Time{}, time.Time{}
	c.isRunning = c.isWanted()
	if !c.isRunning {
		c.use(-1)
		c.output.raise()
	}
	return !c.isRunning
}

// run settles promises while they are wanted: from their owner, or else with ffmpeg.
func (c *conversion) run() {
	defer c.flow.Join(c)()
	defer c.feed.UseTracks(c.Tracks())()
	var unusable owner
	for delay := time.Second; !c.stopIfUnwanted(); {
		from, produce := c.owner(), c.encode
		switch {
		case from == owner{}, from == unusable:
		case from.ladder != nil:
			produce = func(ctx context.Context) error { return c.copyFrom(ctx, from.ladder) }
		default:
			produce = func(ctx context.Context) error { return c.fetch(ctx, from.name) }
		}
		wasStable, err := c.attempt(from, produce)
		switch {
		case errors.Is(err, context.Canceled):
		case errors.Is(err, errSlow):
			c.skipBacklog()
		case wasStable:
			c.feed.Log.Warn("restarting the audio conversion", zap.Error(err))
			delay = time.Second
		case errors.Is(err, errPeerUnusable):
			unusable = from
		case errors.Is(err, ffmpeg.ErrLimit):
			c.fail(ffmpeg.ErrLimit, 3*time.Second)
			proxy.Sleep(c.ctx, time.Second)
		default:
			c.feed.Log.Warn("cannot convert audio", zap.Error(err))
			outputs.Of(c.feed).setCause(err)
			c.fail(ffmpeg.ErrFailed, ffmpeg.FailureTTL)
			proxy.Sleep(c.ctx, delay)
			delay = min(2*delay, maxRetryDelay)
		}
	}
}

// attempt runs produce until it fails, hangs or lags, the audio is no longer wanted, or the stream has another owner.
func (c *conversion) attempt(from owner, produce func(context.Context) error) (wasStable bool, err error) {
	var producer sync.WaitGroup
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	producer.Go(func() {
		defer proxy.Recover(c.feed.Log, proxy.ScopePackager, cancel)
		err = produce(ctx)
		cancel(err)
	})
	var trend lagTrend
	for aliveAt := time.Now(); proxy.Sleep(ctx, checkInterval); {
		hasMoved := c.owner() != from
		c.mu.Lock()
		isIdle := c.isPaused() && c.end-c.timeOf(c.settled) < pauseTimeout
		if isIdle || c.lastOutput.After(aliveAt) {
			aliveAt = time.Now()
		}
		switch {
		case hasMoved || !c.isWanted():
			cancel(nil)
		case time.Since(aliveAt) >= c.outputTimeout():
			cancel(fmt.Errorf("no output for %v", c.outputTimeout()))
		case !c.lastOutput.IsZero() && trend.isFallingBehind(c.lag()):
			cancel(errSlow)
		}
		c.output.raise() // for the timeout in Await
		c.mu.Unlock()
	}
	producer.Wait()
	if cause := context.Cause(ctx); !errors.Is(err, cause) { // otherwise err adds the messages of ffmpeg
		err = cause
	}
	return c.lastOutput.Sub(c.firstOutput) >= stablePeriod, err
}

// outputTimeout returns how long the attempt may go without output.
func (c *conversion) outputTimeout() time.Duration {
	if c.firstOutput.IsZero() {
		return hangTimeout + c.feed.Converters().StartDelay()
	}
	return hangTimeout
}

// A lagTrend distinguishes a slow conversion from one that works off a backlog.
type lagTrend struct {
	least time.Duration // since the lag was last within maxLag
	since time.Time
}

// isFallingBehind takes the current lag, and reports whether it has exceeded maxLag for hangTimeout without shrinking.
func (t *lagTrend) isFallingBehind(lag time.Duration) bool {
	if t.least <= maxLag || lag < t.least {
		t.least, t.since = lag, time.Now()
	}
	return time.Since(t.since) >= hangTimeout
}

// skipBacklog gives up on all open promises.
func (c *conversion) skipBacklog() {
	Report(c.feed, errSlow)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settled = c.next
	c.output.raise()
}

func (c *conversion) fail(reason error, ttl time.Duration) {
	Report(c.feed, reason)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failure, c.failedUntil = reason, time.Now().Add(ttl)
	c.output.raise()
}

// deliver takes the data of a derived frame.
func (c *conversion) deliver(index int64, data []byte) {
	c.mu.Lock()
	c.lastOutput = time.Now()
	isFirst := c.firstOutput.IsZero()
	if isFirst {
		c.firstOutput, c.liveFrom, c.failure = c.lastOutput, c.next, nil
	}
	c.settle(index, data)
	c.output.raise()
	c.mu.Unlock()
	if isFirst {
		Report(c.feed, nil)
	}
	c.woken.Publish()
}
