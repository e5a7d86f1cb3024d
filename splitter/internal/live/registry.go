// Package live is the core of the splitter: the registry of live streams, their lifecycle, and the interfaces that
// protocols implement. It imports no protocol.
//
//	Source ──RTP──► Feed (one per Key) ──► flow.Flow ──► Output, Viewer ──► clients
//
// A Feed starts with the first request for its Key. RegistryConfig.Pull supplies it with media, through any number of
// reconnects. The feed ends when Pull gives up, or when it has had no viewer for the linger time. Its outputs are then
// closed, which disconnects the remaining viewers.
//
// Lock order: an output's lock, tsDemux.mu, Registry.mu or pullSlots.mu, Feed.mu, streamMetricsCollector.mu, then the
// locks of package flow. No lock is held across a call that can block, a log entry, or a call to an Output or a Viewer.
package live

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/monitor/stream"
	"weir/proxy/sys/hashlru"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/uplink"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/flow"
)

// A PullFunc supplies a feed with media until ctx is done or it gives up. It calls Feed.Attach for each source, and
// Feed.MarkUp once that source plays. An error before the first MarkUp is returned to the waiting viewers: it is a
// *proxy.Refusal or matches ErrVOD.
type PullFunc func(ctx context.Context, f *Feed) error

// RegistryConfig configures a Registry.
type RegistryConfig struct {
	Converters *ffmpeg.Pool // of audio; may be nil

	Pull     PullFunc
	Check    CheckFunc // nil lets a pull admit viewers for as long as it lasts
	Recheck  CheckFunc // asks only the server that an open feed is pulled from; must be set with Check
	Pool     *flow.FanoutPool
	Upstream proxy.Upstream
	Peers    proxy.Peers
	Log      *zap.Logger
	Metrics  prometheus.Registerer

	// These belong to Upstream, and may be zero.
	Neighbors proxy.Neighbors
	Origins   proxy.Origins
	Catalog   stream.Catalog
	Uplink    *uplink.Scheduler

	Timeout      time.Duration // how long a request waits for silent origins
	EarlyTimeout time.Duration // the same for AwaitFor

	Linger      time.Duration        // how long a feed outlives its last viewer
	IgnoreQuery proxy.QueryFilter    // query parameters that do not distinguish streams
	PastQuery   proxy.QueryFilter    // likewise, but only for time-shifted paths
	PlayerQuery proxy.QueryFilter    // those of an HTTP request that are meant for the player
	Rules       func() *httprule.Set // returns the value of -rule; may be nil
	// StableSSRC derives SSRCs and numbering from the key, so that another edge can take over a multicast group.
	StableSSRC bool
	// Channel returns the upstream of a channel that is played out from VOD, or nil. For a near-VOD channel it also
	// returns the path of the asset. Channel itself may be nil.
	Channel func(path string) (asset string, up proxy.Upstream)
	// LinearChannels are the paths of those channels that are not near-VOD.
	LinearChannels []string
	// Publishing describes the paths that accept publishers. It may be nil.
	Publishing Publishing
}

// DefaultJoinGrace is how long a feed without viewers waits for the SETUP that follows a DESCRIBE.
const DefaultJoinGrace = 2 * time.Second

// A Registry holds the feeds of a node, at most one per key.
type Registry struct {
	JoinGrace       time.Duration // may be changed before the first request
	HandoverTimeout time.Duration // see handoverTimeout; may be changed before the first request
	Metrics         *Metrics
	States          *stream.StateTracker

	cfg        RegistryConfig
	origins    proxy.Origins
	catalog    stream.Catalog
	uplink     *uplink.Scheduler
	paths      *streamMetricsCollector
	allowances *preAdmissionLimits
	negative   negativeCache
	verdicts   *verdictSet
	exclusive  *hashlru.Map[string, struct{}] // by path; see MarkExclusive
	proxied    sync.Map                       // of *originConn; see CountProxied
	slots      pullSlots
	omissions  OmissionFunc // may be nil
	providers  []StatusProvider
	start      chan *Feed                 // hands a new feed to Run, whose context it runs in
	checks     chan func(context.Context) // likewise
	stopped    chan struct{}              // closed when Run takes no more
	draining   chan struct{}              // closed by Drain
	isLeaving  atomic.Bool                // set by Leave

	earlyViewers atomic.Int32 // see AwaitFor
	isUpgrading  atomic.Bool  // set by LeaveShared
	ladders      atomic.Pointer[LadderRules]
	timeshift    atomic.Pointer[TimeshiftIndex] // nil if the node cannot record

	mu    sync.Mutex
	feeds map[string][]*Feed // by path; the feeds of a path differ by query
}

