// Package passthrough implements the passthrough mode, which proxies requests that only an origin can serve. It relays
// RTSP message by message, and HTTP through proxy/protocol/forward.
//
// Each viewerConn has its own upstreamConn, because authentication, message order and interleaved data are specific to
// a connection. An originTransaction is one request and its response (transaction.go); both are rewritten on the way
// (urls.go, transport.go, rewrite.go). A session has an ID issued by the edge, an admission ticket and tracks. A UDP
// session may outlive its connection. Media is forwarded in place (media.go) and in timed batches (batch_reader.go).
//
// When an upstream connection fails, its sessions migrate to another origin (migration.go, handover.go). A splicer then
// keeps each track's RTP numbering continuous (splicer.go).
//
// The relay does not cache, fan out or accept publishers: it refuses ANNOUNCE and RECORD. It allows 16 pipelined
// requests per connection, 3 redirects and 16 tracks per session; package wire limits message sizes. A playing viewer
// costs about 70 KiB.
//
// Lock order: the mu of an old upstreamConn, then that of its successor, then Relay.mu or session.mu (see
// findOrCreateSession). All other locks are leaves and guard only their own fields.
package passthrough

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

	"weir/passthrough/internal/failover"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/forward"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/uplink"
)

// Options configures a Relay.
type Options struct {
	// UDP is the port range for UDP viewers, as "lo-hi". Each track of each session takes two ports. Empty disables
	// UDP.
	UDP string // default 20000-20999
	// Timeout limits the wait for each response from an origin.
	Timeout time.Duration // default 10s
	// FlushInterval is the interval at which media is forwarded to TCP viewers, on a schedule shared by all sessions.
	// Batching saves wake-ups, which dominate the CPU cost, and adds half the interval in average latency. Zero forwards
	// each packet immediately, at several times the cost.
	FlushInterval time.Duration // default 40ms, one frame at 25 fps
	// WriteTimeout is how long a viewer may accept no data before it is disconnected.
	WriteTimeout time.Duration // default 30s
	// Failover selects the kinds of session that fail over to another origin.
	Failover failover.Kinds // default live,vod,http
	// Strict allows failover only to origins whose SDP has the same parameter sets.
	Strict bool

	isDefaultTimeout bool // see forward.LastResortTimeout
}

// Flags registers the relay's flags in fs and returns its constructor.
func Flags(fs *flag.FlagSet) builtin.Builder {
	o := &Options{}
	fs.StringVar(&o.UDP, "passthrough.udp", "20000-20999",
		"UDP port `range` for relayed RTSP viewers, two ports per track and session. When it is exhausted or "+
			"empty, players must use TCP")
	fs.DurationVar(&o.Timeout, "passthrough.timeout", 10*time.Second,
		"timeout for each response from an origin. Uploads and blocking playlist reloads get three times as "+
			"long. Unless this flag is set, an HTTP request that no other origin could answer gets 60s")
	fs.DurationVar(&o.FlushInterval, "passthrough.flush-interval", 40*time.Millisecond,
		"interval at which relayed media is batched for TCP viewers. 0 forwards each packet at once, with less "+
			"latency but several times the CPU")
	fs.DurationVar(&o.WriteTimeout, "passthrough.write-timeout", 30*time.Second,
		"write timeout: a viewer that accepts no data for this long is disconnected")
	return func(env builtin.Env) (proxy.Mode, error) {
		if env.Dry {
			return nil, o.Validate()
		}
		o.Failover, o.Strict = failover.FromFlags(fs) // registered by package origin
		o.isDefaultTimeout = !proxy.IsFlagSet(fs, "passthrough.timeout")
		return New(*o, env)
	}
}

// Validate returns an error that lists every invalid option with its flag name.
func (o *Options) Validate() error {
	var errs []error
	if _, _, err := o.ports(); err != nil {
		errs = append(errs, err)
	}
	for name, d := range map[string]time.Duration{"timeout": o.Timeout, "write-timeout": o.WriteTimeout} {
		if d < 100*time.Millisecond {
			errs = append(errs, fmt.Errorf("-passthrough.%s %v: must be 100ms or more", name, d))
		}
	}
	if o.FlushInterval < 0 || o.FlushInterval > time.Second {
		errs = append(errs, fmt.Errorf("-passthrough.flush-interval %v: must be 0 to 1s", o.FlushInterval))
	}
	return errors.Join(errs...)
}

