// Package relay is the mode for what only an origin can serve. HTTP goes through proxy/forward; RTSP is
// relayed message by message.
//
// A conn is a viewer's connection, a leg the one to an origin on its behalf: one for one, because
// credentials, order and interleaved data belong to a connection. An exchange is a request on its way
// there and back (exchange.go), rewritten by pure functions (urls.go, transport.go, rewrite.go). A
// session has the edge's own id, a ticket and tracks; one whose media goes over UDP may outlive its
// connection. Media is handed on in place (media.go), at a common beat (beat_reader.go).
//
// When a leg ends under sessions the conn moves to another origin's (move*.go). A track that has moved
// has a seam (seam*.go).
//
// It does not store, split or publish: ANNOUNCE and RECORD are refused. Limits: 16 unanswered requests a
// connection, 3 redirects, 16 tracks a session; messages as package wire has them. A viewer costs about
// 70 KiB while media moves.
//
// Locks: an old leg's mu comes before the next leg's, and leg.mu before Relay.mu and session.mu
// (leg.join). All others are held alone, and over nothing but their fields.
package relay

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/failover"
	"weir/proxy"
	"weir/proxy/forward"
)

// Options are the flags of the relay.
type Options struct {
	// UDP is the range of ports, "lo-hi", from which viewers over UDP are served:
	// two for each track of each session. Empty turns UDP off.
	UDP string // default 20000-20999
	// Timeout is how long an origin may take for each answer. Too little refuses
	// slow origins, too much keeps viewers of a dead one waiting.
	Timeout time.Duration // default 10s
	// Beat is how often what an origin has sent is handed on to viewers over TCP
	// while it plays; all sessions have the same. What costs is waking up, not bytes: with 0 each
	// packet is handed on as it comes, at several times the price, and media that
	// waits for the beat comes later by half of it on average.
	Beat time.Duration // default 40ms: a picture
	// Lag is how long a viewer may take nothing of what is there for him before
	// he is closed. Too little cuts viewers on bad lines, too much keeps those
	// who have gone silently, and their places at the origin.
	Lag time.Duration // default 30s
	// Failover says which sessions go on with another origin when theirs dies.
	Failover failover.Kinds // default live,vod,http
	// Strict has them go on only where the description says the same of the pictures, too.
	Strict bool
}

// Flags declares the relay's flags; it is the mode's proxy.Register.
func Flags(fs *flag.FlagSet) proxy.ModeBuilder {
	o := &Options{}
	fs.StringVar(&o.UDP, "passthrough.udp", "20000-20999", "`range` of UDP ports for viewers, two for each track of each session. If there are too few, viewers are refused and try TCP. Empty: no UDP")
	fs.DurationVar(&o.Timeout, "passthrough.timeout", 10*time.Second, "how long an origin may take for each answer. Uploads, and playlist reloads that wait, may take three times as long. Too little refuses slow origins, too much keeps viewers of a dead one waiting")
	fs.DurationVar(&o.Beat, "passthrough.beat", 40*time.Millisecond, "how often media is handed on over TCP. A long beat makes media late and lumpy. 0 hands on each packet as it comes, at several times the CPU")
	fs.DurationVar(&o.Lag, "passthrough.lag", 30*time.Second, "how long a viewer may accept no data before the connection is closed. Too little cuts viewers on bad lines, too much keeps those who have gone silently")
	return func(env proxy.Env) (proxy.Mode, error) {
		if env.Dry {
			return nil, o.Validate()
		}
		o.Failover, o.Strict = failover.FromFlags(fs) // an origin's flags, which others heed, too
		return New(*o, env)
	}
}

// Validate reports all mistakes at once, each with its flag.
func (o *Options) Validate() error {
	var errs []error
	if _, _, err := o.ports(); err != nil {
		errs = append(errs, err)
	}
	for name, d := range map[string]time.Duration{"timeout": o.Timeout, "lag": o.Lag} {
		if d < 100*time.Millisecond {
			errs = append(errs, fmt.Errorf("-passthrough.%s %v: must be 100ms or more", name, d))
		}
	}
	if o.Beat < 0 || o.Beat > time.Second {
		errs = append(errs, fmt.Errorf("-passthrough.beat %v: must be 0 to 1s", o.Beat))
	}
	return errors.Join(errs...)
}

// ports returns the range, 0 and 0 for none.
func (o *Options) ports() (lo, hi int, err error) {
	if o.UDP == "" {
		return 0, 0, nil
	}
	from, to, _ := strings.Cut(o.UDP, "-")
	lo, err1 := strconv.Atoi(from)
	hi, err2 := strconv.Atoi(to)
	if err1 != nil || err2 != nil || lo < 1 || hi > 65535 || hi-lo < 1 {
		return 0, 0, fmt.Errorf("-passthrough.udp %s: must be a range like 20000-20999", o.UDP)
	}
	return lo, hi, nil
}

// A Relay is the mode for sessions that the origin itself must serve, live or
// on demand: it is a proxy.Mode.
type Relay struct {
	opts        Options
	Env         proxy.Env
	log         *zap.Logger
	metrics     *relayMetrics
	ports       *portPool        // nil: no UDP
	Forward     *forward.Handler // HTTP
	id          string           // in Via
	epoch       time.Time
	readBuffers sync.Pool        // of *inbox
	migrations  migrationLimiter // of moves
	timeouts    timeouts

	mu       sync.Mutex
	sessions map[string]*session // by the id that the viewer knows
	conns    map[*viewerConn]struct{}
	stopped  bool
	idle     chan struct{} // closed when the last conn has gone, once stopped
}

