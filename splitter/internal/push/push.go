// Package push keeps a live stream flowing to a fixed destination, whether or not it has viewers. It keeps the feed
// alive, restarts the target when the feed is replaced, and lets only one edge of a cluster send.
package push

import (
	"context"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/election"
	"weir/splitter/internal/live"
)

// A Target is the protocol side of a push.
type Target interface {
	// String returns the URL that players open. It identifies the push across edges.
	String() string
	// Send sends a feed until ctx is done, which it is when the feed ends or another edge takes over.
	Send(ctx context.Context, f *live.Feed, p *Push) error
}

// A SecretTarget is a Target whose String leaves out a part of its URL, such as a stream key.
type SecretTarget interface {
	// Secret returns that part. Other edges see only a hash of it.
	Secret() string
}

// A ParseFunc returns the target at a URL. options is the text after the #. Errors must not quote secrets.
type ParseFunc func(u *url.URL, options string) (Target, error)

// Config holds what all pushes share.
type Config struct {
	Feeds   *live.Registry
	Elector *election.SenderElector
	Log     *zap.Logger
}

// A Push sends the stream at one path to one target.
type Push struct {
	Log *zap.Logger

	cfg       Config
	path      string
	target    Target
	sent      atomic.Uint64
	isSending atomic.Bool
	lastError atomic.Value // string
}

// New returns a push that does not run yet.
func New(cfg Config, path string, t Target) *Push {
	return &Push{Log: cfg.Log.With(zap.String("path", path), zap.Stringer("to", t)), cfg: cfg, path: path, target: t}
}

// Run sends until ctx is done.
func (p *Push) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	p.cfg.Elector.AwaitPeers(ctx) // all edges then pull from the path's owner, and have the same sequence numbers
	wg.Go(func() { p.cfg.Feeds.KeepAlive(ctx, p.path) })
	name := p.path + " " + p.target.String()
	if t, ok := p.target.(SecretTarget); ok {
		name += t.Secret()
	}
	claim := &election.LocalCandidateState{Key: election.ClaimKey(name), Path: p.path}
	p.cfg.Elector.Enter(claim)
	defer p.cfg.Elector.Leave(claim)
	for ; ctx.Err() == nil; proxy.Sleep(ctx, time.Second) {
		term, done := p.cfg.Elector.Await(ctx, claim)
		if err := p.sendFeed(term); err != nil && term.Err() == nil {
			p.Warn(err)
		}
		done()
		p.isSending.Store(false)
	}
}

func (p *Push) sendFeed(ctx context.Context) (err error) {
	defer proxy.Recover(p.Log, proxy.ScopePackager, func(cause error) { err = cause })
	f, err := p.cfg.Feeds.Open(ctx, live.StreamKey{Path: p.path})
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { f.WaitEnded(ctx); cancel() })
	return p.target.Send(ctx, f, p)
}

// Started records that the push has begun to send. Its Target must call it.
func (p *Push) Started(details ...zap.Field) {
	p.isSending.Store(true)
	p.lastError.Store("")
	p.Log.Info("push started", details...)
}

// Warn logs an error, unless it repeats the previous one.
func (p *Push) Warn(err error) {
	if text := err.Error(); p.lastError.Swap(text) != text {
		p.Log.Warn("push failed or incomplete", zap.Error(err))
	}
}

// Sent adds n to the number of bytes that the push has sent.
func (p *Push) Sent(n int) { p.sent.Add(uint64(n)) }

// Bytes returns the bytes sent so far.
func (p *Push) Bytes() uint64 { return p.sent.Load() }

// AddStatus implements live.StatusProvider.
func (p *Push) AddStatus(st *live.Status) {
	state := "waits"
	if p.isSending.Load() {
		state = "sends"
	}
	st.Pushes = append(st.Pushes, live.PushStatus{
		Path: p.path, To: p.target.String(), State: state, SentBytes: p.Bytes(),
	})
}