// NewRegistry returns an empty registry, and registers its metrics.
func NewRegistry(cfg RegistryConfig) *Registry {
	if cfg.Publishing == nil {
		cfg.Publishing = noPublishing{}
	}
	cfg.Origins = cmp.Or[proxy.Origins](cfg.Origins, proxy.NoOrigins{})
	cfg.Catalog = cmp.Or[stream.Catalog](cfg.Catalog, NoCatalog{})
	r := &Registry{
		JoinGrace: DefaultJoinGrace, cfg: cfg, origins: cfg.Origins, allowances: newAllowances(),
		catalog: cfg.Catalog, uplink: cmp.Or(cfg.Uplink, uplink.New()),
		negative: newNegativeCache(), start: make(chan *Feed), draining: make(chan struct{}),
		feeds: map[string][]*Feed{}, States: trackerOf(cfg), exclusive: hashlru.New[string, struct{}](maxExclusive),
		verdicts: newVerdictSet(), checks: make(chan func(context.Context)), stopped: make(chan struct{}),
	}
	r.HandoverTimeout, r.slots.holders = handoverTimeout, map[string][]pullSlot{}
	r.SetLadderRules(LadderRules{})
	r.registerMetrics()
	return r
}

// Run runs the feeds, and keeps those of #always sources and time-shifted streams alive. When ctx is done, it ends all
// feeds and returns.
func (r *Registry) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(r.stopped)
	wg.Go(func() { r.keepAlwaysAlive(ctx) })
	for {
		select {
		case f := <-r.start:
			wg.Go(func() { r.runFeed(ctx, f) })
		case check := <-r.checks:
			wg.Go(func() { check(ctx) })
		case <-ctx.Done():
			return
		}
	}
}

// Drain refuses the requests that wait for a feed, now and later. Running feeds continue. It may be called once.
func (r *Registry) Drain() { close(r.draining) }

// Ping acquires the locks that a new stream or viewer needs. See proxy.LivenessChecker.
func (r *Registry) Ping() { r.viewerCount() }

// Open returns the feed of k for the node's own use, starts it if necessary, and waits until it plays. Its error is a
// *proxy.Refusal or matches ErrVOD.
func (r *Registry) Open(ctx context.Context, k StreamKey) (*Feed, error) {
	f, err := r.open(ctx, feedOpenRequest{StreamKey: k})
	if err == nil {
		f.releaseAllowance()
	}
	return f, err
}

// OpenForPreview is like OpenFor, but a configured source counts toward the quota too, until its feed ends or gets a
// viewer. A preview keeps no viewer slot, so nothing else limits how many sources its client starts.
func (r *Registry) OpenForPreview(ctx context.Context, v *proxy.Viewer, k StreamKey) (*Feed, error) {
	release, err := r.quotaOf(k.Path).acquire(ctx, v.Addr.Addr(), k)
	if err != nil {
		return nil, err
	}
	return r.openReserved(ctx, v, feedOpenRequest{StreamKey: k, allowance: release})
}

