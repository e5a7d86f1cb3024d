package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/admission/credentials"
	"weir/admission/internal/shed"
	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/sys/hashlru"
	"weir/proxy/sys/host"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
	"weir/proxy/traffic/roster"
)

// Config holds the options and dependencies of a [Gate].
type Config struct {
	Options
	// Certificates reports that the listener verifies client certificates. A verified certificate then counts as a
	// credential, and clients without one need another.
	Certificates bool
	Trusted      []netip.Prefix // load balancers and proxies; exempt from bans and per-client connection limits
	// Edge reports whether an address belongs to a node of the cluster. It may be nil. Like Trusted addresses, those
	// are exempt from bans and per-client connection limits, as are viewers that share an address with a node. Edge is
	// called for each connection and must be fast. Its argument is unmapped and has no zone.
	Edge    func(netip.Addr) bool
	Peers   proxy.Peers
	Metrics prometheus.Registerer
	Log     *zap.Logger
	Alerts  *alert.Registry // may be nil
	Roster  *roster.Roster  // nil outside a cluster with keys
	Streams *manifest.Index // that of the modes; may be nil

	// Rules returns the value of -rule. It may be nil.
	Rules func() *httprule.Set
	// FanoutDelay returns how long live media has been waiting to be sent. It may be nil.
	FanoutDelay func() time.Duration
	// Handover is that of the old process of an upgrade, and otherwise nil.
	Handover *Handover
}

// A Gate performs admission control for a node. It implements proxy.Admitter and proxy.Part.
type Gate struct {
	o           Options
	log         *zap.Logger
	alerts      *alert.Registry
	peers       proxy.Peers
	current     atomic.Pointer[reloadablePolicy] // replaced by Configure
	changed     chan struct{}                    // signals a new policy; capacity 1
	bans        *banTable
	manualBans  manualBans
	tokens      tokenTable
	draining    atomic.Bool // set through the admin API
	connections *connLimiter
	shedder     *shed.Shedder
	next        proxy.Handler      // the argument of Wrap
	handler     *reloadableHandler // the result of Wrap; nil before it is called
	resolver    proxy.Resolver     // may be nil
	streams     *proxiedStreams
	slots       *viewerSlotTable
	refusals    refusalCounter
	waits       prometheus.Histogram
	pages       sync.Map                       // the *pageRequest of each *proxy.Viewer that has one in progress
	knownPages  *hashlru.Map[string, struct{}] // by path; see isRefusedChannel
	roster      *roster.Roster                 // may be nil
	redirects   redirectTable
	requests    *requestLimiter
	sessions    whepSessions

	encoders, checkers *lru.Cache[netip.Addr, struct{}] // the clients that have published, or sent a health check
	handshakeWaits     *lru.Cache[netip.Addr, time.Duration]
	handover           Handover
	handoverEnd        time.Time
}

var (
	_ proxy.Admitter        = (*Gate)(nil)
	_ proxy.Part            = (*Gate)(nil)
	_ proxy.LivenessChecker = (*Gate)(nil)
)

