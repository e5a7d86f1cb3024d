package hls

import (
	"context"
	"errors"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/proxy"
	"weir/splitter/flow"
	"weir/splitter/hls"
	"weir/splitter/internal/live"
)

// An hlsOutput is the HLS and the DASH of a feed. It is made while somebody asks for it and for the linger after, once for all of
// them. Players ask again and again; each is one viewer all the same.
type hlsOutput struct {
	feed *live.Feed
	cfg  *Config
	kept *lru.Cache[live.Key, hls.Continuity] // what players of each feed know, also of one that has ended

	mu     sync.Mutex            // before feed.mu
	made   atomic.Pointer[maker] // nil: nobody asks; changes with mu held
	remove func()                // takes it out of the feed's fan-out; nil: it is not in there
	looked time.Time             // for players who have left
	asked  time.Time             // when there was one last
	alone  string                // the edge that does not make them, though the feed comes from there
	tries  int                   // how often an edge has failed to, each within edgeMemory of the one before
	failed time.Time             // when it did last
	asking sync.WaitGroup        // requests to other edges

	players hlsPlayers
}

// A maker makes what players ask for. It is an hlsPackager, or another edge's: see edgeHLS.
type maker interface {
	// ask gets what is called name, below the feed's path. errElsewhere says that somebody else has to make it.
	ask(ctx context.Context, name string, query url.Values) (*hls.Response, error)
	// work takes in what the feed has brought, and reports whether it has left some.
	work() (left bool)
	// terms are what has been promised to players.
	terms() hls.Continuity
	// close does not wait.
	close()
}

// playerGone is how long a player asks for nothing who has left, besides two segments.
const playerGone = 5 * time.Second

// enter makes a viewer one of the players for a request, which has to be done afterwards.
func (r *hlsOutput) enter(v *proxy.Viewer) (*player, error) {
	if _, err := r.roll(); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.players.take(v); p != nil {
		return p, nil
	}
	if r.players.isFull() {
		return nil, &proxy.Refusal{Reason: proxy.Full, RetryAfter: playerGone}
	}
	p := &player{viewer: v, meter: r.feed.Counters.NewMeter(nil)}
	if err := r.feed.Subscribe(p); err != nil {
		return nil, err
	}
	r.players.add(p)
	return p, nil
}

// ask gets what is called name, below the feed's path. If the edge that makes it fails, it waits until the feed comes from
// elsewhere: players go on with what is made then.
func (r *hlsOutput) ask(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	for {
		m, err := r.roll()
		if err != nil {
			return nil, err
		}
		a, err := (*m).ask(ctx, name, query)
		if !errors.Is(err, errElsewhere) {
			return a, err
		}
		r.leave(m, errors.Is(err, errNever))
		if !r.feed.WaitReconnected(ctx) {
			return nil, hls.ErrTimeout
		}
	}
}

// roll returns who makes playlists and segments, and begins if nobody does.
func (r *hlsOutput) roll() (*maker, error) {
	if m := r.made.Load(); m != nil {
		return m, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.made.Load(); m != nil {
		return m, nil
	}
	if r.feed.State() == live.Ended { // or somebody would package for ever
		return nil, hls.ErrEnded
	}
	now := time.Now()
	// Players that come from another edge must not see numbers go back, either: segments last for more than a second.
	terms, _ := r.kept.Get(r.feed.Key)
	terms.Number = max(terms.Number, now.Unix())
	m := r.elsewhere(terms)
	if m == nil {
		var err error
		if m, err = newHLSPackager(r.feed, r.cfg, terms); err != nil {
			return nil, err
		}
	}
	if r.asked = now; r.remove == nil {
		shown, _ := r.feed.Elementary()
		r.remove = shown.Join(r)
	}
	m.work() // what was published before the fan-out knew us
	r.made.Store(&m)
	return &m, nil
}

// Flush implements flow.Receiver.
func (r *hlsOutput) Flush(flow.Batch) (left bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.made.Load(); m != nil {
		left = (*m).work()
	}
	if now := time.Now(); r.remove != nil && now.Sub(r.looked) > time.Second {
		r.looked = now
		r.dismiss(now)
	}
	return left
}

// dismiss lets players go who ask for nothing any more, and ends when nobody has asked for the linger; mu is held.
func (r *hlsOutput) dismiss(now time.Time) {
	target := time.Duration(r.terms().Segment) * time.Second
	gone, left := r.players.dismiss(now.Add(-playerGone - 2*target))
	for _, p := range gone {
		r.feed.Unsubscribe(p)
	}
	if left > 0 {
		r.asked = now
	} else if now.Sub(r.asked) > r.cfg.Linger {
		r.stop()
	}
}

// leave ends a maker who has failed, unless another one has taken its place. never says that it is no use to ask there again.
func (r *hlsOutput) leave(m *maker, never bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.made.Load() != m {
		return
	}
	if e, ok := (*m).(*edgeHLS); ok {
		now := time.Now()
		if now.Sub(r.failed) > edgeMemory { // a feed may run for months, and an edge is restarted now and then
			r.tries = 0
		}
		r.failed = now
		if r.tries++; never || r.tries > maxEdgeTries {
			r.alone = e.edge
		}
	}
	r.close()
}

// Close implements live.Output.
func (r *hlsOutput) Close(context.Context) {
	r.Reset()
	r.asking.Wait()
}

// Reset implements live.Resetter.
func (r *hlsOutput) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
}

// terms are what has been promised to players.
func (r *hlsOutput) terms() hls.Continuity {
	if m := r.made.Load(); m != nil {
		return (*m).terms()
	}
	terms, _ := r.kept.Get(r.feed.Key)
	return terms
}

// promised takes from another edge what players have been promised there, for when this one begins to package.
func (r *hlsOutput) promised(terms hls.Continuity) {
	if known, _ := r.kept.Get(r.feed.Key); terms.Part > 0 && terms.Number > known.Number {
		r.kept.Add(r.feed.Key, terms)
	}
}

// stop ends whoever packages if somebody does; mu is held.
func (r *hlsOutput) stop() {
	r.close()
	if r.remove != nil {
		r.remove()
		r.remove = nil
	}
}

// close ends whoever packages; mu is held. Another one may go on for its players.
func (r *hlsOutput) close() {
	if m := r.made.Swap(nil); m != nil {
		r.kept.Add(r.feed.Key, (*m).terms())
		(*m).close()
	}
}

// Abort implements flow.Aborter. The next request starts a new packager.
func (r *hlsOutput) Abort(error) { r.Reset() }
