// Package admin serves a node's admin API: health checks, metrics, the status as JSON, profiles, and the routes
// in Config.Routes.
//
// It has no TLS, and knows parts only through Ready, Status and Ping. Its own routes change nothing but the log level;
// those in Config.Routes may change more.
//
// /livez, /healthz and /readyz need no authorization. Everything else is open on loopback, and otherwise needs the
// token; see authorizer.
//
// Limits: 16 KiB of request headers, and 1 KiB of body for a new log level. The number of connections is not
// limited.
package admin

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/inherit"
	"weir/proxy/sys/tcp"
)

// shutdownTimeout limits each of the two steps of a shutdown: waiting for running requests, and waiting for the
// goroutines of closed connections. Run therefore returns within twice this time.
const shutdownTimeout = 400 * time.Millisecond

// Options holds the admin API's flags.
type Options struct {
	// Addr is the host:port to listen on, and must not be empty. Any address but loopback needs Token.
	Addr string // default 127.0.0.1:9090

	// Token is the secret that operators send as a bearer token or as the password of Basic authentication. If it is
	// set, loopback needs it too. Without it, a listener on another address serves only health checks.
	Token string // empty by default

	// MetricsToken is a second secret, which allows nothing but GET /metrics. It works without Token.
	MetricsToken string // empty by default
}

// Flags defines the admin API's flags on fs. The Options are valid once fs is parsed.
func Flags(fs *flag.FlagSet) *Options {
	o := ClientFlags(fs)
	fs.Lookup("admin").Usage = "listen `host:port` of the admin API: health checks, metrics and the dashboard. On a " +
		"non-loopback address, everything but health checks needs -admin.token"
	fs.StringVar(&o.MetricsToken, "admin.metrics-token", "",
		"`secret` that allows only GET /metrics, so that a scraper does not need -admin.token")
	return o
}

// ClientFlags is like [Flags], but defines only what a client of the admin API needs.
func ClientFlags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.StringVar(&o.Addr, "admin", "127.0.0.1:9090", "`host:port` of the admin API to connect to")
	fs.StringVar(&o.Token, "admin.token", "",
		"`secret` for the admin API, sent as a bearer token or as the password of Basic authentication. Set it "+
			"with WEIR_ADMIN_TOKEN, because command lines are visible to other users")
	return o
}

// A NamedPart is a component with the name that identifies it in /readyz and in /status.json.
type NamedPart struct {
	Name string // unique; lower-case letters, digits and dashes
	Part proxy.Part
}

// Config holds the admin API's dependencies. Parts, Routes and Estate are optional.
type Config struct {
	Parts   []NamedPart                 // in display order
	Level   zap.AtomicLevel             // the node's log level
	Metrics prometheus.Gatherer         // served at /metrics
	Version string                      // Weir's version
	Routes  map[string]http.HandlerFunc // additional routes by pattern; they need authorization
	Estate  *inherit.State              // provides an inherited listener
	Log     *zap.Logger

	// ServesLogLevel adds GET and PUT /log/level, for a node whose Routes cannot set the level.
	ServesLogLevel bool

	// IsDrained, if set, reports whether an operator has drained the node.
	IsDrained func() bool

	// ProxyProtocol lists the hosts that may begin a connection with a PROXY protocol header.
	ProxyProtocol []netip.Prefix

	// Middleware, if set, wraps each route that needs authorization. It sees only authorized requests.
	Middleware func(http.Handler) http.Handler
}

// An Admin is the admin API's server. Its methods are safe for concurrent use, but Run may be called only once.
type Admin struct {
	conf            Config
	log             *zap.Logger
	ln              net.Listener
	handler         http.Handler
	auth            *authorizer
	probes          map[string]*livenessProbe // by part name
	started         time.Time
	shutdownTimeout time.Duration // changed only by tests
	draining        atomic.Bool
}