// New returns a Gate. It reads the files that the options name, and starts nothing. The error lists every invalid
// option with its flag.
func New(cfg Config) (*Gate, error) {
	g := &Gate{
		o: cfg.Options, log: cfg.Log.Named("admission"), peers: cfg.Peers,
		changed: make(chan struct{}, 1), alerts: cfg.Alerts,
	}
	g.o.certificates, g.o.trusted = cfg.Certificates, cfg.Trusted
	g.o.rules = cfg.Rules
	r, err := newPolicy(&g.o, nil, g.log)
	if err != nil {
		return nil, err
	}
	g.current.Store(r)
	exempt := newLimitExemptAddrs(cfg.Trusted, cfg.Edge)
	g.manualBans.exempt = exempt
	g.bans = newBanTable(g.o.Ban, exempt, g.log)
	g.connections = newConnLimiter(g.o.connLimits(host.OpenFileLimit(), host.Memory()), exempt)
	g.slots = newSlotTable(&g.o, g.checkNewViewer)
	g.shedder = newShedder(&cfg, g.slots)
	g.connections.hasFreeMemory = g.shedder.HasFreeMemory
	g.encoders, _ = lru.New[netip.Addr, struct{}](maxPrioritized) // fails only for size 0
	g.checkers, _ = lru.New[netip.Addr, struct{}](maxPrioritized)
	g.handshakeWaits, _ = lru.New[netip.Addr, time.Duration](maxPrioritized)
	g.knownPages = hashlru.New[string, struct{}](maxKnownPages)
	g.requests, g.sessions = newRequestLimiter(), newWHEPSessions()
	g.inherit(cfg.Handover)
	g.slots.index = cmp.Or(cfg.Streams, g.slots.index)
	g.streams = newProxiedStreams(g.slots.index)
	if cfg.Roster != nil {
		g.joinRoster(cfg.Roster)
	}
	g.registerMetrics(cfg.Metrics)
	if open := g.o.credentials().Warnings(); len(open) > 0 {
		g.log.Warn("JWT settings are permissive", zap.Strings("open", open))
	}
	return g, nil
}

// Wrap returns next with the admission middleware around it. The middleware passes tokens on to segment requests, paces
// downloads, parses playlists to group their URLs into streams, and refuses live content to viewers that may only play
// recordings. Check identifies the stream of each HTTP request with resolver, which may be nil.
//
// The result is a proxy.FastHandler if next is one.
func (g *Gate) Wrap(next proxy.Handler, resolver proxy.Resolver) proxy.Handler {
	g.next, g.resolver = next, resolver
	g.handler = &reloadableHandler{disconnected: g.releaseContinuous}
	m := newMiddleware(next, &g.o, g.streams, g)
	g.handler.current.Store(m)
	if m.hitter != nil {
		return reloadableFastHandler{g.handler}
	}
	return g.handler
}

// Run implements proxy.Part.
func (g *Gate) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { g.runPolicy(ctx) })
	wg.Go(func() { g.shedder.Run(ctx) })
	if g.o.Cluster == "sum" && g.peers != proxy.Alone {
		boot := rand.Uint64()
		wg.Go(func() { g.restartOnPanic(ctx, func() { g.slots.gossip(ctx, g.peers, boot) }) })
		wg.Go(func() { g.restartOnPanic(ctx, func() { g.bans.gossip(ctx, g.peers, boot) }) })
	}
	g.refreshRoom()
	tick, recheck := time.NewTicker(sampleInterval), time.NewTicker(recheckInterval)
	defer tick.Stop()
	defer recheck.Stop()
	for {
		select {
		case <-ctx.Done():
			wg.Wait()
			return nil
		case now := <-tick.C:
			g.slots.sample(now)
		case <-recheck.C:
			g.manualBans.expire(time.Now())
			g.recheckViewers()
		}
	}
}

// restartOnPanic calls run, which handles gossip, until it returns without a panic or ctx is done.
func (g *Gate) restartOnPanic(ctx context.Context, run func()) {
	for panicked := true; panicked && ctx.Err() == nil; {
		panicked = false
		func() {
			defer proxy.Recover(g.log, proxy.ScopeCluster, func(error) {
				panicked = true
				proxy.Sleep(ctx, time.Second)
			})
			run()
		}()
	}
}

// Ping implements proxy.LivenessChecker.
func (g *Gate) Ping() {
	r := g.policy()
	g.slots.len()
	g.connections.len()
	g.streams.Len()
	g.bans.check(netip.Addr{}, time.Now()) //nolint:errcheck // only its lock matters
	r.rates.len()
	r.credentials.CacheSize()
}

// Ready implements proxy.Part. It returns proxy.DegradedError after a failed auth hook request or for a file that
// cannot be reloaded. The node is unready while it drains, is overloaded, or cannot authenticate viewers.
func (g *Gate) Ready() error {
	if g.IsDraining() {
		return errDraining
	}
	r := g.policy()
	return proxy.JoinReadiness(g.shedder.Ready(), r.acl.ready(), r.credentials.Ready())
}