// timing holds the time limits that have no flag. Tests on real sockets extend them, so that a busy machine does not
// look like a slow origin.
type timeouts struct {
	stallCheck, teardown                  time.Duration
	queue, migration, step, firstResponse time.Duration // of a migration
}

var defaultTimeouts = timeouts{
	stallCheck: stallCheckInterval, teardown: teardownTimeout,
	queue: queueTimeout, migration: migrationTimeout, step: stepTimeout, firstResponse: firstResponseTimeout,
}

var (
	_ proxy.Mode   = (*Relay)(nil)
	_ proxy.Pinger = (*Relay)(nil)
)

// New makes a relay. It binds nothing: ports are a session's.
func New(o Options, env proxy.Env) (*Relay, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	r := &Relay{opts: o, Env: env, log: env.Log.Named("relay"), id: "weir-" + strings.ToLower(rand.Text()[:10]),
		epoch: time.Now(), sessions: map[string]*session{}, conns: map[*viewerConn]struct{}{}, idle: make(chan struct{}), timeouts: defaultTimeouts}
	r.readBuffers.New = newReadBuffer
	r.migrations.byOrigin = map[string]*originSemaphore{}
	r.Forward = forward.New(forward.Options{Upstream: env.Upstream, ID: r.id, Lag: o.Lag, Timeout: o.Timeout, Log: r.log})
	if lo, hi, _ := o.ports(); hi > 0 {
		r.ports = newPortPool(lo, hi)
	}
	r.metrics = newRelayMetrics(env.Metrics, r)
	return r, nil
}

// lookEvery is how often sessions are looked at for viewers who have gone.
const keepaliveCheckInterval = time.Second

// Run implements proxy.Part: it ends sessions whose viewers have gone without a
// word.
func (r *Relay) Run(ctx context.Context) error {
	tick := time.NewTicker(keepaliveCheckInterval)
	defer tick.Stop()
	quiet := time.NewTicker(r.timeouts.stallCheck)
	defer quiet.Stop()
	var looks sync.WaitGroup
	defer looks.Wait()
	for {
		select {
		case now := <-tick.C:
			for _, s := range r.listSessions() {
				if s.keepalive.checking.CompareAndSwap(false, true) { // an origin that does not read holds up its own only
					looks.Go(func() {
						defer s.keepalive.checking.Store(false)
						s.conn.guard(func() { s.checkKeepalive(now) })
					})
				}
			}
		case now := <-quiet.C:
			r.checkHandovers(now)
		case <-ctx.Done():
			r.stop()
			return nil
		}
	}
}

// listen looks for origins that have gone silent.
func (r *Relay) checkHandovers(now time.Time) {
	r.mu.Lock()
	conns := slices.Collect(maps.Keys(r.conns))
	r.mu.Unlock()
	for _, c := range conns {
		if uc := c.upstream.Load(); uc != nil {
			c.guard(func() { uc.checkHandover(now) })
		}
	}
}

// stop closes what is left and waits for it.
func (r *Relay) stop() {
	r.mu.Lock()
	r.stopped = true
	left := slices.Collect(maps.Keys(r.conns))
	r.mu.Unlock()
	for _, c := range left {
		c.abort("the relay stops")
	}
	if len(left) > 0 {
		<-r.idle
	}
}

// ServeRTSP implements proxy.Handler.
func (r *Relay) ServeRTSP(ctx context.Context, rc *proxy.RTSPConn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := newViewerConn(r, rc, cancel)
	r.mu.Lock()
	if r.stopped {
		r.mu.Unlock()
		rc.Close()
		return
	}
	r.conns[c] = struct{}{}
	r.mu.Unlock()
	defer r.removeConn(c)
	c.serve(ctx)
}

func (r *Relay) removeConn(c *viewerConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.conns, c); r.stopped && len(r.conns) == 0 {
		close(r.idle)
	}
}

// session returns the session that a viewer names. Another connection than the
// one it was made on may name it (RFC 2326 §1.1: sessions are not bound to
// connections) if that one has gone, and it is the same viewer.
func (r *Relay) lookupSession(id string, c *viewerConn) *session {
	r.mu.Lock()
	s := r.sessions[id]
	r.mu.Unlock()
	if s == nil || s.conn != c && !(s.isUDP() && s.conn.closed.Load() && c.rc.Viewer.Same(s.conn.rc.Viewer)) {
		return nil
	}
	return s
}

func (r *Relay) addSession(s *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions[s.id] = s
}

func (r *Relay) removeSession(s *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sessions, s.id)
}

func (r *Relay) listSessions() []*session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.sessions))
}

// Ready implements proxy.Part: a relay without an origin can give nothing.
func (r *Relay) Ready() error { return proxy.OriginsOf(r.Env.Upstream).Usable() }

// Ping implements [proxy.Pinger].
func (r *Relay) Ping() {
	r.ports.inUse() // takes the port allocator's lock
	r.mu.Lock()
	defer r.mu.Unlock()
}

func addrOf(a net.Addr) netip.Addr {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// ServeHTTP implements http.Handler: every request goes to an origin. The
// viewer's place is his until the last byte, or the end of what an upgrade made
// of the connection.
func (r *Relay) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	ticket, refused := proxy.AdmitHTTP(r.Env.Gate, w, req)
	if refused != nil {
		return
	}
	defer ticket.Close()
	r.Forward.Serve(w, req, ticket)
}
