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
type output struct {
	feed         *live.Feed
	cfg          *Config
	continuities *lru.Cache[live.Key, hls.Continuity] // what players of each feed know, also of one that has ended

	mu           sync.Mutex              // before feed.mu
	current      atomic.Pointer[backend] // nil: nobody asks; changes with mu held
	leaveFlow    func()                  // takes it out of the feed's fan-out; nil: it is not in there
	lastSweep    time.Time               // for players who have left
	lastUsed     time.Time               // when there was one last
	badPeer      string                  // the edge that does not make them, though the feed comes from there
	peerFailures int                     // how often an edge has failed to, each within edgeMemory of the one before
	lastFailure  time.Time               // when it did last
	requests     sync.WaitGroup          // requests to other edges

	players playerSet
}

// A maker makes what players ask for. It is an hlsPackager, or another edge's: see edgeHLS.
type backend interface {
	// ask gets what is called name, below the feed's path. errElsewhere says that somebody else has to make it.
	respond(ctx context.Context, name string, query url.Values) (*hls.Response, error)
	// work takes in what the feed has brought, and reports whether it has left some.
	work() (left bool)
	// terms are what has been promised to players.
	continuity() hls.Continuity
	// close does not wait.
	close()
}

// playerGone is how long a player asks for nothing who has left, besides two segments.
const playerTimeout = 5 * time.Second

// enter makes a viewer one of the players for a request, which has to be done afterwards.
func (r *output) enter(v *proxy.Viewer) (*player, error) {
	if _, err := r.ensureBackend(); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.players.begin(v); p != nil {
		return p, nil
	}
	if r.players.isFull() {
		return nil, &proxy.Refusal{Reason: proxy.Full, RetryAfter: playerTimeout}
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
func (r *output) respond(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	for {
		m, err := r.ensureBackend()
		if err != nil {
			return nil, err
		}
		a, err := (*m).respond(ctx, name, query)
		if !errors.Is(err, errPeerUnavailable) {
			return a, err
		}
		r.dropBackend(m, errors.Is(err, errPeerUnsupported))
		if !r.feed.WaitReconnected(ctx) {
			return nil, hls.ErrTimeout
		}
	}
}

// roll returns who makes playlists and segments, and begins if nobody does.
func (r *output) ensureBackend() (*backend, error) {
	if m := r.current.Load(); m != nil {
		return m, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.current.Load(); m != nil {
		return m, nil
	}
	if r.feed.State() == live.Ended { // or somebody would package for ever
		return nil, hls.ErrEnded
	}
	now := time.Now()
	// Players that come from another edge must not see numbers go back, either: segments last for more than a second.
	state, _ := r.continuities.Get(r.feed.Key)
	state.Number = max(state.Number, now.Unix())
	m := r.newPeerBackend(state)
	if m == nil {
		var err error
		if m, err = newLocalBackend(r.feed, r.cfg, state); err != nil {
			return nil, err
		}
	}
	if r.lastUsed = now; r.leaveFlow == nil {
		src, _ := r.feed.Elementary()
		r.leaveFlow = src.Join(r)
	}
	m.work() // what was published before the fan-out knew us
	r.current.Store(&m)
	return &m, nil
}

// Flush implements flow.Receiver.
func (r *output) Flush(flow.Batch) (left bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.current.Load(); m != nil {
		left = (*m).work()
	}
	if now := time.Now(); r.leaveFlow != nil && now.Sub(r.lastSweep) > time.Second {
		r.lastSweep = now
		r.sweep(now)
	}
	return left
}

// dismiss lets players go who ask for nothing any more, and ends when nobody has asked for the linger; mu is held.
func (r *output) sweep(now time.Time) {
	target := time.Duration(r.continuity().Segment) * time.Second
	gone, left := r.players.sweep(now.Add(-playerTimeout - 2*target))
	for _, p := range gone {
		r.feed.Unsubscribe(p)
	}
	if left > 0 {
		r.lastUsed = now
	} else if now.Sub(r.lastUsed) > r.cfg.Linger {
		r.stop()
	}
}

// leave ends a maker who has failed, unless another one has taken its place. never says that it is no use to ask there again.
func (r *output) dropBackend(m *backend, never bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current.Load() != m {
		return
	}
	if e, ok := (*m).(*peerBackend); ok {
		now := time.Now()
		if now.Sub(r.lastFailure) > peerFailureTTL { // a feed may run for months, and an edge is restarted now and then
			r.peerFailures = 0
		}
		r.lastFailure = now
		if r.peerFailures++; never || r.peerFailures > maxPeerFailures {
			r.badPeer = e.peer
		}
	}
	r.closeBackend()
}

// Close implements live.Output.
func (r *output) Close(context.Context) {
	r.Reset()
	r.requests.Wait()
}

// Reset implements live.Resetter.
func (r *output) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
}

// terms are what has been promised to players.
func (r *output) continuity() hls.Continuity {
	if m := r.current.Load(); m != nil {
		return (*m).continuity()
	}
	state, _ := r.continuities.Get(r.feed.Key)
	return state
}

// promised takes from another edge what players have been promised there, for when this one begins to package.
func (r *output) adoptContinuity(state hls.Continuity) {
	if known, _ := r.continuities.Get(r.feed.Key); state.Part > 0 && state.Number > known.Number {
		r.continuities.Add(r.feed.Key, state)
	}
}

// stop ends whoever packages if somebody does; mu is held.
func (r *output) stop() {
	r.closeBackend()
	if r.leaveFlow != nil {
		r.leaveFlow()
		r.leaveFlow = nil
	}
}

// close ends whoever packages; mu is held. Another one may go on for its players.
func (r *output) closeBackend() {
	if m := r.current.Swap(nil); m != nil {
		r.continuities.Add(r.feed.Key, (*m).continuity())
		(*m).close()
	}
}

// Abort implements flow.Aborter. The next request starts a new packager.
func (r *output) Abort(error) { r.Reset() }