// openReserved opens a feed for v, which has its share of the pre-admission quota.
func (r *Registry) openReserved(ctx context.Context, v *proxy.Viewer, req feedOpenRequest) (*Feed, error) {
	isEdge := v.Peer && !v.OldProcess // no edge dials an old process, so it closes no loop
	req.forPeer, req.via = isEdge, v.Via
	req.isTentative = v.IsTentative && !req.IsResponse()
	f, err := r.open(ctx, req)
	if err == nil && f.IsGuarded() && (v.Peer || !f.isPlaying(v)) { // a player's renewals offer its credential
		f.offerCredential(req.credential)
	}
	switch {
	case IsLoginRefused(err):
		r.negative.demanded.Add(req.Path, time.Now())
	case err != nil:
	case isEdge && !f.canServePeer(ctx):
		err = &proxy.Refusal{Reason: proxy.PeerChain}
	case f.isOrphaned():
		err = &proxy.Refusal{Reason: proxy.NoOrigin}
	case !f.IsGuarded():
		err = f.CheckViewer(ctx, v)
	}
	return f, err
}

// feedOpenRequest holds the parameters for finding or creating a feed.
type feedOpenRequest struct {
	StreamKey
	forPeer   bool   // a new feed pulls from origins only
	via       string // the request's Via header
	allowance func() // releases the share that a new feed takes over; may be nil

	credential  Credential // of a new feed whose key has a marker
	needsQuery  bool       // the origin refuses the bare name
	isTentative bool       // see proxy.Viewer.IsTentative
}

func (req feedOpenRequest) queryLimit() int {
	if req.needsQuery {
		return maxLinks
	}
	return maxQueries
}

func (r *Registry) open(ctx context.Context, req feedOpenRequest) (*Feed, error) {
	f, isNew, err := r.acquire(ctx, req)
	if !isNew && req.allowance != nil {
		req.allowance()
	}
	if err != nil {
		return nil, err
	}
	if err := f.admitVia(ctx, req); err != nil { // never for a new feed
		return nil, err
	}
	defer f.Hold()()
	var start chan<- *Feed
	if isNew {
		start = r.start
	}
	silent, checks := f.silenceFor(req), f.silenceChecks()
	for err == nil {
		select {
		case start <- f:
			start = nil
		case <-f.opened:
			return f, f.awaitVerdict(ctx)
		case <-silent:
			err = ErrOriginsSilent
		case <-checks:
			if f.isSilent.Load() {
				f.extendGrace()
				return f, ErrOriginsSilent
			}
		case <-ctx.Done():
			err = proxy.Refused(ctx.Err())
		case <-r.draining:
			if f.IsOpen() {
				return f, nil
			}
			err = &proxy.Refusal{Reason: proxy.Draining}
		}
	}
	if start != nil { // it never ran
		f.fail(err)
		r.remove(f, nil)
	}
	return nil, err
}

// acquire finds or adds the feed of a request. If the path already has maxQueries feeds, it waits for those that are
// still opening, since one may fail and make room.
func (r *Registry) acquire(ctx context.Context, req feedOpenRequest) (f *Feed, isNew bool, err error) {
	for {
		f, isNew, err = r.findOrAdd(req)
		if !errors.Is(err, errQueryPending) {
			return f, isNew, err
		}
		select {
		case <-f.opened:
		case <-f.silenceChecks():
			if f.isSilent.Load() {
				return nil, false, ErrOriginsSilent
			}
		case <-ctx.Done():
			return nil, false, proxy.Refused(ctx.Err())
		}
	}
}

// findOrAdd returns the feed that req names, and registers a new one if necessary, without starting it. If the error is
// errQueryPending, f is another feed of the same path, and the caller must wait for it to finish opening.
func (r *Registry) findOrAdd(req feedOpenRequest) (f *Feed, isNew bool, err error) {
	isPublished := r.HasPublisher(req.Path)
	upstream, neighbors := r.cfg.Publishing.UpstreamOf(req.StreamKey)
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.find(req.StreamKey)
	switch {
	case old == nil:
	case old.extendGrace():
		if req.forPeer && old.mayBeWaitingForPeer() {
			return nil, false, &proxy.Refusal{Reason: proxy.PeerChain}
		}
		return old, false, nil
	case !old.isOpening() && old.isCached(old.err): // or is about to be
		return nil, false, old.err
	}
	if err := r.negative.get(req.StreamKey); err != nil && !isPublished && upstream == nil {
		return nil, false, err
	}
	if pending, err := r.makeRoom(req); err != nil {
		return pending, false, err
	}
	f = newFeed(r, req)
	if upstream != nil && f.IsInput() {
		f.leaveOrigins(upstream)
	} else if upstream != nil {
		f.Upstream, f.Neighbors = upstream, neighbors
	}
	r.feeds[f.Path] = append(slices.DeleteFunc(r.feeds[f.Path], func(o *Feed) bool { return o == old }), f)
	return f, true, nil
}

