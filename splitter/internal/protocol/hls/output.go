package hls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/sys/hashlru"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/remux"
)

// A feedOutput serves one feed as HLS and DASH. It packages the feed once for all players, from the first request until
// no player has been present for the linger time. Each player counts as one viewer, however many requests it makes.
type feedOutput struct {
	feed *live.Feed
	cfg  *Config
	// the playlist state of each stream; it outlives the feed, since players remember sequence numbers
	continuities *hashlru.Map[live.StreamKey, hls.PlaylistContinuity]

	ctx    context.Context // of transfers
	cancel context.CancelFunc
	ended  *endedStream // may be read once ctx is done

	replacements   atomic.Uint64                       // changes when a failed request is worth repeating
	isTransferring atomic.Bool                         // transfers is not empty
	target         atomic.Int64                        // the target duration at the last sweep
	hasRetired     atomic.Bool                         // retired is not empty
	lastPart       moment.Time                         // the last request of a player that loads parts
	copied         atomic.Pointer[windowFiles]         // of the spare, if it may serve them
	lastPeer       atomic.Pointer[peerSegmentProvider] // see relayedFile

	mu           sync.Mutex
	role         role                            // written only by setRole
	current      atomic.Pointer[segmentProvider] // nil while stopped; written with mu held
	member       *remux.Member                   // nil while the output is not flushed
	lastFlush    time.Time                       // about when the newest frame arrived
	lastKey      time.Time                       // when the newest keyframe before lastFlush arrived
	lastSweep    time.Time                       // when idle players were last removed
	lastUsed     time.Time                       // when there last was a player
	badPeer      string                          // a peer that supplies the feed but cannot package it
	peerFailures int                             // consecutive failures, each within peerFailureTTL of the previous one
	lastFailure  time.Time
	startAt      time.Duration  // see watch
	requests     sync.WaitGroup // requests to peers
	recorder     *recorder      // of the current backend, if the feed is time-shifted and packaged here
	lateFlush    *time.Timer    // see flushAfter
	spare        *spare         // nil unless the role is roleSpare, or has been just before roleWaiting
	wantsSpare   bool           // see considerSpare
	noSpareUntil time.Time      // after a spare has failed
	handoverState

	respond respondFunc
	players playerSet
	gzip    gzipCache
	recent  recentFiles
}

func newFeedOutput(f *live.Feed, cfg *Config, kept *hashlru.Map[live.StreamKey, hls.PlaylistContinuity]) *feedOutput {
	ctx, cancel := context.WithCancel(context.Background()) // canceled by Close
	o := &feedOutput{feed: f, cfg: cfg, continuities: kept, ctx: ctx, cancel: cancel}
	o.respond = cfg.ts.around(f, o.packagedFile)
	return o
}

// A segmentProvider produces playlists and segments: a localSegmentProvider, or a peerSegmentProvider that fetches them
// from another edge.
type segmentProvider interface {
	// respond returns the file with the given route suffix. After errPeerUnavailable, another backend must take over.
	respond(ctx context.Context, name string, query url.Values) (*hls.Response, error)
	// edge returns the edge that the files come from, or "" for this one.
	edge() string
	// local returns the provider as one that packages on this edge, or nil.
	local() localProvider
	// work processes the feed's new frames.
	work()
	// continuity returns the target durations and sequence numbers that the next backend must continue from.
	continuity() hls.PlaylistContinuity
	// close must not block.
	close()
}

// playerTimeout is how long a player may make no request before it counts as gone. Two target durations are added to
// it.
const playerTimeout = 5 * time.Second

