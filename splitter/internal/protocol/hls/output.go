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
	"weir/splitter/internal/output/ladder"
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

	replacements   atomic.Uint64            // changes when a failed request is worth repeating
	isTransferring atomic.Bool              // transfers is not empty
	target         atomic.Int64             // the target duration at the last sweep
	hasRetired     atomic.Bool              // retired is not empty
	lastPart       moment.Time              // the last request for a part
	leftover       atomic.Pointer[leftover] // of the last peer; may be nil

	mu           sync.Mutex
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
	history      keptHistory
	lateFlush    *time.Timer // see flushAfter
	handoverState
	takeover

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
// the peer edge that packages the stream fails, it first waits for the feed to reconnect.
func (o *feedOutput) packagedFile(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	if isPart(name) {
		o.lastPart.Store(time.Now())
	} else if isPlaylist(name) {
		o.awaitGossip(ctx)
	}
	for began := time.Now(); ; {
		replacements := o.replacements.Load()
		if a := cmp.Or(o.retiredFile(name), o.leftoverFile(name, query, began)); a != nil {
			return a, nil
		}
		if !o.awaitTransfers(ctx) {
			return nil, hls.ErrTimeout
		}
		var a *hls.Response
		m, err := o.ensureBackend()
		if m != nil {
			a, err = (*m).respond(ctx, name, query)
		}
		// Sealing completes the open segment, whose number a stand-in may have used.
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
		if a := o.leftoverFile(name, query, began); a != nil {
			return a, nil
		}
		if !o.feed.WaitReconnected(ctx) {
			return nil, hls.ErrTimeout
		}
	}
}

// ensureBackend returns the backend, and starts one if necessary. It returns nil and no error during a transfer.
func (o *feedOutput) ensureBackend() (*segmentProvider, error) {
	if m := o.current.Load(); m != nil {
		return m, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current.Load() == nil {
		if err := o.startBackend(time.Now()); err != nil {
			return nil, err
		}
	}
	if len(o.transfers) > 0 {
		return nil, nil
	}
	return o.current.Load(), nil
}

// startBackend starts a backend, unless a transfer must end first. o.mu must be held.
func (o *feedOutput) startBackend(now time.Time) (err error) {
	if o.feed.State() == live.Ended { // nothing would stop a backend that starts now
		return hls.ErrEnded
	}
	o.watch()
	o.joinStage(now)
	state, _ := o.continuities.Get(o.feed.StreamKey)
	o.takeover = takeover{startedAt: now}
	var m segmentProvider
	switch edge, _ := o.packagerEdge(now); {
	case edge != "" && o.canAskEdges():
		o.isDoneWithOld = true // players now follow that edge's playlist
		if m = o.newPeerBackend(edge, state); o.hasWindowToOffer() {
			o.offerWindows(edge)
		}
	case o.feed.HasLostPeer():
		return errPeerUnavailable
	default:
		if o.requestWindows(); len(o.transfers) > 0 {
			return nil
		}
		if m, err = o.newLocalBackend(state, now); err != nil {
			return err
		}
	}
	o.work(m, now) // on the history
	o.current.Store(&m)
	return nil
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

// newLocalBackend returns a backend that continues the retired muxer, if there is exactly one to continue. Otherwise
// it starts a playlist whose sequence numbers are above all that players have seen. o.mu must be held.
func (o *feedOutput) newLocalBackend(state hls.PlaylistContinuity, now time.Time) (segmentProvider, error) {
	opt, previous := o.cfg.muxerOptions(o.feed), o.takeRetired("", false)
	isLadder := ladder.Has(o.feed)
	start := func(previous *hls.Muxer) (segmentProvider, error) {
		if isLadder {
			return o.newLadderProvider(opt, previous), nil
		}
		return o.newLocalSegmentProvider(opt, previous)
	}
	failed := o.feed.FailedRank()
	if !o.outranks(failed) {
		o.failedRank = failed
	}
	if len(previous) == 1 && isLadder == (previous[0].Ladder() != nil) && continuityOf(previous[0]).Number >= o.seen {
		return start(previous[0])
	}
	for _, m := range previous {
		c := continuityOf(m)
		state.Number, state.Breaks = max(state.Number, c.Number), max(state.Breaks, c.Breaks)
		o.advanceCutoff(now)
	}
	// A packager that has withdrawn its claim is about to offer its window, which a hurried playlist would forestall.
	isWindowLost := len(previous) > 0 || failed != 0
	opt.HasPlayers = isWindowLost && o.hasWaitingPlayers(now)
	opt.ReplacesOpen = opt.HasPlayers && len(previous) == 0 && !isLadder && o.canReplaceOpen(state)
	if opt.ReplacesOpen {
		o.firstNumber = state.Number + 1 // sealing completes the old packager's open segment
	} else {
		// Starting at the Unix time keeps the media sequence from going back for players that come from another edge,
		// because segments last longer than a second.
		state.Number = max(state.Number, o.seen, now.Unix())
		o.firstNumber = state.Number
	}
	opt.Terms, o.firstBreaks = state, state.Breaks
	o.isStandIn = failed != 0
	o.awaitsMedia = o.failedRank != 0 && !isLadder // a ladder has no history from before the failure
	return start(nil)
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

// advance lets the backend process new frames, and replaces it if another edge should package. o.mu must be held.
func (o *feedOutput) advance(now time.Time) {
	if m := o.current.Load(); m != nil && o.failedRank != 0 {
		o.followPackager(*m, now) // the old packager may be back, and then keeps the stream
	}
	if m := o.current.Load(); m != nil {
		o.work(*m, now)
		o.followPackager(*m, now)
	}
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
	o.keepHistory(now)
	o.expireLeftover(now)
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
		if unlisted := parsePosition(h.Get(unlistedHeader)); unlisted.number > o.unlisted.number {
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
	o.recent.sweep(time.Now().Add(recentFileTTL))
	o.history.release()
	o.leftover.Store(nil)
	o.retired = nil
	o.hasRetired.Store(false)
	if o.member != nil {
		o.member.Leave()
		o.member = nil
	}
}

// closeBackend closes the backend, and saves its playlist state for the next one. o.mu must be held.
func (o *feedOutput) closeBackend() {
	if m := o.current.Swap(nil); m != nil {
		if o.recorder != nil {
			(*m).(localProvider).seal() // keeps the last segments for it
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
