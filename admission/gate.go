package admission

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/playlist"
)

// Config is what a Gate is made of.
type Config struct {
	Options
	// Certificates says that the front verifies viewers' certificates: they are
	// credentials then, and who has none needs others.
	Certificates bool
	Trusted      []netip.Prefix // load balancers and proxies, whose connections are many viewers': not limited one by one, never banned
	// Edge reports whether an address is one of the cluster's nodes; nil: none is. They
	// come with requests of many viewers, over many connections from one address: those
	// are neither limited one by one nor ever banned, only -admission.connections holds
	// for them too. It is asked of each connection that would be limited, so it must be
	// quick; what it is asked has no zone and is not 4-in-6. Viewers who share an address
	// with a node, by NAT or on its host, are spared with it.
	Edge    func(netip.Addr) bool
	Peers   proxy.Peers
	Metrics prometheus.Registerer
	Log     *zap.Logger
}

// A Gate is a proxy.Admitter, and a proxy.Part.
type Gate struct {
	o           Options
	log         *zap.Logger
	peers       proxy.Peers
	current     atomic.Pointer[rules] // see Configure
	changed     chan struct{}         // of one: the rules have
	bans        *bans
	ordered     ordered
	drains      atomic.Bool // an operator has ordered it
	connections *connections
	pressure    *pressure
	next        proxy.Handler  // what Wrap was given
	wrapped     *changing      // and what it has returned; nil before
	resolver    proxy.Resolver // next, if it is one
	streams     *streams
	ledger      *ledger
	refusals    refusals
}

var (
	_ proxy.Admitter       = (*Gate)(nil)
	_ proxy.PathAuthorizer = (*Gate)(nil)
	_ proxy.Part           = (*Gate)(nil)
	_ proxy.Pinger         = (*Gate)(nil)
)

// New reads the files that the options name, and starts nothing. Its errors are
// all mistakes, each with its flag.
func New(cfg Config) (*Gate, error) {
	g := &Gate{o: cfg.Options, log: cfg.Log.Named("admission"), peers: cfg.Peers, streams: newStreams(), changed: make(chan struct{}, 1)}
	g.o.certificates, g.o.trusted = cfg.Certificates, cfg.Trusted
	r, err := newRules(&g.o, nil, g.log)
	if err != nil {
		return nil, err
	}
	g.current.Store(r)
	spared := spare(cfg.Trusted, cfg.Edge)
	g.ordered.spared = spared
	g.bans = newBans(g.o.Ban, spared, g.log)
	g.connections = newConnections(g.o.Connections, g.o.ClientConnections, spared)
	g.pressure = newPressure(&g.o, g.log)
	g.ledger = newLedger(&g.o, g.begins)
	g.register(cfg.Metrics)
	if open := g.o.credentials().Open(); len(open) > 0 {
		g.log.Warn("JSON Web Tokens open more than they name", zap.Strings("open", open))
	}
	return g, nil
}

// Wrap puts around a ladder what of the gate has to do with answers: the cookie
// that keeps a token, the pace of downloads, a look at playlists, which say what
// belongs together, and a refusal of what may be live to viewers who may have
// recordings only.
func (g *Gate) Wrap(next proxy.Handler) proxy.Handler {
	g.next, g.wrapped = next, &changing{disconnected: g.releaseContinuous}
	g.resolver, _ = next.(proxy.Resolver)
	g.wrapped.Store(newWrap(next, &g.o, g.streams, g.plays))
	if _, ok := next.(proxy.FastHandler); ok {
		return changingHitter{g.wrapped}
	}
	return g.wrapped
}

