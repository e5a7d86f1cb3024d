package live

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
	"weir/proxy/sys/moment"
	"weir/proxy/traffic/uplink"
	"weir/splitter/internal/media/flow"
)

// A FeedState is the stage of a feed's lifecycle. Its values appear in the status JSON.
type FeedState string

// A feed starts as Opening, alternates between Up and Away, and finishes as Ended.
const (
	Opening FeedState = "opening" // no source has played yet
	Up      FeedState = "up"      // a source is playing
	Away    FeedState = "away"    // the source is lost, and viewers wait for a reconnect
	Ended   FeedState = "ended"
)

// A Feed is one live stream on this node. It runs in the registry's context, not in that of the viewer that started it.
type Feed struct {
	StreamKey
	Log             *zap.Logger
	Upstream        proxy.Upstream       // where to pull from
	Origins         proxy.Origins        // those behind Upstream
	Catalog         stream.Catalog       // their streams
	proxy.Neighbors                      // zero for a channel or a publisher's input, which are not shared
	Asset           string               // for a near-VOD channel, the path of its VOD asset
	LoginRefusedAt  time.Time            // when a refused login last turned a viewer of the path away
	Progress        *stream.PullReporter // where the PullFunc reports media and interruptions

	// These fields are set while the feed is opening, and are constant once IsOpen reports true.
	SDP       *sdp.Session // the visible tracks of Flow; later sources must be compatible
	ViewerSDP []byte       // SDP as it is sent to viewers
	Flow      *flow.Flow
	Counters  *StreamCounters

	labels source.TrackOptions // as they were when the feed started

	reg         *Registry
	allowance   func()        // see releaseAllowance
	opened      chan struct{} // closed when the first source plays, or err is set
	err         error         // why the feed could not be opened
	silent      chan struct{} // see NoteSilence
	isAwaited   atomic.Bool   // likewise
	isSilent    atomic.Bool   // see SetSilent
	ladder      atomic.Pointer[Ladder]
	spareRank   atomic.Uint64                 // see AnnounceSpare
	demand      [len(extraKinds)]atomic.Int32 // see UseTracks
	variants    [MaxRenditions]atomic.Int32   // see UseVariant
	substituted atomic.Bool                   // see SetSubstituted
	direct      atomic.Bool                   // see IsDirect
	isOver      atomic.Bool                   // see SetOver
	isMerging   atomic.Bool                   // see BeginMerge
	release     release
	lost        atomic.Uint64  // packets lost upstream
	collected   ingestCounters // what Counters includes so far; guarded by streamMetricsCollector.mu
	outputs     sync.Map       // Output by *OutputKind
	demux       tsDemux
	warnings    recentWarnings
	tracks      trackInfoCache
	loops       loopDetector
	hasToken    bool // see mayHaveToken
	needsQuery  bool // see feedOpenRequest

	uplink      *uplink.Stream
	uplinkBytes uint64      // of Flow, at the last call of observeUplink
	inTheWayAt  moment.Time // see IsInTheWay
	stopPull    context.CancelFunc

	lastMedia, lastVideo moment.Time // see ObserveMedia

	waivedUntil moment.Time // see WaiveListenerChecks
	recheckedAt moment.Time // when an origin last answered a recheck

	mu           sync.Mutex
	state        FeedState
	since        time.Time     // of the last change of state
	stateChanged chan struct{} // closed and replaced when the state changes
	origin       Origin
	lastOrigin   Origin // keeps its name when the source is lost
	claim        claim
	credentials  []Credential // the most promising first
	isConfigured bool         // the path was a configured source at the last connect
	pulls        int
	isClosed     bool // the outputs have been closed
	viewers      viewerSet
	traffic      bitrateWindow
	meter        stream.Meter
	bursts       Bursts
}

// An Origin identifies the server that a feed is pulled from.
type Origin struct {
	Name    string // as in proxy.Link.Origin
	IsPeer  bool   // another edge of the cluster
	IsInput bool   // see InputKey; each edge reads the inputs itself, so none has to take the feed over

	IsBackup   bool // a backup encoder or URL
	UsesUplink bool // it is an -origin or a -source

	Redirector string // the origin that the pull asked first, if that has redirected it
}

// newUnlistedFeed returns a feed that serves only to ask upstream about k.
func newUnlistedFeed(r *Registry, k StreamKey) *Feed {
	f := &Feed{
		StreamKey: k, Log: r.cfg.Log.With(zap.String("path", k.Path)), Upstream: r.cfg.Upstream, reg: r,
		opened: make(chan struct{}), silent: make(chan struct{}), viewers: newViewerSet(),
		state: Opening, since: time.Now(), stateChanged: make(chan struct{}), Neighbors: r.cfg.Neighbors,
		Origins: r.origins, Catalog: r.catalog,
	}
	if name, isInput := strings.CutPrefix(f.Query, inputQuery); isInput {
		f.Log = f.Log.With(zap.String("input", name))
	} else if f.RedactedQuery() != "" {
		f.Log = f.Log.With(zap.String("query", f.RedactedQuery()))
	}
	if f.IsResponse() {
		f.Upstream = responseUpstream{f.Upstream}
	} else if r.cfg.Channel != nil {
		if asset, up := r.cfg.Channel(f.Path); up != nil {
			f.Asset = asset
			f.leaveOrigins(up)
		}
	}
	return f
}

