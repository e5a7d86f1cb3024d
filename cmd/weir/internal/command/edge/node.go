package edge

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/admission"
	"weir/cache"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/chain"
	"weir/cmd/weir/internal/node/channellist"
	"weir/cmd/weir/internal/node/dashboard"
	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/service"
	"weir/cmd/weir/internal/node/state"
	"weir/cmd/weir/internal/node/webhook"
	"weir/passthrough"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/monitor/access"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/outcome"
	"weir/proxy/server/admin"
	"weir/proxy/server/cluster"
	"weir/proxy/server/front"
	"weir/proxy/sys/udp"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
	"weir/proxy/traffic/roster"
	"weir/proxy/traffic/uplink"
	"weir/splitter"
)

// interruptDrainTimeout is how long viewers may stay after Ctrl-C.
const interruptDrainTimeout = 3 * time.Second

// PartNames lists the parts of an edge besides its modes, and the other first path elements of the admin API. A mode
// is a part, and cannot have one of these names.
var PartNames = []string{
	"access-log", "admin", "admission", "cluster", "discovery", "front", "m3u", "origins", "roster", "webhooks",
	"api", "config", "dashboard", "debug", "healthz", "livez", "log", "metrics", "readyz", "upgrade",
}

// A Node is one edge server. It holds the server's components and the state for configuration reloads and binary
// upgrades.
type Node struct {
	log                      *zap.Logger
	Admin                    *admin.Admin
	api                      *api.Server // built after Admin, whose summary it serves
	Front                    *front.Front
	admission                *admission.Gate
	proxied                  *manifest.Index
	balancer                 *origin.Balancer
	chain                    *chain.Chain
	splitter                 *splitter.Splitter // nil if it is not in -mode
	cache                    *cache.Cache       // likewise
	relay                    *passthrough.Relay // likewise
	outcomes                 *outcome.Recorder
	alerts                   alert.Registry
	store                    *state.Store
	isRestored               bool              // restoreState has read the files, which may now be replaced
	syncMu                   sync.Mutex        // serializes syncMap, including its I/O
	adminToken               string            // for the admin API of an old process
	Peers                    *cluster.Cluster  // nil without a cluster
	peerUpstream             *cluster.Upstream // fetches through the edge that owns a path; nil unless edges share
	shared                   *replicated.Map   // sources and bans of the whole cluster; nil without cluster keys
	roster                   *roster.Roster    // viewers of the whole cluster; likewise
	Parts                    []admin.NamedPart // in start order, without the admin API
	lists                    *channellist.Loader
	unseen                   unseenEdges
	initialLists             channellist.Options
	reloader                 *configReloader
	rules                    atomic.Pointer[api.RuleConfig] // the reloader replaces them
	discovery                *originDiscovery               // nil without a cluster
	drainDelay, drainTimeout time.Duration
	Metrics                  *prometheus.Registry
	startFields              []zap.Field // of the first log line
	*binaryUpgrader
}

// New builds all parts and binds their sockets, but starts nothing. It returns all configuration errors together.
func New(c *Config, log *zap.Logger, level zap.AtomicLevel) (*Node, error) {
	upgrader, err := newBinaryUpgrader(c.inherited)
	if err != nil {
		return nil, err
	}
	reg := service.NewRegistry()
	reg.MustRegister(proxy.PanicMetrics())
	n := &Node{
		log: log, drainDelay: c.Front.DrainDelay, drainTimeout: c.Front.DrainTimeout, Metrics: reg,
		adminToken: c.admin.Token, binaryUpgrader: upgrader, alerts: alert.Registry{Log: log},
	}
	env := proxy.Env{
		Next: proxy.Refuse, Gate: proxy.Open, Peers: proxy.Alone, Log: log, Metrics: reg, Estate: c.inherited,
	}
	if err := c.validate(); err != nil || c.parseErr != nil {
		bare := builtin.Env{Env: env, Origins: proxy.NoOrigins{}, Uplink: uplink.New()}
		modeErr := n.addModes(c, modeEnv{Env: bare}) // only to collect the modes' errors
		return nil, errors.Join(c.locate(errors.Join(err, modeErr)), c.parseErr)
	}
	c.withholdFiles()
	n.rules.Store(c.ruleConfig())
	if err := n.addCluster(c, &env); err != nil {
		return nil, err
	}
	if err := n.addAdmission(c, &env); err != nil {
		return nil, c.locate(err)
	}
	balancer, library, err := n.addOrigins(c)
	if err != nil {
		return nil, err
	}
	env.Upstream = library
	c.rules.Aliases = new(n.ruleAliases(library))
	n.addEvents(c, balancer.Streams().Events)
	parts := builtin.Env{
		Env: env, Origins: balancer, Catalog: balancer, Uplink: balancer.Uplink(), Recorder: n.outcomes,
	}
	if err := n.addModes(c, modeEnv{parts, library}); err != nil {
		return nil, c.locate(err)
	}
	n.chain.LogSlowModes(log)
	if !slices.Equal(c.modeChain(), []string{"cache"}) {
		udp.WarnIfBuffersCapped(log)
	}
	library.ReadThrough(n.chain)
	handler := n.admission.Wrap(n.chain.Handler(), n.chain.Resolver())
	if err := n.addFront(c, handler, env.Gate, balancer); err != nil {
		return nil, err
	}
	if err := n.addAdmin(c, balancer, library, level); err != nil {
		return nil, err
	}
	c.inherited.CloseUnused()
	n.startFields = n.describe(c)
	n.store.RemoveTempFiles(n.log)
	return n, nil
}

