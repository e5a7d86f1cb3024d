// Package splitter is the mode for live streams. It pulls each stream once, however many viewers it has, and serves
// it over RTSP, HLS, DASH, continuous HTTP and UDP. It also serves VOD assets over RTSP.
//
// This package only holds the options and the wiring. The core is internal/live, and the protocols are listed in
// internal/protocol; see ARCHITECTURE.md.
//
// Limits: 32 tracks per stream, and RTP packets of 65535 bytes over TCP and 1472 bytes over UDP.
package splitter

import (
	"context"
	"io"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/sys/moment"
	"weir/proxy/traffic/builtin"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/input/pull"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/derive"
	"weir/splitter/internal/output/election"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/protocol"
	"weir/splitter/internal/protocol/udp"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/timeshift/export"
	"weir/splitter/internal/transport/multicast"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/web"
)

// A Splitter is the proxy.Mode that serves live streams and VOD assets.
type Splitter struct {
	opt     Options
	env     *protocol.Dependencies
	pool    *flow.FanoutPool
	puller  *pull.Puller
	listing publish.Listing
	ladders ladderConfig
	servers *protocol.Servers

	exporter      *export.Exporter // nil unless CanTimeshift
	exportRules   atomic.Pointer[live.TimeshiftIndex]
	drainDeadline moment.Time
}

var (
	_ proxy.Mode            = (*Splitter)(nil)
	_ proxy.LivenessChecker = (*Splitter)(nil)
	_ proxy.Resolver        = (*Splitter)(nil)
	_ proxy.FastHandler     = (*Splitter)(nil)
)

// The types of Splitter.Status.
type (
	// Status is the splitter's part of the status JSON.
	Status = live.Status
	// FeedStatus describes a live stream, or a VOD asset that is played over RTSP.
	FeedStatus = live.FeedStatus
	// ReceptionStatus summarizes a viewer's RTCP receiver reports.
	ReceptionStatus = live.ReceptionStatus
)

// newSplitter returns a splitter, and binds its UDP ports.
func newSplitter(o Options, node builtin.Env, library *VODLibrary) (*Splitter, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	node.Log = node.Log.Named("splitter")
	env := &protocol.Dependencies{
		Env: node, Elector: election.NewSenderElector(node.Peers), Decoder: ffmpeg.NewDecoder(o.FFmpeg),
		Losses: netio.NewUDPDropCounters(node.Metrics), Start: o.Start, WriteTimeout: o.WriteTimeout,
		ReconnectTimeout: o.ReconnectTimeout,
		Linger:           o.Linger, Converters: ffmpeg.NewPool(ffmpeg.Find(o.FFmpeg), o.AudioConversions, node.Metrics),
		HasRelay: !o.lacksRelay, VOD: library,
	}
	env.Rules.Store(o.rules)
	pushes, _ := protocol.ParsePushes(o.Push) // validated above
	if err := setUpUDP(env, o, pushes); err != nil {
		return nil, err
	}
	s := &Splitter{opt: o, env: env, pool: flow.NewFanoutPool(runtime.GOMAXPROCS(0), int64(o.GOPCache))}
	s.pool.SetLogger(env.Log)
	s.puller = s.newPuller()
	env.Publishers = newHub(o, env, s.puller.Pull)
	feeds := live.RegistryConfig{
		Pull: env.Publishers.Pull, Check: s.puller.Check, Recheck: s.puller.Recheck,
		Publishing: env.Publishers, Converters: env.Converters,
		Pool: s.pool, Upstream: env.Upstream, Peers: env.Peers, Log: env.Log, Metrics: env.Metrics,
		Neighbors: env.Neighbors, Linger: o.Linger, IgnoreQuery: proxy.ParseQueryFilter(o.Ignore, ""),
		PastQuery: timeshift.Parameters, StableSSRC: env.Multicast != nil || len(pushes) > 0, Rules: env.Rules.Load,
		PlayerQuery: web.PlayerParameters, Timeout: o.Timeout, EarlyTimeout: o.earlyTimeout,
		Origins: env.Origins, Catalog: env.Catalog, Uplink: env.Uplink,
	}
	s.listing = publish.NewListing(env.Publishers, env.Peers)
	router := web.Config{
		Gate: env.Gate, Next: env.Next, NextFast: env.NextFast, Log: env.Log, Index: o.Index != "off",
		IsVOD: func(string) bool { return false }, Publishing: s.listing,
	}
	router.Posters, _ = web.ParsePosters(o.Posters) // both have been validated
	router.EmbedSites, _ = web.ParseEmbedSites(o.EmbedSites)
	if env.VOD != nil {
		env.VOD.EmbedSites = router.EmbedSites
		feeds.Channel, router.IsVOD, env.VOD.HasIndex = env.VOD.Channel, env.VOD.HasHTTPPath, router.Index
		router.Assets, router.Channels = env.VOD.Assets(), env.VOD.LinearChannels()
		feeds.LinearChannels = router.Channels
		if len(env.VOD.Folders()) > 0 {
			router.Folders = env.VOD
		}
	}
	env.Feeds = live.NewRegistry(feeds)
	env.Feeds.States.Alerts.Add(env.Feeds.BackupAlerts, env.Feeds.UnsharedAlerts, derive.Alerts(env.Feeds))
	s.changeLadders(func(c *ladderConfig) { c.configured = o.ABR })
	if env.VOD != nil {
		env.Feeds.AddStatusProvider(env.VOD)
		env.VOD.Converter = segmentaudio.New(env.Converters, env.Log)
		env.Feeds.States.Alerts.Add(env.VOD.Converter.Alerts)
	}
	if err := s.openArchive(); err != nil {
		env.UDP.Close()
		return nil, err
	}
	router.Feeds, env.Publishers.Feeds = env.Feeds, env.Feeds
	router.Timeshift = env.Timeshift
	env.Router = web.NewRouter(router)
	s.servers = protocol.NewServers(env, o.protocols)
	s.servers.Pushes.SetConfigured(pushes)
	return s, nil
}