// leaveOrigins makes a new feed pull from an upstream that has neither origins nor neighbors.
func (f *Feed) leaveOrigins(up proxy.Upstream) {
	f.Upstream, f.Neighbors = up, proxy.Neighbors{}
	f.Origins, f.Catalog = proxy.NoOrigins{}, NoCatalog{}
}

func newFeed(r *Registry, req feedOpenRequest) *Feed {
	f := newUnlistedFeed(r, req.StreamKey)
	f.allowance, f.needsQuery = req.allowance, req.needsQuery
	if f.HasCredential() {
		f.offerCredential(req.credential)
	}
	if !f.IsInput() {
		f.labels = r.sourceConfig(f.Path).TrackOptions
	}
	f.Progress = r.beginPull(f)
	f.hasToken = f.mayHaveToken()
	f.LoginRefusedAt, _ = r.negative.demanded.Peek(f.Path)
	f.direct.Store(req.forPeer || req.isTentative)
	f.demux.feed, f.loops.id = f, newHopID()
	f.uplink = r.uplink.NewStream(uplink.Config{Name: f.ID(), Path: f.Path, Query: f.RedactedQuery(), CanEnd: true})
	f.extendGrace()
	return f
}

// pull runs the PullFunc, and cancels it when the feed has become idle.
func (f *Feed) pull(ctx context.Context) (err error) {
	defer proxy.Recover(f.Log, proxy.ScopeSource, func(cause error) {
		err = &proxy.Refusal{Reason: proxy.OriginBad, Err: cause}
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer f.uplink.Close()
	f.stopPull = cancel
	wg.Go(func() {
		defer cancel()
		if proxy.Wait(ctx, f.opened) {
			f.waitIdle(ctx)
		}
	})
	return f.pullInSlot(ctx)
}

// Attach prepares the feed for a source that is about to play, and returns the flow that takes its packets. The first
// source determines the tracks. Only the PullFunc may call Attach, Detach, MarkUp and MarkAway.
func (f *Feed) Attach(desc *sdp.Session) *flow.Flow {
	if f.Flow == nil {
		f.Flow = f.newFlow(desc)
		f.SDP, f.ViewerSDP = f.Flow.Visible(), f.Flow.Visible().ForViewers()
		switch {
		case f.Asset != "": // viewers move between the channels of an asset
			f.Flow.SetIdentity(f.Asset)
		case f.reg.cfg.StableSSRC:
			f.Flow.SetIdentity(f.ID())
		}
	}
	f.Flow.Begin(desc, time.Now())
	return f.Flow
}

// Detach undoes Attach if the feed's first source fails before it plays. The next source to be attached then determines
// the feed's tracks.
func (f *Feed) Detach() {
	if f.Flow != nil {
		f.Flow.End(time.Now())
		f.Flow = nil
	}
}

// MarkUp records that the attached source is playing. The first call opens the feed to the waiting viewers.
func (f *Feed) MarkUp(from Origin) {
	f.reg.Metrics.pulls.Inc()
	isConfigured := f.Origins.Source(f.Path)
	if f.isOpening() {
		f.Counters = f.reg.paths.acquire(f.Path)
	}
	if from.IsPeer {
		f.direct.Store(false)
	}
	f.uplink.Reconnect(from.UsesUplink)
	sample := f.sampleTraffic()
	f.mu.Lock()
	f.isConfigured, f.traffic = isConfigured, bitrateWindow{sample, sample, sample}
	f.meter = stream.Meter{}
	f.pulls++
	f.lastOrigin = from
	f.setState(Up, from)
	f.mu.Unlock()
	if f.isOpening() {
		f.extendGrace() // the viewers may have waited for longer than the grace
		close(f.opened)
		f.Log.Info("feed up", zap.String("origin", from.Name), zap.Int("tracks", len(f.SDP.Media)))
	}
}

// MarkAway records that the feed has lost its source. Its viewers stay connected.
func (f *Feed) MarkAway() {
	f.Flow.SourceLost()
	f.mu.Lock()
	f.setState(Away, Origin{IsPeer: f.origin.IsPeer, IsInput: f.origin.IsInput})
	f.mu.Unlock()
	if out := findOutput[PausableOutput](f); out != nil {
		out.SourceLost()
	}
}

// CanEnd reports whether the stream is over when its origin no longer has it. A configured source, a channel and a
// member of a ladder are expected to run.
func (f *Feed) CanEnd() bool {
	return f.Asset == "" && !f.reg.IsSource(f.Path) && len(f.reg.LaddersOf(f.Path)) == 0
}

// SetOver records whether the stream is over: its last encoder has ended it on purpose, or the origin that has served
// it still responds, and has ended it or lacks it.
func (f *Feed) SetOver(isOver bool) { f.isOver.Store(isOver) }

// IsOver returns what SetOver has recorded. Viewers still wait for another encoder, but that is no outage.
func (f *Feed) IsOver() bool { return f.isOver.Load() }

// BurstGap is the shortest silence of a source that counts as the pause between two bursts.
const BurstGap = 4 * time.Second

// Bursts says how a feed treats the pauses of its source.
type Bursts struct {
	AreAllowed   bool          // the source is continuous and has no alternative, so the feed waits out its pauses
	IsSteady     bool          // it has shown that it needs no more than the ordinary timeout for that
	LongestPause time.Duration // of the current connection; so much lag is ignored
}

// SetBursts records how the feed treats the pauses of its source.
func (f *Feed) SetBursts(b Bursts) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.bursts = b
}

// Bursts returns what SetBursts has recorded.
func (f *Feed) Bursts() Bursts {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.bursts
}

// AllowsBursts returns Bursts.AreAllowed.
func (f *Feed) AllowsBursts() bool { return f.Bursts().AreAllowed }

// ObserveMedia records when the source last delivered a packet of any track, and of a video track. Feed.Flow cannot
// provide these times, since it drops packets until a keyframe arrives. The PullFunc must call it regularly, because
// it also drives the DiagnosticOutput.
func (f *Feed) ObserveMedia(last, video time.Time) {
	previous := f.lastMedia.Swap(last)
	if last.Sub(previous) > BurstGap && f.AllowsBursts() {
		f.uplink.Reconnect(f.Origin().UsesUplink) // a late burst would look like a slow link
	}
	f.lastVideo.Store(video)
	if f.IsOpen() {
		f.advanceTraffic()
		f.measureReception()
		f.observeUplink()
	}
	if d := findOutput[DiagnosticOutput](f); d != nil {
		d.Check(time.Now())
	}
}

// LastMedia returns the times that ObserveMedia has recorded.
func (f *Feed) LastMedia() (last, video time.Time) { return f.lastMedia.Load(), f.lastVideo.Load() }

// CountLost counts packets that were lost upstream.
func (f *Feed) CountLost(n int) { f.lost.Add(uint64(n)) }

// fail ends a feed that was never opened.
func (f *Feed) fail(err error) {
	f.Detach()
	f.releaseAllowance()
	f.err = err
	if reason := ReasonOf(err); reason != "" {
		f.Progress.Interrupted(reason, err)
	}
	f.markEnded()
	close(f.opened)
}

// end closes the outputs of a feed that was open, which disconnects its viewers.
func (f *Feed) end(ctx context.Context, gaveUp bool) {
	f.releaseAllowance()
	f.markEnded()
	viewers := f.ViewerCount()
	f.Flow.End(time.Now())
	f.closeOutputs(ctx)
	f.demux.close()
	f.Log.Info("feed down", zap.Bool("gave_up", gaveUp), zap.Int("viewers", viewers))
}

func (f *Feed) markEnded() {
	f.Progress.End()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setState(Ended, Origin{})
}

// setState sets the feed's state and origin, and wakes the goroutines that watch them. It does nothing once the state
// is Ended. f.mu must be held.
func (f *Feed) setState(s FeedState, from Origin) {
	if f.state != Ended {
		f.state, f.origin, f.since = s, from, time.Now()
		f.updateClaim()
		close(f.stateChanged)
		f.stateChanged = make(chan struct{})
	}
}

// watchState returns the state, the origin, and a channel that is closed when they change.
func (f *Feed) watchState() (FeedState, Origin, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state, f.origin, f.stateChanged
}

// State returns the current state.
func (f *Feed) State() FeedState {
	s, _, _ := f.watchState()
	return s
}

// Origin returns the server that the feed is pulled from. It has no name unless the feed is up.
func (f *Feed) Origin() Origin {
	_, from, _ := f.watchState()
	return from
}

// Since returns when the state last changed.
func (f *Feed) Since() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.since
}

// WaitEnded returns when the feed has ended or ctx is done.
func (f *Feed) WaitEnded(ctx context.Context) {
	for {
		if s, _, changed := f.watchState(); s == Ended || !proxy.Wait(ctx, changed) {
			return
		}
	}
}

func (f *Feed) isOpening() bool { return !proxy.IsClosed(f.opened) }

// IsOpen reports whether a source has played. It stays true after the feed has ended.
func (f *Feed) IsOpen() bool { return !f.isOpening() && f.err == nil }

// isOrphaned reports whether the feed's source has been removed from the configuration. Its viewers stay, but no new
// ones are accepted.
func (f *Feed) isOrphaned() bool {
	f.mu.Lock()
	wasConfigured := f.isConfigured
	f.mu.Unlock()
	return wasConfigured && !f.Origins.Source(f.Path)
}