// ports parses the UDP port range. It returns zeros if UDP is disabled.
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

// A Relay proxies RTSP sessions, live or on demand, and HTTP requests to origins. It implements [proxy.Mode].
type Relay struct {
	opts        Options
	Env         proxy.Env
	origins     proxy.Origins
	recorder    *outcome.Recorder // may be nil
	log         *zap.Logger
	metrics     *relayMetrics
	ports       *portPool        // nil if UDP is disabled
	Forward     *forward.Handler // handles HTTP requests
	id          string           // identifies this edge in the Via headers of RTSP
	uplink      *uplink.Scheduler
	epoch       time.Time
	readBuffers sync.Pool // of *readBuffer
	migrations  migrationLimiter
	timeouts    timeouts

	mu       sync.Mutex
	sessions map[string]*session // keyed by the session ID issued to the viewer
	conns    map[*viewerConn]struct{}
	stopped  bool
	idle     chan struct{} // closed when the last connection ends after stop
}

// timeouts holds the time limits that have no flag. Tests on real sockets extend them, so that a busy machine does not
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
	_ proxy.Mode            = (*Relay)(nil)
	_ proxy.LivenessChecker = (*Relay)(nil)
)

// New validates the options and returns a Relay. UDP ports are bound later, per session.
func New(o Options, env builtin.Env) (*Relay, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	r := &Relay{
		opts: o, Env: env.Env, origins: env.Origins, recorder: env.Recorder, uplink: env.Uplink,
		log: env.Log.Named("relay"), id: newViaID(), epoch: time.Now(), timeouts: defaultTimeouts,
		sessions: map[string]*session{}, conns: map[*viewerConn]struct{}{}, idle: make(chan struct{}),
	}
	r.readBuffers.New = newReadBuffer
	r.migrations.byOrigin = map[string]*originSemaphore{}
	r.Forward = forward.New(forward.Options{
		Upstream: env.Upstream, ID: newViaID(), Lag: o.WriteTimeout, Timeout: o.Timeout, Log: r.log,
		IsDefaultTimeout: o.isDefaultTimeout,
	})
	if lo, hi, _ := o.ports(); hi > 0 {
		r.ports = newPortPool(lo, hi)
	}
	r.metrics = newRelayMetrics(env.Metrics, r)
	return r, nil
}

// keepaliveCheckInterval is how often sessions are checked for timeouts.
const keepaliveCheckInterval = time.Second

// Run implements [proxy.Part]. It runs the session timeout and stall checks until ctx is done, and then closes all
// connections.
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
				// use a goroutine, so that a blocked origin delays only its own sessions
				if s.keepalive.checking.CompareAndSwap(false, true) {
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

// checkHandovers checks all upstream connections for stalled or draining origins.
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

// stop aborts all connections and waits for them to end.
func (r *Relay) stop() {
	r.mu.Lock()
	r.stopped = true
	left := slices.Collect(maps.Keys(r.conns))
	r.mu.Unlock()
	for _, c := range left {
		c.abort("shutting down")
	}
	if len(left) > 0 {
		<-r.idle
	}
}

// ServeRTSP implements [proxy.Handler].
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

// lookupSession returns the session with the given ID if c may use it, and otherwise nil. Sessions are not bound to
// connections (RFC 2326 §1.1), so the same viewer may take over a UDP session once its original connection has closed.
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

// Ready implements [proxy.Part]. It fails if there is no usable origin.
func (r *Relay) Ready() error { return r.origins.Usable() }

// Ping implements [proxy.LivenessChecker].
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

// ServeHTTP implements [http.Handler] by proxying the request to an origin. The viewer holds its admission slot until
// the response, or the upgraded connection, ends.
func (r *Relay) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	ticket, refused := proxy.AdmitHTTP(r.Env.Gate, w, req)
	if refused != nil {
		return
	}
	defer ticket.Close()
	ticket.CountDelivery(proxy.Relayed)
	r.Forward.Serve(w, req, ticket)
}

// Hit implements [proxy.FastHandler]. The relay stores no responses, but the front then calls ServeHTTP with less
// overhead.
func (r *Relay) Hit(*proxy.FastRequest) *proxy.FastResponse { return nil }

// newViaID returns a random name for Via headers. RTSP has one of its own, because viewers see that of HTTP, and could
// use it to make a lower tier's shared pull look like a loop.
func newViaID() string { return "weir-" + strings.ToLower(rand.Text()[:10]) }