// These limit the feeds of one path, so that invented queries and host names cannot multiply the pulls.
const (
	maxQueries = 8  // with a query, for each host name
	maxHosted  = 64 // with a host name

	// If the origin refuses the bare name, each viewer may need a pull. These then replace the limits above.
	maxLinks     = 256
	maxNodeLinks = 1024 // of all paths
)

var (
	errTooManyQueries = errors.New("the path has too many streams with different queries")
	errQueryPending   = errors.New("other queries of the path are still opening")
)

// makeRoom checks that a new feed would exceed none of these limits. r.mu must be held.
func (r *Registry) makeRoom(req feedOpenRequest) (pending *Feed, err error) {
	k, host := req.StreamKey, req.Connect().Host
	if req.needsQuery {
		if r.countLinks() >= maxNodeLinks {
			return nil, &proxy.Refusal{Reason: proxy.TooMany, Err: errTooManyQueries}
		}
		return r.makeRoomAmong(k, maxLinks, func(o StreamKey) bool { return o.Query != "" && !o.IsInput() })
	}
	pending, err = r.makeRoomAmong(k, maxQueries, func(o StreamKey) bool {
		c := o.Connect()
		hasQuery := o.OriginQuery() != "" || c.AppSuffix != ""
		return hasQuery && !o.IsInput() && !o.isPersonal() && c.Host == host
	})
	if err != nil {
		return pending, err
	}
	return r.makeRoomAmong(k, maxHosted, func(o StreamKey) bool { return o.Connect().Host != "" && !o.isPersonal() })
}

// countLinks returns the number of feeds that count toward maxNodeLinks. r.mu must be held.
func (r *Registry) countLinks() (n int) {
	for _, feeds := range r.feeds {
		for _, f := range feeds {
			if f.needsQuery {
				n++
			}
		}
	}
	return n
}

// makeRoomAmong applies a limit to the path's feeds that count. It first ends those that have no viewers.
func (r *Registry) makeRoomAmong(k StreamKey, limit int, counts func(StreamKey) bool) (pending *Feed, err error) {
	if !counts(k) {
		return nil, nil
	}
	watched, opening := 0, 0
	for _, f := range r.feeds[k.Path] {
		switch {
		case f.StreamKey == k || !counts(f.StreamKey):
		case f.isOpening():
			opening++
			pending = f
		case !f.endIfIdle():
			watched++
		}
	}
	switch {
	case watched >= limit:
		return nil, &proxy.Refusal{Reason: proxy.TooMany, Err: errTooManyQueries}
	case watched+opening >= limit:
		return pending, errQueryPending
	}
	return nil, nil
}

// handoverTimeout is how long the origin connection in a SourceIsVODError stays open for a viewer to take over. The
// limit is needed because the viewer that requested the stream may have left.
const handoverTimeout = time.Second

func (r *Registry) runFeed(ctx context.Context, f *Feed) {
	defer proxy.Recover(f.Log, proxy.ScopeSource, func(error) { r.remove(f, nil) })
	err := f.pull(ctx)
	if !f.isOpening() {
		defer r.paths.release(f.Counters)
		f.end(ctx, err != nil)
		r.paths.collectInput(f)
		r.negative.logged.Remove(f.StreamKey)
		r.remove(f, nil)
		return
	}
	f.fail(err)
	isCurrent := r.remove(f, err)
	if stored, ok := errors.AsType[*SourceIsVODError](err); ok {
		if r.IsSource(f.Path) && !r.negative.isRepeated(f.StreamKey, proxy.NotLive) {
			r.cfg.Log.Warn(SourceIsRecording, zap.String("path", f.Path))
		}
		proxy.Sleep(ctx, r.HandoverTimeout)
		stored.Take().Close()
	} else if isCurrent {
		r.logFailure(f.StreamKey, err)
	}
}