// addAdmission builds admission control and the recorder of outcomes, and adds both to env.
func (n *Node) addAdmission(c *Config, env *proxy.Env) (err error) {
	n.proxied = manifest.NewIndex()
	n.admission, err = admission.New(admission.Config{
		Options: *c.Admission, Trusted: c.Front.Trusted(), Certificates: c.Front.ClientCA != "", Peers: env.Peers,
		Edge: n.peerAddrMatcher(), Roster: n.roster, Alerts: &n.alerts, Metrics: n.Metrics, Log: n.log,
		Streams: n.proxied, Handover: n.admissionHandover(),
		Rules:       func() *httprule.Set { return n.rules.Load().Set },
		FanoutDelay: func() time.Duration { return n.splitter.FanoutDelay() }, // the splitter needs the gate
	})
	if err != nil {
		return err
	}
	if c.canPublish() && !n.admission.HasCredentials() {
		n.log.Warn("anyone who can reach this node may publish; require credentials with -admission.users, " +
			"-admission.keys, -admission.jwt or -admission.hook")
	}
	if err := n.addOutcomes(c); err != nil {
		return err
	}
	env.Gate, env.Next = n.outcomes.Gate(n.admission), n.outcomes.NotFound()
	n.Parts = append(n.Parts, admin.NamedPart{Name: "admission", Part: n.admission})
	return nil
}

// addOrigins builds the origin balancer and the VOD library on top of it. In a cluster, it adds origin discovery and
// the upstream that fetches through other edges.
func (n *Node) addOrigins(c *Config) (*origin.Balancer, *splitter.VODLibrary, error) {
	origins := *c.Origins
	origins.Streams, origins.IsStarved = n.proxied, n.admission.IsStarved
	origins.IsClustered = n.Peers != nil
	origins.Optional = c.vod.HasOwnSources() || c.canPublish() || c.expectsAPISources() || c.hasOnlyCustomModes()
	balancer := origin.NewBalancer(origins, n.Metrics, n.log)
	n.balancer = balancer
	balancer.Streams().Alerts = &n.alerts
	balancer.PlaylistOffsets().Edge = n.name()
	balancer.Uplink().Register(n.Metrics)
	n.Parts = append(n.Parts, admin.NamedPart{Name: "origins", Part: balancer})
	n.lists, n.initialLists = channellist.New(balancer.SetListedSources, n.log), *c.lists
	n.Parts = append(n.Parts, admin.NamedPart{Name: "m3u", Part: n.lists})
	c.vod.MemoryBudget = c.memoryBudget()
	library, err := splitter.NewVOD(*c.vod, balancer, n.log)
	if err != nil {
		return nil, nil, err
	}
	library.OriginMetrics = balancer.OriginMetrics()
	if n.Peers != nil {
		n.peerUpstream = n.Peers.Upstream(library, balancer, library.IsLocal)
	}
	n.shareChecks(balancer)
	if n.Peers == nil {
		return balancer, library, nil
	}
	balancer.ExpectDiscovery()
	n.discovery = newOriginDiscovery(n.Peers, balancer, n.log)
	n.discovery.hasRelay = slices.Contains(c.modeChain(), "passthrough")
	n.Parts = append(n.Parts, admin.NamedPart{Name: "discovery", Part: n.discovery})
	n.discovery.inherit(n.handed.Found)
	n.alerts.Add(n.discovery.alerts)
	return balancer, library, nil
}