// enter records that a player has a request in progress, and subscribes a new player to the feed. When the request
// ends, the caller must pass the player to playerSet.done.
func (o *feedOutput) enter(v *proxy.Viewer) (*player, error) {
	if _, err := o.ensureBackend(); err != nil && !errors.Is(err, errPeerUnavailable) {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if p := o.players.begin(v); p != nil {
		return p, nil
	}
	if o.players.count() >= maxPlayers {
		return nil, &proxy.Refusal{
			Reason: proxy.Full, RetryAfter: playerTimeout, Err: fmt.Errorf("%d HLS players of one stream", maxPlayers),
		}
	}
	p := &player{viewer: v, isPeer: v.Peer, meter: o.feed.Counters.NewMeter(nil)}
	if err := o.feed.Subscribe(p); err != nil {
		return nil, err
	}
	o.players.add(p)
	return p, nil
}

// packagedFile is the respondFunc for the files of the backend. If the packager moves meanwhile, it starts over. If
// the peer edge that packages the stream fails and has no successor yet, it first waits for the feed to reconnect.
func (o *feedOutput) packagedFile(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	began := time.Now()
	if isPart(name) || query.Has("_HLS_part") {
		o.lastPart.Store(began)
	}
	if isPlaylist(name) {
		o.awaitGossip(ctx)
	}
	for {
		replacements := o.replacements.Load()
		if a := cmp.Or(o.retiredFile(name), o.copiedFile(name), o.relayedFile(name)); a != nil {
			return a, nil
		}
		if !o.awaitTransfers(ctx) {
			return nil, hls.ErrTimeout
		}
		m, err := o.ensureBackend()
		a := o.lastPlaylist(name, query, began)
		if a != nil {
			return a, nil
		}
		if m != nil {
			a, err = (*m).respond(ctx, name, query)
		}
		// The playlist of a sealed muxer may be behind that of its successor.
		isDoubtful := err != nil || (isPlaylist(name) && o.hasRetired.Load())
		switch {
		case m == nil && err == nil, isDoubtful && o.isReplacedSince(replacements):
			continue
		case errors.Is(err, hls.ErrEnded) && query != nil && m != nil && o.hasRetired.Load():
			return (*m).respond(ctx, name, nil) // the player's next request goes to the new process
		case !errors.Is(err, errPeerUnavailable):
			return a, err
		}
		o.dropBackend(m, errors.Is(err, errPeerUnsupported))
		if !o.hasOtherPackager(m) && !o.feed.WaitReconnected(ctx) {
			return nil, hls.ErrTimeout
		}
	}
}

// hasOtherPackager reports whether the feed is up, and the edge of a failed backend is no longer its packager. failed
// may be nil.
func (o *feedOutput) hasOtherPackager(failed *segmentProvider) bool {
	if failed == nil || o.feed.State() != live.Up {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	edge, _ := o.packagerEdge(time.Now())
	return edge != (*failed).edge()
}

// ensureBackend returns the backend, and starts one if necessary. It returns nil and no error during a transfer.
func (o *feedOutput) ensureBackend() (*segmentProvider, error) {
	if m := o.current.Load(); m != nil {
		return m, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current.Load() == nil {
		if err := o.updateRole(time.Now()); err != nil {
			return nil, err
		}
	}
	if len(o.transfers) > 0 {
		return nil, nil
	}
	return o.current.Load(), nil
}

// joinStage makes the output a member of the feed's stage, which changes once an MPEG-TS has been demuxed. o.mu must be
// held.
func (o *feedOutput) joinStage(now time.Time) {
	stage := remux.ElementaryStage(o.feed)
	if o.member != nil && o.member.Stage == stage {
		return
	}
	if o.member != nil {
		o.member.Leave()
	}
	o.member, o.lastUsed = stage.Join(o), now
}

// canServePeer reports whether another edge may get its files here. See packagerEdge.
func (o *feedOutput) canServePeer() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	edge, isClaimed := o.packagerEdge(time.Now())
	return edge == "" || isClaimed
}

// Flush implements flow.Receiver.
func (o *feedOutput) Flush(flow.DatagramBatch) (more bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.advance(now)
	o.noteArrival(now)
	if o.member != nil && now.Sub(o.lastSweep) > time.Second {
		o.lastSweep = now
		o.sweep(now)
	}
	return false
}

// advance lets the backend and the spare process new frames, and follows a change of the packager. o.mu must be held.
func (o *feedOutput) advance(now time.Time) {
	if o.spare != nil {
		o.spare.work()
	}
	var failedRank uint64
	if o.role == roleStandIn { // the old packager may be back, and then keeps the stream
		failedRank = o.feed.FailedRank()
		o.followPackager(now)
	}
	if m := o.current.Load(); m != nil {
		o.work(*m, now)
	}
	if o.role == roleStandIn && o.hasServed() { // it is too late for that now
		o.feed.Outrank(failedRank)
	}
	o.followPackager(now)
}

// backend returns the current backend, or nil.
func (o *feedOutput) backend() segmentProvider {
	if m := o.current.Load(); m != nil {
		return *m
	}
	return nil
}

// localBackend returns the current backend if it packages on this edge, or else nil.
func (o *feedOutput) localBackend() localProvider {
	if m := o.backend(); m != nil {
		return m.local()
	}
	return nil
}

// IsIdle implements flow.IdleReceiver. A ladder is never idle, since it aligns its renditions by their arrival.
func (o *feedOutput) IsIdle() bool {
	m := o.current.Load()
	if m == nil {
		return false
	}
	local, ok := (*m).(*localSegmentProvider)
	return ok && time.Since(local.lastUrgent.Load()) > urgentTTL
}

// sweep unsubscribes players that have timed out, and stops the output after the linger time without players. o.mu must
// be held.
func (o *feedOutput) sweep(now time.Time) {
	o.expireRetired(now)
	o.recent.sweep(now)
	if !o.hasWaitingPlayers(now) {
		o.lastPeer.Store(nil)
	}
	target := time.Duration(o.continuity().Segment) * time.Second
	timeout := playerTimeout + 2*target
	if o.feed.IsInTheWay() {
		timeout = time.Second + 2*target
	}
	o.target.Store(int64(target))
	gone, left := o.players.sweep(now.Add(-timeout))
	for _, p := range gone {
		o.feed.Unsubscribe(p)
	}
	o.considerSpare(now)
	if left+len(gone) > 0 || o.recorder != nil { // after a stall, all players time out at once
		o.lastUsed = now
	} else if now.Sub(o.lastUsed) > o.cfg.Linger {
		o.stop()
	}
}

var _ live.PolledOutput = (*feedOutput)(nil)

// QuietViewers implements live.PolledOutput.
func (o *feedOutput) QuietViewers() int {
	target := max(time.Duration(o.target.Load()), time.Second)
	return o.players.countIfQuiet(time.Now().Add(-target * 11 / 10))
}

// isInUse reports whether the output has a player or a recorder. o.mu must be held.
func (o *feedOutput) isInUse() bool { return o.players.count() > 0 || o.recorder != nil }

// dropBackend closes a failed backend, unless it has already been replaced. If never is set, the peer edge behind that
// backend is not tried again.
func (o *feedOutput) dropBackend(m *segmentProvider, never bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m == nil || o.current.Load() != m {
		return
	}
	if e, ok := (*m).(*peerSegmentProvider); ok {
		now := time.Now()
		if now.Sub(o.lastFailure) > peerFailureTTL { // a feed may run for months, and see many restarts of its peer
			o.peerFailures = 0
		}
		o.lastFailure, o.successorUntil = now, time.Time{}
		if o.peerFailures++; never || o.peerFailures > maxPeerFailures {
			o.badPeer = e.peer
		}
	}
	o.cutOffBackend()
	o.closeBackend()
}

// Close implements live.Output.
func (o *feedOutput) Close(ctx context.Context) {
	if ctx.Err() == nil { // otherwise this process stops, and the stream goes on elsewhere
		o.finish()
	}
	o.keepEnded()
	o.cancel()
	o.Reset()
	o.requests.Wait()
}

// Reset implements live.ResettableOutput.
func (o *feedOutput) Reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stop()
}

// continuity returns the playlist state that players rely on.
func (o *feedOutput) continuity() hls.PlaylistContinuity {
	if m := o.current.Load(); m != nil {
		return (*m).continuity()
	}
	state, _ := o.continuities.Get(o.feed.StreamKey)
	return state
}

// adoptContinuity saves the target durations, sequence numbers and cutoff of a peer's request. This edge's next muxer
// starts from them, so that the peer's players can continue. It ignores a state that has no targets yet, or whose
// media sequence number is not above the saved one.
func (o *feedOutput) adoptContinuity(h http.Header) {
	if age, err := time.ParseDuration(h.Get(cutoffHeader)); err == nil {
		o.mu.Lock()
		o.advanceCutoff(time.Now().Add(-max(age, 0)))
		if unlisted := parsePlaylistEnd(h); unlisted.number > o.unlisted.number {
			o.unlisted = unlisted
		}
		o.mu.Unlock()
	}
	state, _ := hls.ParseContinuity(h.Get(continuityHeader)) // an invalid one has no targets
	if known, _ := o.continuities.Get(o.feed.StreamKey); state.Part > 0 && state.Number > known.Number {
		o.continuities.Add(o.feed.StreamKey, state)
	}
	if seen := parseSeen(h); max(state.Number, seen) > o.continuity().Number {
		o.askAgain(seen)
	}
}

// stop closes the output's backend, and unregisters from the fan-out workers. o.mu must be held.
func (o *feedOutput) stop() {
	o.closeBackend()
	o.setRole(o.role.next(situation{isStopped: true}))
	o.recent.sweep(time.Now().Add(recentFileTTL))
	o.lastPeer.Store(nil)
	o.retired = nil
	o.hasRetired.Store(false)
	if o.member != nil {
		o.member.Leave()
		o.member = nil
	}
}

// closeBackend closes the backend, and saves its playlist state for the next one. o.mu must be held.
func (o *feedOutput) closeBackend() {
	o.recordOpenSegment()
	if m := o.current.Swap(nil); m != nil {
		if o.recorder != nil {
			(*m).local().seal() // keeps the last segments for it
			o.endRecorder()
		}
		o.continuities.Add(o.feed.StreamKey, (*m).continuity())
		if peer, ok := (*m).(*peerSegmentProvider); ok {
			o.seen = max(o.seen, peer.lastListing().seen)
		}
		(*m).close()
	}
}

// Abort implements flow.AbortableReceiver. The next request starts a new packager.
func (o *feedOutput) Abort(error) { o.Reset() }