// checkBans returns a refusal if the address is banned, manually or automatically.
func (g *Gate) checkBans(a netip.Addr, now time.Time) error {
	return cmp.Or(g.manualBans.check(a), g.bans.check(a, now))
}

// Accept implements proxy.Admitter.
func (g *Gate) Accept(a netip.Addr) (leave func(), err error) { return g.accept(a, plainConnMemory) }

// AcceptTLS implements front.ConnPrioritizer.
func (g *Gate) AcceptTLS(a netip.Addr) (leave func(), err error) { return g.accept(a, tlsConnMemory) }

func (g *Gate) accept(a netip.Addr, memory int64) (leave func(), err error) {
	err = g.checkBans(a, time.Now())
	if err == nil && g.shedder.IsOutOfFiles() { // relayed connections take two, so the limit may not suffice
		err = refuseWithRetry(proxy.Full, "no file descriptors are left", 2*time.Second, 10*time.Second)
	}
	if err == nil {
		leave, err = g.connections.acquire(a, memory, g.hasPriority(a))
	}
	if r, ok := errors.AsType[*proxy.Refusal](err); ok && r.Reason == proxy.Full {
		g.shedder.NoteRefusal(fmt.Sprint(r.Err))
	}
	return leave, g.countRefusal(err)
}

// Check implements proxy.Admitter.
func (g *Gate) Check(ctx context.Context, v *proxy.Viewer) error {
	now, isRedirected := time.Now(), roster.IsRedirected(v)
	if isRedirected {
		v.Query = roster.WithoutMark(v.Query) // before the auth hook gets it
	}
	err := g.check(ctx, v, now)
	if errors.Is(err, credentials.ErrBad) {
		g.bans.recordOffense(v.Addr.Addr(), proxy.Unauthorized, now)
	}
	if err != nil && v.Publish { // for all logs: the last element may be a misplaced stream key
		v.Path = path.Join(path.Dir(v.Path), "…")
		g.logRefusedPublisher(v, err)
	}
	if isRedirected {
		consumeMark(v)
	}
	isDescribe := v.Protocol == "rtsp" && v.Method == "DESCRIBE" && !v.Peer
	if err == nil && isDescribe && g.roster.IsRedirecting() {
		return g.redirectRTSP(v)
	}
	return g.logRefusal(v, err)
}

// logRefusedPublisher logs the refusal of an RTSP or WHIP publisher, which never reaches the splitter. The other
// protocols call Check themselves, and log its error. A challenge is not logged, since most logins begin with one.
func (g *Gate) logRefusedPublisher(v *proxy.Viewer, err error) {
	if (v.Protocol == "rtsp" || v.Route.Kind == proxy.RoutePublish) && !errors.Is(err, credentials.ErrChallenged) {
		g.alerts.NoteRefusal(g.log, alert.Refusal{Path: v.Path, Protocol: v.Protocol, Addr: v.Addr, Err: err})
	}
}

// logRefusal logs and counts err if it is not nil, and returns it. err must not contain credentials.
func (g *Gate) logRefusal(v *proxy.Viewer, err error) error {
	if err != nil {
		g.log.Debug("refused", zap.Stringer("viewer", v.Addr), zap.String("protocol", v.Protocol),
			zap.String("path", proxy.RedactPath(v.LoggedPath())), zap.Error(err))
	}
	return g.countRefusal(err)
}

func (g *Gate) check(ctx context.Context, v *proxy.Viewer, now time.Time) error {
	if v.Peer {
		return nil
	}
	// behind a load balancer, Accept saw only the balancer's address
	if err := g.checkBans(v.Addr.Addr(), now); err != nil {
		return err
	}
	r := g.policy()
	if err := r.acl.check(v.Addr.Addr()); err != nil {
		return err
	}
	if a := v.Otherwise; a != nil { // either address may be forged, so both must pass
		if err := cmp.Or(g.checkBans(*a, now), r.acl.check(*a)); err != nil {
			return err
		}
	}
	needsCredentials := g.resolve(v)
	if err := g.checkRequestRate(v, now); err != nil {
		return err
	}
	if a := addresses.Client(v.Addr.Addr()); r.rates != nil && !g.slots.hasClient(a) {
		if err := r.rates.check(a, now); err != nil && !g.isAwaitedEncoder(v) {
			return err
		}
	}
	if v.Protocol != "http" { // the front applies the rules to HTTP
		if err := g.checkRules(v.Path); err != nil {
			return err
		}
	}
	if !needsCredentials {
		return nil
	}
	return g.checkCredentials(ctx, r, v, now)
}