// addFront binds the listeners for viewers, and advertises them to the cluster.
func (n *Node) addFront(c *Config, h proxy.Handler, gate proxy.Admitter, balancer *origin.Balancer) (err error) {
	cfg := front.Config{
		Options: *c.Front, Handler: h, Gate: gate, Estate: c.inherited, Metrics: n.Metrics,
		Waits: func() bool { return n.discovery.isAwaitingFirst() || n.admission.IsDraining() }, Log: n.log,
		CanPublish: c.canPublish(), Rules: c.rules, Roster: n.roster, PublicAddress: c.public.URL(),
		Priority: n.admission, Resolver: n.chain.Resolver(), Recorder: n.outcomes,
		TakesPathTokens: n.admission.TakesPathTokens,
		FallbackOf:      balancer.FallbackOf,
		Ready:           func() error { return n.Admin.Ready() }, // the admin API is built later
	}
	if n.Peers != nil {
		cfg.Peer = n.Peers.VerifyPeerToken
		cfg.PeerRTSP, cfg.PeerHTTP = n.Peers.PeerListeners()
	}
	if n.splitter != nil {
		cfg.Servers = n.splitter.Protocols()
		cfg.Listeners = n.splitter.UncountedListeners
	}
	n.Front, err = front.New(cfg)
	if err != nil {
		return err
	}
	if rtsp, ok := n.Front.RTSPAddr().(*net.TCPAddr); ok && n.splitter != nil {
		n.splitter.SetRTSPPort(rtsp.Port)
	}
	if n.roster != nil {
		urls := c.redirect.WithListener("rtsp", n.Front.RTSPAddr())
		n.roster.SetURLs(urls.WithListener("rtsps", n.Front.RTSPSAddr()))
	}
	n.Parts = append(n.Parts, admin.NamedPart{Name: "front", Part: n.Front})
	return n.advertiseListeners()
}

// addEvents names the node in its events, and adds the webhooks.
func (n *Node) addEvents(c *Config, events *event.Log) {
	events.Node = n.name()
	webhooks := webhook.New(*c.webhooks, events, n.Metrics, n.log)
	if len(c.webhooks.URLs) > 0 {
		n.Parts = append(n.Parts, admin.NamedPart{Name: "webhooks", Part: webhooks})
	}
}

// addAdmin binds the admin API. It comes last, because it serves the status of all other parts.
func (n *Node) addAdmin(
	c *Config, balancer *origin.Balancer, library *splitter.VODLibrary, level zap.AtomicLevel,
) (err error) {
	n.store, err = c.openStore(n.log)
	if err != nil {
		return err
	}
	n.store.Withhold()
	if err := n.addReloader(c, balancer, level); err != nil {
		return err
	}
	if err := n.addSharedState(c); err != nil {
		return err
	}
	if err := n.restoreState(); err != nil {
		return err
	}
	operator := nodeOperator{n.admission, n.syncBan, n.older}
	admissionRoutes := http.StripPrefix("/admission", n.admission.Routes(operator))
	routes := map[string]http.HandlerFunc{
		api.Prefix + "/":    func(w http.ResponseWriter, r *http.Request) { n.api.ServeHTTP(w, r) },
		"/admission/":       admissionRoutes.ServeHTTP,
		"GET /origins/list": func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, balancer.Status()) },
		"POST /upgrade":     n.serveUpgrade,
	}
	dashboard.AddRoutes(routes)
	n.Admin, err = admin.New(*c.admin, admin.Config{
		Parts: n.Parts, Level: level, Metrics: n.Metrics, Version: c.Version, Estate: c.inherited, Log: n.log,
		Routes: routes, Middleware: n.changes.wrap, ProxyProtocol: c.Front.Balancers(), IsDrained: n.admission.IsDraining,
	})
	if err != nil {
		return err
	}
	n.Metrics.MustRegister(n.Admin)
	cfg := api.Config{
		Admin: n.Admin, Operator: operator, Balancer: balancer, Sources: n.reloader, VOD: library,
		Settings: n.reloader.settings, Lists: n.lists.Lists, Metrics: n.Metrics,
		Gate: n.admission, RecordToken: n.recordToken, DisconnectPublisher: n.disconnectPublisher, Pushes: n.reloader,
		SetLadder: n.reloader.setLadder, Public: c.public, CertificateName: n.Front.CertificateName,
		KeepsState: n.store.IsSaving, Modes: c.modeChain(), Rules: n.rules.Load, Outcomes: n.outcomes,
		DrainEverywhere: n.drainEverywhere, OriginSessions: n.originSessions, CustomModes: c.customChain(),
		Chain: n.chain, Splitter: n.splitter, Cache: n.cache, Relay: n.relay, Members: n.Peers,
		Reload: n.reloader.reloadForAPI,
	}
	for _, l := range n.allListeners(c) {
		if addr := l.addrPort(); addr.IsValid() {
			cfg.Listeners = append(cfg.Listeners, api.ViewerListener{Scheme: l.proto, Addr: addr})
		}
	}
	if n.shared != nil {
		cfg.Cluster, cfg.Roster, cfg.Bans = n.Peers, n.roster, sharedBans{n.shared}
		routeAdmissionControl(n.Peers, admissionRoutes, n.changes)
	}
	n.api = api.New(cfg)
	n.alerts.Add(n.configAlerts, n.store.Alerts, library.Alerts, c.unusedOriginAlerts(balancer))
	n.alerts.Add(n.admission.Alerts, balancer.Alerts)
	if n.Peers != nil {
		n.alerts.Add(n.Peers.Alerts)
	}
	if n.cache != nil {
		n.alerts.Add(n.cache.Alerts)
	}
	return nil
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