// Run implements proxy.Part.
func (g *Gate) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { g.runRules(ctx) })
	wg.Go(func() { g.pressure.run(ctx) })
	if g.o.Cluster == "sum" && g.peers != proxy.Alone {
		boot := rand.Uint64()
		wg.Go(func() { g.restartOnPanic(ctx, func() { g.ledger.share(ctx, g.peers, boot) }) })
		wg.Go(func() { g.restartOnPanic(ctx, func() { g.bans.share(ctx, g.peers, boot) }) })
	}
	tick, look := time.NewTicker(sampleEvery), time.NewTicker(reviewEvery)
	defer tick.Stop()
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			wg.Wait()
			return nil
		case now := <-tick.C:
			g.ledger.sample(now)
		case <-look.C:
			g.ordered.expire(time.Now())
			g.review()
		}
	}
}

// restartOnPanic calls run, which handles gossip, until it returns without a panic or ctx is done.
func (g *Gate) restartOnPanic(ctx context.Context, run func()) {
	for panicked := true; panicked && ctx.Err() == nil; {
		panicked = false
		func() {
			defer proxy.Recover(g.log, proxy.ScopeCluster, func(error) { panicked = true; proxy.Sleep(ctx, time.Second) })
			run()
		}()
	}
}

// Ping implements proxy.Pinger.
func (g *Gate) Ping() {
	r := g.rules()
	g.ledger.len()
	g.connections.len()
	g.streams.size()
	g.bans.check(netip.Addr{}, time.Now()) //nolint:errcheck // only its lock matters
	r.rates.len()
	r.credentials.Remembered()
}

// Ready implements proxy.Part. A hook that failed the last time, and files that
// cannot be read any more, are Degraded; a hook that is down is for a while more than that.
func (g *Gate) Ready() error {
	if g.Drains() {
		return errDraining
	}
	r := g.rules()
	return proxy.JoinReadiness(g.pressure.ready(), r.lists.ready(), r.credentials.Ready())
}

// banned is nil for an address that neither the gate nor an operator has banned.
func (g *Gate) banned(a netip.Addr, now time.Time) error {
	return cmp.Or(g.ordered.check(a), g.bans.check(a, now))
}

// Accept implements proxy.Admitter.
func (g *Gate) Accept(a netip.Addr) (leave func(), err error) {
	if err = g.banned(a, time.Now()); err == nil {
		leave, err = g.connections.enter(a)
	}
	return leave, g.counted(err)
}

// Check implements proxy.Admitter.
func (g *Gate) Check(ctx context.Context, v *proxy.Viewer) error {
	now := time.Now()
	err := g.check(ctx, v, now)
	if errors.Is(err, credentials.ErrBad) {
		g.bans.offend(v.Addr.Addr(), proxy.Unauthorized, now)
	}
	return g.refused(v, err)
}

// refused is counted, with a line for the log; what is in err has nothing secret.
func (g *Gate) refused(v *proxy.Viewer, err error) error {
	if err != nil {
		g.log.Debug("refused", zap.Stringer("viewer", v.Addr), zap.String("protocol", v.Protocol), zap.String("path", v.Path), zap.Error(err))
	}
	return g.counted(err)
}

func (g *Gate) check(ctx context.Context, v *proxy.Viewer, now time.Time) error {
	if v.Peer {
		return nil
	}
	if err := g.banned(v.Addr.Addr(), now); err != nil { // by its own address, behind a load balancer
		return err
	}
	r := g.rules()
	if err := r.lists.check(v.Addr.Addr()); err != nil {
		return err
	}
	if a := v.Otherwise; a != nil { // one of the two may be forged
		if err := cmp.Or(g.banned(*a, now), r.lists.check(*a)); err != nil {
			return err
		}
	}
	if a := addresses.Client(v.Addr.Addr()); r.rates != nil && !g.ledger.knows(a) {
		if err := r.rates.full(a, now); err != nil {
			return err
		}
	}
	if g.resolver != nil && v.Protocol == "http" {
		v.Route = g.resolver.Resolve(v.Method, requestPath(v))
	}
	return r.credentials.Check(ctx, v, now)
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
	if v.Peer || v.Protocol == "http" && v.Method == http.MethodOptions || v.Route.Exists && v.Route.IsPage() {
		return free{}, nil
	}
	t, err := g.takeSlot(ctx, v)
	if err == nil && v.Route.Exists && v.Route.Kind == proxy.RouteContinuous {
		t = continuousTicket{t}
	}
	return t, err
}