// remove unregisters an ended feed and caches openErr, if any. It reports false if a newer feed has replaced f.
func (r *Registry) remove(f *Feed, openErr error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.feeds[f.Path], f)
	if i < 0 {
		return false
	}
	if r.feeds[f.Path] = slices.Delete(r.feeds[f.Path], i, i+1); len(r.feeds[f.Path]) == 0 {
		delete(r.feeds, f.Path)
	}
	if f.isCached(openErr) {
		r.negative.add(f.StreamKey, openErr)
	}
	return true
}

// isCached reports whether err is the error of a feed that is returned to later requests too. A place in a channel list
// may become free at any moment, and silent origins may get the stream. A denial of one viewer's
// credential says nothing about the next.
func (k StreamKey) isCached(err error) bool {
	if k.IsGuarded() && isDenial(err) {
		return false
	}
	return err != nil && !errors.Is(err, errListFull) && !errors.Is(err, ErrNotSent)
}

// logFailure logs why a feed could not be opened. Unknown paths and repeated reasons are logged at debug level, since
// clients invent paths, and retry a camera that is off. So are configured sources, whose state the tracker logs.
func (r *Registry) logFailure(k StreamKey, err error) {
	level, reason := zap.InfoLevel, proxy.Refused(err).Reason
	if r.negative.isRepeated(k, reason) || ReasonOf(err) == stream.NotFound ||
		r.States.Status(k.Path).State == stream.Failed {
		level = zap.DebugLevel
	}
	r.cfg.Log.Log(level, "cannot pull source", zap.String("path", k.Path), zap.Error(err))
}

// find returns the feed of k in any state, or nil. r.mu must be held.
func (r *Registry) find(k StreamKey) *Feed {
	for _, f := range r.feeds[k.Path] {
		if f.Query == k.Query {
			return f
		}
	}
	return nil
}

func (r *Registry) lookup(k StreamKey) *Feed {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.find(k)
}

// Active returns the feed of k if it has been opened, or nil. It never starts a pull.
func (r *Registry) Active(k StreamKey) *Feed {
	if f := r.lookup(k); f != nil && f.IsOpen() {
		return f
	}
	return nil
}

// AtPath returns the feeds of a path, in any state and with any query.
func (r *Registry) AtPath(path string) []*Feed {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.feeds[path])
}

// All returns all feeds, in any state.
func (r *Registry) All() []*Feed {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]*Feed, 0, len(r.feeds))
	for _, feeds := range r.feeds {
		all = append(all, feeds...)
	}
	return all
}

// Streams is like All, without the inputs.
func (r *Registry) Streams() []*Feed { return slices.DeleteFunc(r.All(), (*Feed).IsInput) }

// IsSource reports whether path is a configured source, a ladder with one, or a multicast group that clients may
// request.
func (r *Registry) IsSource(path string) bool {
	return r.origins.Source(path) || slices.ContainsFunc(r.Members(path), r.origins.Source)
}

// HasOrigins reports whether paths other than the configured sources may be live streams at an origin.
func (r *Registry) HasOrigins() bool { return r.catalog.HasOrigins() }

// Sources returns the paths of the configured sources.
func (r *Registry) Sources() []string { return r.origins.Sources() }

// Metadata returns the display name and the other metadata of the source at path. A ladder has its first member's.
func (r *Registry) Metadata(path string) source.Metadata {
	if members := r.Members(path); members != nil {
		path = members[0]
	}
	return r.sourceConfig(path).Metadata
}

// sourceConfig returns the configuration of the source at path, credentials included. It is zero if there is none.
func (r *Registry) sourceConfig(path string) source.Config {
	return source.Parse(r.catalog.SourceTarget(path))
}

// Converters returns the pool of processes that convert audio, which may be nil.
func (r *Registry) Converters() *ffmpeg.Pool { return r.cfg.Converters }
