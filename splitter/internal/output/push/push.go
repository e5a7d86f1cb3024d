// Package push sends live streams to fixed destinations, whether or not they have viewers. A Manager turns rules into
// one Push per stream and destination. That keeps the feed alive, restarts its Target when the feed is replaced, and
// lets only one edge of a cluster send. The push of a forwarded encoder has an OriginTarget, and its publisher runs it.
//
// Lock order: Manager.changing, Push.mu, then the lock of the event log.
package push

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/election"
)

// A Target is the protocol side of a push.
type Target interface {
	// String returns the URL that players open. It identifies the push across edges.
	String() string
	// Send sends a feed until ctx is done, which it is when the feed ends or another edge takes over.
	Send(ctx context.Context, f *live.Feed, p *Push) error
	// Secret returns the part of the URL that String leaves out, such as a stream key. Other edges see only a hash of
	// it. ok is false if the protocol has no such part.
	Secret() (secret string, ok bool)
}

// A ParseFunc returns the target at a URL. options is the text after the #. Errors must not quote secrets.
type ParseFunc func(u *url.URL, options string) (Target, error)

// Publishers describes the encoders of a node and its cluster.
type Publishers interface {
	IsOpen(path string) bool       // the path accepts publishers
	IsDelivering(path string) bool // at any edge
	PublishedPaths() []string      // at this edge
}

// Config holds what all pushes share.
type Config struct {
	Feeds      *live.Registry
	Publishers Publishers
	Elector    *election.SenderElector
	Events     *event.Log // may be nil
	Log        *zap.Logger

	Parse    ParseFunc       // for all schemes
	Prepare  func(Target)    // is called with each target before it sends
	Released <-chan struct{} // closed when the previous process of an upgrade has yielded
}

// A Push sends the stream at one path to one target.
type Push struct {
	Path   string
	Target Target
	Log    *zap.Logger

	cfg  Config
	sent atomic.Uint64

	mu         sync.Mutex
	id         string // of its rule
	status     stream.PushStatus
	lastLogged string // the last error since the push has started
	sampledAt  time.Time
	isIdle     bool // it was connected during the last sample of the bit rate, but has sent nothing
}

// New returns a push that does not run yet.
func New(cfg Config, path string, t Target) *Push {
	return &Push{
		Path: path, Target: t, Log: cfg.Log.With(zap.String("path", path), zap.Stringer("to", t)), cfg: cfg,
		status: stream.PushStatus{Path: path, State: stream.PushStandby, Since: time.Now()}, sampledAt: time.Now(),
	}
}

// run sends until ctx is done.
func (p *Push) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		p.cfg.Elector.AwaitPeers(ctx) // all edges then pull from the path's owner, with the same sequence numbers
		p.cfg.Feeds.KeepAlive(ctx, p.Path)
	})
	secret, _ := p.Target.Secret()
	name := p.Path + " " + p.Target.String() + secret
	claim := &election.LocalCandidateState{Key: election.ClaimKey(name), Path: p.Path}
	p.cfg.Elector.Enter(claim)
	defer p.cfg.Elector.Leave(claim)
	for ctx.Err() == nil {
		term, done := p.cfg.Elector.Await(ctx, claim)
		p.sendDuring(term)
		done()
	}
}

// sendDuring sends, and retries, for as long as this edge is the sender.
func (p *Push) sendDuring(term context.Context) {
	defer p.setState(stream.PushStandby)
	p.setState(stream.PushConnecting)
	for ; term.Err() == nil; proxy.Sleep(term, time.Second) {
		switch err := p.sendFeed(term); {
		case term.Err() != nil:
		case err != nil:
			p.fail(err)
		default:
			p.setState(stream.PushWaiting)
		}
	}
}

