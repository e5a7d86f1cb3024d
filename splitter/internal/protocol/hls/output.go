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

// An output serves one feed as HLS and DASH. It packages the feed once for all players, from the first request until no
// player has been present for the linger time. Each player counts as one viewer, however many requests it makes.
type output struct {
	feed *live.Feed
	cfg  *Config
	// the playlist state of each stream; it outlives the feed, since players remember sequence numbers
	continuities *lru.Cache[live.Key, hls.Continuity]

	mu           sync.Mutex
	current      atomic.Pointer[backend] // nil while stopped; written with mu held
	leaveFlow    func()                  // removes it from the fan-out; nil while it is not in there
	lastSweep    time.Time               // when idle players were last removed
	lastUsed     time.Time               // when there last was a player
	badPeer      string                  // a peer that supplies the feed but cannot package it
	peerFailures int                     // consecutive failures, each within peerFailureTTL of the previous one
	lastFailure  time.Time
	requests     sync.WaitGroup // requests to peers

	players playerSet
	gzip    gzipCache
}

// A backend produces playlists and segments: a localBackend, or a peerBackend that fetches them from another edge.
type backend interface {
	// respond returns the file with the given route suffix. After errPeerUnavailable, another backend must take over.
	respond(ctx context.Context, name string, query url.Values) (*hls.Response, error)
	// work processes new packets of the feed, and reports whether more are waiting.
	work() (left bool)
	// continuity returns the target durations and sequence numbers that the next backend must continue from.
	continuity() hls.Continuity
	// close must not block.
	close()
}

// playerTimeout is how long a player may make no request before it counts as gone. Two target durations are added to
// it.
const playerTimeout = 5 * time.Second

// enter records that a player has a request in progress, and subscribes a new player to the feed. When the request
// ends, the caller must pass the player to playerSet.done.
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

// respond returns the playlist, manifest or segment called name. If the peer edge that packages the stream fails,
// respond waits for the feed to reconnect, and then retries with a new backend.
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

// ensureBackend returns the backend, and starts one if necessary.
func (r *output) ensureBackend() (*backend, error) {
	if m := r.current.Load(); m != nil {
		return m, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.current.Load(); m != nil {
		return m, nil
	}
	if r.feed.State() == live.Ended { // nothing would stop a backend that starts now
		return nil, hls.ErrEnded
	}
	now := time.Now()
	// Starting at the Unix time keeps the media sequence from going back for players that come from another edge,
	// because segments last longer than a second.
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
	m.work() // catch up on what arrived before Join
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

// sweep unsubscribes players that have timed out, and stops the output after the linger time without players. r.mu must
// be held.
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

// dropBackend closes a failed backend, unless it has already been replaced. If never is set, the peer edge behind that
// backend is not tried again.
func (r *output) dropBackend(m *backend, never bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current.Load() != m {
		return
	}
	if e, ok := (*m).(*peerBackend); ok {
		now := time.Now()
		if now.Sub(r.lastFailure) > peerFailureTTL { // a feed may run for months, and see many restarts of its peer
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

// Reset implements live.ResettableOutput.
func (r *output) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
}

// continuity returns the playlist state that players rely on.
func (r *output) continuity() hls.Continuity {
	if m := r.current.Load(); m != nil {
		return (*m).continuity()
	}
	state, _ := r.continuities.Get(r.feed.Key)
	return state
}

// adoptContinuity saves the target durations and sequence numbers that a peer sent with its request. This edge's next
// muxer starts from them, so that the peer's players can continue. It ignores a state that has no targets yet, or whose
// media sequence number is not above the saved one.
func (r *output) adoptContinuity(state hls.Continuity) {
	if known, _ := r.continuities.Get(r.feed.Key); state.Part > 0 && state.Number > known.Number {
		r.continuities.Add(r.feed.Key, state)
	}
}

// stop closes the output's backend, and unregisters from the fan-out workers. r.mu must be held.
func (r *output) stop() {
	r.closeBackend()
	if r.leaveFlow != nil {
		r.leaveFlow()
		r.leaveFlow = nil
	}
}

// closeBackend closes the backend, and saves its playlist state for the next one. r.mu must be held.
func (r *output) closeBackend() {
	if m := r.current.Swap(nil); m != nil {
		r.continuities.Add(r.feed.Key, (*m).continuity())
		(*m).close()
	}
}

// Abort implements flow.Aborter. The next request starts a new packager.
func (r *output) Abort(error) { r.Reset() }