// checkCredentials is the last part of check. A publisher's address comes first, so that the auth hook is not asked.
func (g *Gate) checkCredentials(ctx context.Context, r *reloadablePolicy, v *proxy.Viewer, now time.Time) error {
	mayPublish := r.acl.allowsPublisher(v)
	if !mayPublish {
		v.MayNotPublish = true
		if err := g.checkUnlisted(v); err != nil {
			return err
		}
	}
	var isAmbiguous bool
	if r.credentials != nil {
		v.FlatStream, isAmbiguous = g.flatStream(v)
	}
	if err := r.credentials.Check(ctx, v, now); err != nil {
		return err
	}
	v.CanWrite = v.CanWrite && mayPublish
	if g.tokens.isRevoked(tokenID(v)) {
		return errRevoked
	}
	if r.o.TokenTransport == "cookie" && isTVFile(v.Path) && hasQueryToken(v) { // as it would be with the cookie
		v.Protected = true
	}
	if isAmbiguous {
		return withholdFile(v)
	}
	return nil
}

// checkRules returns a refusal if a rule denies the stream at path.
func (g *Gate) checkRules(path string) error {
	if g.o.rules == nil {
		return nil
	}
	return g.o.rules().Denial(path).Err()
}

// Explain sets the route and the query of v as Check would, and returns the kinds of credentials of which it needs one.
// It verifies and counts nothing, and does not call the auth hook.
func (g *Gate) Explain(v *proxy.Viewer) []string {
	if needsCredentials := g.resolve(v); !needsCredentials {
		return nil
	}
	v.FlatStream, _ = g.flatStream(v)
	return g.policy().credentials.Accepted(v, time.Now())
}

// resolve stores in v which stream it requests.
func (g *Gate) resolve(v *proxy.Viewer) (needsCredentials bool) {
	if g.resolver != nil && v.Protocol == "http" {
		v.Route = g.resolver.Resolve(v.Method, requestPath(v))
	}
	switch v.Route.Kind {
	case proxy.RouteSession:
		v.Query = "" // it may hold a token, which must not be logged
		return false
	case proxy.RoutePublish:
		v.Publish, v.Path = true, v.Route.Stream
	default:
	}
	if g.resolver != nil {
		v.Ladder = g.resolver.ResolveLadder(cmp.Or(v.Route.Stream, v.Path))
	}
	return true
}

// requestPath returns the canonical path of an HTTP request including its trailing slash, which Viewer.Path lacks.
func requestPath(v *proxy.Viewer) string {
	if target, _, _ := strings.Cut(v.Target, "?"); v.Path != "/" && strings.HasSuffix(target, "/") {
		return v.Path + "/"
	}
	return v.Path
}

// Admit implements proxy.Admitter.
func (g *Gate) Admit(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	if v.Peer || v.Protocol == "http" && v.Method == http.MethodOptions {
		return proxy.NoSlot{}, nil
	}
	if v.Route.Exists && v.Route.IsPage() { // its WebSocket could not follow a redirect
		if err := g.redirectHTTP(ctx, v, true); err != nil {
			return nil, err
		}
		return proxy.NoSlot{}, nil
	}
	if page := g.pageRequestOf(v); page != nil && !v.Route.Exists { // the splitter may have found a stream since
		return page.admit(ctx)
	}
	t, err := g.takeSlot(ctx, v, g.identify)
	if err == nil && v.Publish {
		g.encoders.Add(addresses.Client(v.Addr.Addr()), struct{}{})
	}
	if err == nil && channelFolder(v) != "" {
		g.slots.joinChannel(slotOf(t), v)
	}
	if err == nil && v.Route.Exists && v.Route.Kind == proxy.RouteContinuous {
		t = connectionTicket{t}
	}
	return t, err
}