func (s *Splitter) newPuller() *pull.Puller {
	o := s.opt
	open := func(ctx context.Context, l *proxy.Link, with live.OpenSourceOptions) (live.Source, error) {
		return s.servers.Open(ctx, l, with) // the servers are made later
	}
	return pull.New(pull.Config{
		Open: open, Transport: live.Transport(o.Transport), Timeout: o.Timeout, ReconnectTimeout: o.ReconnectTimeout,
		StartTimeout: o.startTimeout, FailbackDelay: o.Failback, Strict: o.Strict, HasAccessRules: s.hasAccessRules,
		OriginOf:     func(k live.StreamKey) func(string) bool { return s.env.Publishers.OriginOf(k) },
		BurstTimeout: o.burstTimeout,
	})
}

// hasAccessRules reports whether an anonymous viewer is refused any path.
func (s *Splitter) hasAccessRules() bool {
	return !s.env.Gate.May(&proxy.Viewer{}, "/") || s.env.Rules.Load().CanDeny()
}

// setUpUDP fills in the multicast groups and the unicast sockets.
func setUpUDP(env *protocol.Dependencies, o Options, pushes []push.Rule) (err error) {
	if o.Multicast != "" {
		env.Multicast = &protocol.MulticastConfig{
			Socket: multicast.SocketConfig{TTL: o.MulticastTTL, Interface: o.MulticastInterface}, Elector: env.Elector,
		}
		if env.Multicast.Groups, err = multicast.ParseGroups(o.Multicast); err != nil {
			return err
		}
		for _, p := range pushes {
			if group, ok := udp.GroupOf(p.Target); ok {
				env.Multicast.Reserved = append(env.Multicast.Reserved, group)
			}
		}
	}
	if o.UDP != "" {
		env.UDP, err = netio.ListenUDP(env.Estate, o.UDP, env.Losses)
	}
	return err
}

// Run implements proxy.Part. When ctx is done, the remaining RTSP viewers get an RTCP BYE, which takes a second at
// most. Run then writes the pending exports; see SetDrainDeadline.
func (s *Splitter) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	core, stop := context.WithCancel(context.WithoutCancel(ctx)) // outlives the protocols
	defer stop()
	wg.Go(func() { s.pool.Run(core, func() flow.DatagramBatch { return netio.NewBatch(s.env.UDP) }) })
	archive, stopArchive := context.WithCancel(context.WithoutCancel(ctx))
	wg.Go(func() {
		defer stopArchive() // the recorder of a feed writes its last segment when that ends
		s.env.Feeds.Run(core)
		s.finishExports()
	})
	wg.Go(func() { s.listing.Run(core) })
	if s.env.VOD != nil {
		wg.Go(func() { s.env.VOD.Run(core) })
	}
	if s.env.Timeshift != nil {
		wg.Go(func() { s.env.Timeshift.Run(archive) })
	}
	if s.exporter != nil {
		wg.Go(func() { s.exporter.Run(archive) })
	}
	wg.Go(func() { s.env.Elector.Run(core) })
	wg.Go(func() { <-ctx.Done(); s.env.Feeds.Drain() })
	s.servers.Run(ctx)
	s.env.UDP.Close()
	return nil
}