// Run runs the edge until a signal arrives, ctx is done, a part fails or a new process takes over. Only SIGTERM leaves
// time for load balancers to notice and for viewers to finish. A second signal returns [cli.ErrAborted] at once, with
// parts still running.
func (n *Node) Run(ctx context.Context, signals <-chan os.Signal) error {
	base := context.WithoutCancel(ctx)
	serving, stopServing := context.WithCancel(base)
	defer stopServing()
	defer n.store.Close()
	for _, p := range n.older {
		go p.watchExit() // until either process exits
	}
	defer n.inheritPublishers()()
	go service.OnHangup(serving, n.handleHangup, n.log)
	go service.OnSignal(serving, n.handleUpgradeSignal, upgradeSignals...)
	n.log.Info("starting weir", n.startFields...)
	if n.dashboardURL() == "" {
		n.log.Warn("the dashboard and commands such as weir drain are off, because -admin is not a loopback " +
			"address; set -admin.token, or leave -admin alone and check /.well-known/weir/readyz on the HTTP port")
	}
	if err := n.loadState(ctx); err != nil {
		return err
	}
	lead, err := n.serveOlder()
	if err != nil {
		return err
	}
	parts := service.Start(ctx, n.Admin, n.deferGossip(n.Parts), n.log)
	go n.api.Run(serving)
	defer cli.Spawn(serving, n.shareUplink)()
	defer cli.Spawn(serving, n.store.Run)()
	defer cli.Spawn(serving, n.shareOffsets)()
	defer cli.Spawn(serving, n.reloader.watch)()
	n.inherited.ReportReady(nil)
	leading, stopLeading := context.WithCancel(serving)
	defer stopLeading()
	go lead(leading)
	if n.inherited.IsSuccessor() {
		go n.catchUp(serving)
		go service.FeedWatchdog(serving, n.Admin.Live, n.log)
	} else {
		go service.NotifySystemd(serving, n.Admin.Live, n.log)
	}
	isGraceful := false
	select {
	case sig := <-signals:
		isGraceful = sig != os.Interrupt
		n.log.Info("draining", zap.Stringer("signal", sig))
	case <-ctx.Done():
	case successor := <-n.successors:
		// Ignore SIGHUP and the upgrade signals from now on. Their handlers are about to stop, and the default action
		// would kill the process.
		go service.OnSignal(base, func() {}, append([]os.Signal{syscall.SIGHUP}, upgradeSignals...)...)
		stopServing()
		return n.handOver(successor, parts, signals)
	case err = <-parts.Failed():
		n.log.Error("a component failed; shutting down", zap.Error(err))
	}
	stopLeading() // its claims would hide that this edge is leaving
	if n.roster != nil {
		n.roster.Leave()
	}
	if n.inherited != nil {
		go n.stopLateSuccessor(serving)
	}
	notice := n.drainDelay
	if !isGraceful {
		notice = 0
		n.Front.SetDrainTimeout(interruptDrainTimeout)
	} else {
		n.prepareDrain(base, parts)
	}
	defer n.saveThumbnails()
	return errors.Join(err, parts.Shutdown(notice, signals))
}

// prepareDrain sets up what a graceful shutdown does besides stopping the parts.
func (n *Node) prepareDrain(ctx context.Context, parts *service.Group) {
	deadline := time.Now().Add(n.drainDelay + n.drainTimeout)
	parts.BeforeAdminStops = func() { n.older.outlive(n.Admin.Addr(), deadline) }
	if n.splitter != nil {
		parts.DuringNotice = func() { n.splitter.Leave(ctx) }
		n.splitter.SetDrainDeadline(deadline)
	}
}