// An identifyFunc returns the slot that a viewer needs.
type identifyFunc func(*proxy.Viewer) viewerIdentity

func (g *Gate) takeSlot(ctx context.Context, v *proxy.Viewer, identify identifyFunc) (proxy.Ticket, error) {
	req := newAdmittedViewer(ctx, v)
	if c, ok := v.Grant.(*credentials.Grant); ok && v.Protocol != "http" { // the grant may have expired since Check
		if err := c.Authorize(v, time.Now()); err != nil {
			return nil, g.logRefusal(v, err)
		}
	}
	id := identify(v)
	p, estimated := g.slots.reuse(&id)
	if estimated && id.rate > 0 {
		g.slots.correctEstimate(p, id.rate)
	}
	if p != nil {
		return p.ticket(req), nil
	}
	p, err := g.admitOrRedirect(ctx, v, req, identify)
	if err != nil {
		return nil, err
	}
	return p.ticket(req), nil
}

// admitOrRedirect returns a slot for a viewer that has none to reuse, or else a redirect or a refusal.
func (g *Gate) admitOrRedirect(
	ctx context.Context, v *proxy.Viewer, req admittedViewer, identify identifyFunc,
) (*viewerSlot, error) {
	admit := func(hasWaited bool) (*viewerSlot, error) {
		id := identify(v) // a claim may come with the folders of its stream
		id.hasWaited = id.hasWaited || hasWaited
		id.isAwaited = g.isAwaitedEncoder(v)
		return g.slots.admit(&id, req, time.Now())
	}
	// A request for a segment is hardly a viewer's first, and is redirected only in place of a refusal.
	isContinuous := v.Route.Exists && v.Route.Kind == proxy.RouteContinuous
	if redirect := g.redirectHTTP(ctx, v, isContinuous || !kindOf(v, v.Path).IsStreamResource()); redirect != nil {
		return nil, redirect
	}
	p, err := admit(false)
	if v.IsTrial {
		return p, err
	}
	if err != nil && g.awaitClaim(ctx, v) {
		p, err = admit(false)
	}
	if errors.Is(err, errMustWait) {
		if err = g.awaitCPU(ctx, v.Addr.Addr()); err == nil {
			turn := time.Now()
			p, err = admit(true)
			hasJoinedSlot := err == nil && p.since.Before(turn) && !p.isContinuous
			if hasJoinedSlot || errors.Is(err, errHasStream) { // another of the client's requests has had a turn
				g.shedder.Viewers.Refund(turn)
			}
		}
	}
	if err == nil || errors.Is(err, errHasStream) {
		return p, err
	}
	if redirect := g.redirectHTTP(ctx, v, true); redirect != nil {
		return nil, redirect
	}
	return nil, g.logRefusal(v, err)
}

// releaseContinuous frees the slot of a viewer that has disconnected from a response without a Content-Length, such as
// a radio stream. A viewer that is also playing a playlist keeps its slot, because segments can lack a Content-Length
// too.
func (g *Gate) releaseContinuous(v *proxy.Viewer) {
	id := g.identify(v)
	l := g.slots
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.http[id.key]; p != nil && p.open == 0 && !p.playlist {
		l.remove(p)
	}
}

// May implements proxy.Admitter. It is always false with an auth hook, which approves one stream at a time.
func (g *Gate) May(v *proxy.Viewer, path string) bool {
	return g.checkRules(path) == nil && g.policy().credentials.CanAccess(v, path, time.Now())
}

// HasCredentials reports whether any source of credentials is configured. Without one, all clients may watch, and
// publish where that is enabled.
func (g *Gate) HasCredentials() bool { return g.policy().credentials != nil }

// Offend implements proxy.Admitter.
func (g *Gate) Offend(a netip.Addr, r proxy.Reason) {
	g.bans.recordOffense(a, r, time.Now())
	g.countRefusal(refuse(r, "refused outside admission control")) //nolint:errcheck // already sent
}