// ServeHTTP implements proxy.Handler.
func (s *Splitter) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.env.Router.ServeHTTP(w, r) }

// ServeRTSP implements proxy.Handler.
func (s *Splitter) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) {
	s.servers.RTSP.ServeRTSP(ctx, c)
}

// Listeners returns the listeners of the splitter's protocols other than HTTP and RTSP.
func Listeners() []proxy.ListenerSpec { return protocol.Listeners() }

// Protocols returns the servers by proxy.ListenerSpec.Protocol.
func (s *Splitter) Protocols() map[string]proxy.ProtocolServer { return s.servers.ByProtocol }

// Yield releases what the new process of an upgrade needs, and returns once that process can take it.
func (s *Splitter) Yield() {
	s.env.Publishers.Yield()
	s.servers.Pushes.Yield()
	s.env.Timeshift.Yield()
	if s.exporter != nil {
		s.exporter.Yield()
	}
}

// Hit implements proxy.FastHandler.
func (s *Splitter) Hit(p *proxy.FastRequest) *proxy.FastResponse { return s.env.Router.Hit(p) }

// Resolve implements proxy.Resolver.
func (s *Splitter) Resolve(method, path string) proxy.Route {
	return s.env.Router.Resolve(method, path)
}

// Precedence reports whether the stream of a route is known, and whether an origin's file at its URL comes first.
func (s *Splitter) Precedence(route proxy.Route) (isKnown, mayBeFile bool) {
	return s.env.Router.Precedence(route)
}

// Ping implements proxy.LivenessChecker.
func (s *Splitter) Ping() { s.env.Feeds.Ping() }

// Status implements proxy.Part. It returns a Status.
func (s *Splitter) Status() any { return s.env.Feeds.Status() }

// Ready implements proxy.Part. A splitter is ready without an origin, since it pulls on demand.
func (s *Splitter) Ready() error {
	for _, f := range s.env.Feeds.Streams() {
		if f.State() == live.Away {
			return alert.SourceAway.Wrap(proxy.DegradedError("source of " + f.Path + " is away"))
		}
	}
	return nil
}

// Feeds reports whether the stream at path is being pulled from an origin. During an upgrade, the new process takes
// such streams from this one.
func (s *Splitter) Feeds(path string) bool {
	return slices.ContainsFunc(s.env.Feeds.AtPath(path), (*live.Feed).IsUpFromOrigin)
}

// OwnPulls returns the IDs, as for Segments, of the streams that this process pulls: true from their origins, and false
// from other edges.
func (s *Splitter) OwnPulls() map[string]bool {
	ids := map[string]bool{}
	for _, f := range s.env.Feeds.Streams() {
		if isOwn := f.IsPulledFromOrigin(); isOwn || f.Peer() != "" {
			ids[f.ID()] = isOwn
		}
	}
	return ids
}

// Leave hands the streams that this edge pulls, and their HLS and DASH segments, over to other edges of the cluster.
// It returns when that is done, after twelve seconds at most. Viewers stay connected.
func (s *Splitter) Leave(ctx context.Context) {
	s.ReleaseExclusive(ctx)
	s.env.Feeds.Leave(ctx)
}

// ReleaseExclusive closes the sessions at sources that allow no second one, and leaves them to the next edge or
// process. The old process of an upgrade calls it when its last viewer has left.
func (s *Splitter) ReleaseExclusive(ctx context.Context) { s.env.Feeds.ReleaseExclusive(ctx) }

// LeaveShared is Leave for the old process of an upgrade. It hands over only the published streams and ladders that
// other edges have too, and returns after three seconds at most.
func (s *Splitter) LeaveShared(ctx context.Context) { s.env.Feeds.LeaveShared(ctx) }

// AwaitNewProcess waits until the new process of an upgrade has fetched the HLS and DASH segments of all streams that
// have players, and has its own sessions at the sources, for ten seconds at most.
func (s *Splitter) AwaitNewProcess(ctx context.Context) { s.env.Feeds.AwaitNewProcess(ctx) }

// Segments returns a function that writes a stream's HLS and DASH segments for the new process of an upgrade, which
// then packages the stream. It returns nil if the stream has no packager. id is the path, "?" and the query, or
// names a state that belongs to no feed.
func (s *Splitter) Segments(id string) func(io.Writer) error {
	if o := s.env.Feeds.Transferable(id); o != nil {
		return o.Transfer
	}
	return s.servers.States[id]
}

// FanoutDelay returns how long live media has been waiting to be sent. s may be nil.
func (s *Splitter) FanoutDelay() time.Duration {
	if s == nil {
		return 0
	}
	return s.pool.Delay()
}