func (g *Gate) takeSlot(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	now, who := time.Now(), guestOf(ctx, v)
	if c, ok := v.Grant.(*credentials.Grant); ok && v.Protocol == "rtsp" { // it may be long since they were looked at
		if err := c.Admits(v, now); err != nil {
			return nil, g.refused(v, err)
		}
	}
	id := g.identify(v)
	p, vague := g.ledger.known(&id)
	if p != nil && !vague {
		return p.ticket(who), nil
	}
	if v.Protocol == "http" {
		id.rate = withOverhead(g.streams.rate(id.stream, v.Path))
	}
	if p != nil {
		g.ledger.correct(p, id.rate)
		return p.ticket(who), nil
	}
	p, err := g.ledger.admit(&id, who, now)
	switch {
	case err != nil && proxy.IsTrialAdmit(ctx):
		return nil, err
	case err != nil:
		return nil, g.refused(v, err)
	}
	return p.ticket(who), nil
}

// begins is asked of each viewer for whom there is room, once.
func (g *Gate) begins(a netip.Addr) error {
	if err := g.pressure.check(); err != nil {
		return err
	}
	return g.rules().rates.take(a, time.Now())
}

// releaseContinuous frees the slot of a viewer that has disconnected from a response without a length, such as an
// origin's radio stream. The slot stays if the viewer also follows a playlist: segments may be chunked too.
func (g *Gate) releaseContinuous(v *proxy.Viewer) {
	id := g.identify(v)
	l := g.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.web[id.key]; p != nil && p.open == 0 && !p.playlist {
		l.remove(p)
	}
}

// May implements proxy.Chooser. Of other paths a hook has said nothing.
func (g *Gate) May(v *proxy.Viewer, path string) bool {
	return g.rules().credentials.May(v, path, time.Now())
}

// Offend implements proxy.Admitter.
func (g *Gate) Offend(a netip.Addr, r proxy.Reason) {
	g.bans.offend(a, r, time.Now())
	g.counted(refuse(r, "said elsewhere")) //nolint:errcheck // it was said
}

// identify says what a viewer is counted by.
func (g *Gate) identify(v *proxy.Viewer) identity {
	id := identity{client: addresses.Client(v.Addr.Addr()), stream: v.Path, subject: v.Subject, class: v.Class}
	if c, ok := v.Grant.(*credentials.Grant); ok {
		id.max = c.Max
	}
	if v.Protocol != "http" {
		return id
	}
	id.key.subject, id.key.addr = v.Subject, id.client
	k := playlist.Of(v.Path)
	id.download, id.playlist = !k.IsManifest() && !k.IsStreamResource(), k.IsManifest()
	if r := &v.Route; r.Exists && r.Kind != proxy.RouteVOD { // a VOD pattern may also match an origin's folders
		id.key.stream, id.stream = r.Stream, r.Stream
		if r.Query != "" {
			id.key.query = hash(r.Query)
		}
		return id
	}
	stream, single := g.streams.of(v.Path)
	if single && g.ledger.watches(g.around(v)) {
		stream = g.streams.around(v.Path)
	}
	id.key.stream, id.stream = stream, stream
	return id
}

// around is a viewer over HTTP at the stream of the folder in which a file is. Whoever watches it takes
// the file for a part of it, whatever it is called.
func (g *Gate) around(v *proxy.Viewer) webKey {
	return webKey{subject: v.Subject, addr: addresses.Client(v.Addr.Addr()), stream: g.streams.around(v.Path)}
}

// plays reports whether a viewer has asked for more of that stream than a page or a picture.
func (g *Gate) plays(v *proxy.Viewer) bool { return g.ledger.plays(g.around(v)) }