// listLoadTimeout is how long a start or a reload waits for channel lists. Slower ones load in the background.
const listLoadTimeout = 3 * time.Second

// loadState gets the thumbnails and the channel lists, and in an upgrade the rest of what the old process has not
// passed at the start.
func (n *Node) loadState(ctx context.Context) error {
	n.loadThumbnails(ctx)
	if !n.inherited.IsSuccessor() {
		n.lists.Configure(n.initialLists, listLoadTimeout)
		return nil
	}
	if !n.handed.IsFrozen {
		return errors.New("the running process is too old for weir upgrade; restart the edge")
	}
	n.inheritVerdicts(ctx)
	return n.inheritLists(ctx)
}

// addOutcomes builds the recorder of how requests end, and the access log if one is configured. The log starts before
// the parts that serve viewers and so stops after them, which lets it record the last viewers.
func (n *Node) addOutcomes(c *Config) error {
	cfg := outcome.Config{
		Edge: n.name(), Metrics: n.Metrics, StreamOf: n.admission.StreamOf,
		PlayingSince: n.admission.PlayingSince, RecordSendTime: n.admission.RecordSendTime,
		IsStreaming: n.admission.IsStreaming, NoteGone: n.proxied.NoteGone,
		LiveSegmentDuration: n.proxied.LiveSegmentDuration,
	}
	if c.access.File != "" {
		l, err := access.New(*c.access, os.Stdout, n.log)
		if err != nil {
			return err
		}
		n.Parts = append(n.Parts, admin.NamedPart{Name: "access-log", Part: l})
		cfg.Log = l.Add
	}
	n.outcomes = outcome.New(cfg)
	return nil
}

// name returns the edge's name in its cluster, or else that of its host.
func (n *Node) name() string {
	if n.Peers != nil {
		return n.Peers.Name()
	}
	name, _ := os.Hostname()
	return name
}

// describe returns log fields for the version, every listener that is enabled, and the place of the state.
func (n *Node) describe(c *Config) []zap.Field {
	fields := []zap.Field{zap.String("version", c.Version), zap.Stringer("admin", n.Admin.Addr())}
	for _, l := range n.allListeners(c) {
		if l.addr != nil {
			fields = append(fields, zap.Stringer(l.proto, l.addr))
		}
	}
	for _, mode := range c.modeChain() {
		if f := c.Flags.Lookup(mode + ".udp"); f != nil && f.Value.String() != "" {
			fields = append(fields, zap.Stringer(mode+"_udp", f.Value))
		}
	}
	if n.Peers != nil {
		fields = append(fields, zap.String("gossip", c.cluster.Listen))
	}
	fields = append(fields, zap.String("modes", strings.Join(c.modeChain(), ",")),
		zap.String("dashboard", cmp.Or(n.dashboardURL(), "off")))
	return append(fields, zap.String("state", cmp.Or(n.store.Path(), "not kept")))
}

// dashboardURL returns where this machine reaches the dashboard, or "" if the admin API serves only health checks.
func (n *Node) dashboardURL() string {
	addr, ok := n.Admin.Addr().(*net.TCPAddr)
	switch {
	case !ok, n.adminToken == "" && !addr.IP.IsLoopback():
		return ""
	case addr.IP.IsUnspecified():
		return "http://localhost:" + strconv.Itoa(addr.Port) + "/"
	}
	return "http://" + addr.String() + "/"
}

// A listenerAddr is the address of one of the edge's listeners for viewers.
type listenerAddr struct {
	proto string
	addr  net.Addr // nil if disabled
}

// addrPort returns the zero value for a listener that is disabled.
func (l listenerAddr) addrPort() netip.AddrPort {
	switch addr := l.addr.(type) {
	case *net.TCPAddr:
		return addr.AddrPort()
	case *net.UDPAddr:
		return addr.AddrPort()
	}
	return netip.AddrPort{}
}

// allListeners is like listeners, with those of the other protocols.
func (n *Node) allListeners(c *Config) []listenerAddr {
	all := n.listeners()
	for _, l := range c.Front.Protocols {
		all = append(all, listenerAddr{l.Name, n.Front.Addr(l.Name)})
	}
	return all
}

// listeners returns the listeners for HTTP and RTSP.
func (n *Node) listeners() []listenerAddr {
	return []listenerAddr{
		{"rtsp", n.Front.RTSPAddr()}, {"http", n.Front.HTTPAddr()},
		{"rtsps", n.Front.RTSPSAddr()}, {"https", n.Front.HTTPSAddr()},
	}
}