// New binds the listener. Run serves and closes it.
func New(o Options, c Config) (*Admin, error) {
	if err := checkNames(c.Parts); err != nil {
		return nil, err
	}
	if o.Addr == "" { // net.Listen would pick any port on all interfaces
		return nil, errors.New("admin: no address to listen on (set -admin)")
	}
	if strings.Trim(o.Addr, "0123456789") == "" {
		return nil, fmt.Errorf("-admin %s: missing host before the port; write 127.0.0.1:%[1]s", o.Addr)
	}
	ln, err := c.Estate.Listen(o.Addr)
	if err != nil {
		return nil, fmt.Errorf("admin: listen %s: %w (choose another with -admin)", o.Addr, rootCause(err))
	}
	return newAdmin(o, c, ln), nil
}

func newAdmin(o Options, c Config, ln net.Listener) *Admin {
	a := &Admin{
		conf: c, log: c.Log.Named("admin"), ln: ln,
		auth: newAuthorizer(o, ln.Addr()), probes: newProbes(c.Parts), started: time.Now(),
		shutdownTimeout: shutdownTimeout,
	}
	a.handler = a.routes()
	return a
}

// ServeHTTP serves a request as if it had arrived at the listener.
func (a *Admin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodOptions && r.RequestURI == "*" { // a health check, which no ServeMux pattern matches
		a.readyz(w, r)
		return
	}
	a.handler.ServeHTTP(w, r)
}

var partName = regexp.MustCompile(`^[a-z0-9-]+$`)

func checkNames(parts []NamedPart) error {
	seen := map[string]bool{}
	for _, p := range parts {
		if !partName.MatchString(p.Name) || seen[p.Name] {
			return fmt.Errorf("admin: part name %q is invalid or a duplicate", p.Name)
		}
		seen[p.Name] = true
	}
	return nil
}

// rootCause unwraps a network error, so that the message does not repeat the address and the system call.
func rootCause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		err = call.Err
	}
	return err
}

// Addr returns the listener's address.
func (a *Admin) Addr() net.Addr { return a.ln.Addr() }

// Drain makes /readyz return 503, so that load balancers stop sending viewers. It may be called more than once.
func (a *Admin) Drain() { a.draining.Store(true) }

// Run serves until ctx is done, and then returns within a second. A running profile is stopped early and delivered.
func (a *Admin) Run(ctx context.Context) error {
	var conns sync.WaitGroup
	srv := a.server(ctx, &conns)
	background, stop := context.WithCancel(ctx)
	defer stop()
	conns.Go(func() { a.probeLiveness(background) })
	served := make(chan error, 1)
	go func() { served <- srv.Serve(proxyProtocolListener{deadlineListener{a.ln}, a.conf.ProxyProtocol}) }()
	select {
	case err := <-served:
		stop()
		srv.Close() //nolint:errcheck // Serve's error is more useful
		a.waitForConns(&conns)
		return fmt.Errorf("admin: serve %s: %w", a.ln.Addr(), err)
	case <-ctx.Done():
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.shutdownTimeout)
	defer cancel()
	if srv.Shutdown(end) != nil {
		srv.Close() //nolint:errcheck // shutting down
	}
	<-served
	a.waitForConns(&conns)
	return nil
}

// maxConns limits the open connections. They need no token, and would otherwise use up the viewers' file descriptors.
const maxConns = 1024

// server returns the admin API's HTTP server, whose requests end with ctx. It has no ReadTimeout or WriteTimeout,
// because either would cancel a long pprof profile. conns counts the connection goroutines. The count is exact, because
// net/http reports StateNew before it starts such a goroutine, and the final state as the goroutine ends.
func (a *Admin) server(ctx context.Context, conns *sync.WaitGroup) *http.Server {
	open := tcp.Limiter{Max: maxConns}
	return &http.Server{
		Handler:           a,
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          stdLog(a.log),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		// The built-in handler would report any node as healthy.
		DisableGeneralOptionsHandler: true,
		ConnState: func(c net.Conn, s http.ConnState) {
			switch s {
			case http.StateNew:
				conns.Add(1)
				open.Add(c)
			case http.StateClosed, http.StateHijacked:
				open.Remove(c)
				conns.Done()
			}
		},
	}
}

// waitForConns waits a limited time for the goroutines that serve admin API connections. The limit keeps a component
// that hangs in its Status method from blocking shutdown.
func (a *Admin) waitForConns(conns *sync.WaitGroup) {
	ended := make(chan struct{})
	go func() {
		conns.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(a.shutdownTimeout):
		a.log.Warn("a request is still running at shutdown")
	}
}