// sendFeed returns nil when the feed has ended, or has yet to be published.
func (p *Push) sendFeed(ctx context.Context) (err error) {
	defer proxy.Recover(p.Log, proxy.ScopePackager, func(cause error) { err = cause })
	f, err := p.cfg.Feeds.Open(ctx, live.StreamKey{Path: p.Path})
	if err != nil {
		paths, publishers := p.cfg.Feeds.WithMembers(p.Path), p.cfg.Publishers
		if slices.ContainsFunc(paths, publishers.IsOpen) && !slices.ContainsFunc(paths, publishers.IsDelivering) {
			return nil
		}
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { f.WaitEnded(ctx); cancel() })
	if p.Status().State == stream.PushWaiting {
		p.setState(stream.PushConnecting)
	}
	if err := p.Target.Send(ctx, f, p); ctx.Err() == nil {
		return err
	}
	return nil
}

// Attempt calls the target's Send once, for a push that has no Manager. It records and returns a failure.
func (p *Push) Attempt(ctx context.Context, f *live.Feed) (err error) {
	defer proxy.Recover(p.Log, proxy.ScopePackager, func(cause error) { err = cause })
	err = p.Target.Send(ctx, f, p)
	if err == nil || ctx.Err() != nil || errors.Is(err, ErrMoved) {
		p.setState(stream.PushWaiting)
		return nil
	}
	p.fail(err)
	return err
}

// Started records that the push has begun to send. Its Target must call it.
func (p *Push) Started(details ...zap.Field) {
	p.setState(stream.PushSending)
	p.Log.Info("push started", details...)
}

// Warn records an error, and logs it unless it repeats the previous one.
func (p *Push) Warn(err error) {
	text := err.Error()
	p.mu.Lock()
	isRepeated := text == p.lastLogged
	p.lastLogged, p.status.LastError, p.status.LastErrorAt = text, text, time.Now()
	p.mu.Unlock()
	if !isRepeated {
		p.Log.Warn("push failed or incomplete", zap.Error(err))
	}
}

func (p *Push) fail(err error) {
	p.Warn(err)
	p.mu.Lock()
	p.status.Failures++
	p.mu.Unlock()
	p.setState(stream.PushFailed)
}

// setState publishes an event when the push begins or ceases to send or to fail.
func (p *Push) setState(state stream.PushState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.status.State
	if state == old {
		return
	}
	p.status.State, p.status.Since = state, time.Now()
	e := event.Event{Path: p.Path, Push: p.id}
	switch {
	case state == stream.PushSending:
		e.Type, p.lastLogged = event.PushUp, ""
	case state == stream.PushFailed:
		e.Type, e.Error = event.PushDown, p.status.LastError
	case old == stream.PushSending, old == stream.PushFailed:
		e.Type = event.PushIdle
	}
	if e.Type != "" && p.cfg.Events != nil {
		p.cfg.Events.Publish(e)
	}
}

// Sent adds n to the number of bytes that the push has sent.
func (p *Push) Sent(n int) { p.sent.Add(uint64(n)) }

// Bytes returns the bytes sent so far.
func (p *Push) Bytes() uint64 { return p.sent.Load() }

// bitrateInterval is the time over which the bit rate is averaged.
const bitrateInterval = 4 * time.Second

// setID sets the ID of the push's rule.
func (p *Push) setID(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.id = id
}

// Measure must be called regularly. It measures the bit rate if that is due.
func (p *Push) Measure() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if elapsed := time.Since(p.sampledAt); elapsed >= bitrateInterval {
		sent := p.Bytes()
		p.isIdle = sent == p.status.Bytes && p.status.Since.Before(p.sampledAt)
		p.status.Bitrate = int64(8 * float64(sent-p.status.Bytes) / elapsed.Seconds())
		p.status.Bytes, p.sampledAt = sent, time.Now()
	}
}

// Status returns the state and the figures of the push.
func (p *Push) Status() stream.PushStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.status
	s.Bytes = p.Bytes()
	isStarved := p.isIdle && s.Bytes == p.status.Bytes
	if s.State == stream.PushSending && isStarved { // it keeps its connection while the source is away
		s.State = stream.PushWaiting
	}
	if s.State != stream.PushSending {
		s.Bitrate = 0
	}
	if s.State != stream.PushStandby && p.cfg.Events != nil {
		s.Node = p.cfg.Events.Node
	}
	return s
}
