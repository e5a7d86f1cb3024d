// Package front is the server that viewers connect to. It listens, terminates TLS, responds to RTSP OPTIONS and
// health checks itself, reads the first request that names a resource, checks it with admission control, and passes the
// connection or request to the handler chain. It also counts bytes on the wire, enforces timeouts, and drains viewers
// at shutdown. It knows nothing about media.
//
// Simple HTTP/1.1 requests for which the handler has a response ready ([proxy.FastHandler]) take a fast path that
// bypasses net/http, with or without TLS; see fastPathConn. HTTP/2 is served by package h2, or without hits by
// net/http if Options.HTTP2Server selects that.
//
// The client's address comes from a PROXY protocol header, X-Forwarded-For or Forwarded only if the sender is a
// configured proxy. Credentials that admission control has consumed are removed before the handler sees an HTTP
// request; RTSP handlers strip their first request themselves. An RTSP client may be refused eight times on one
// connection. Connections refused for lack of capacity get a response, up to 64 at a time per listener. Malformed
// requests are reported to admission control, except those that net/http rejects inside TLS, which are not visible
// here.
//
// Other protocols declare listeners of their own ([proxy.ListenerSpec]). The front accepts their clients in the same
// way, and leaves everything from the first byte on to a [proxy.ProtocolServer].
//
// RTSP may be tunneled through two HTTP connections with the same session cookie ([rtsp.TunnelRegistry]), on the HTTP
// or the RTSP port. Handlers see an ordinary RTSP connection.
//
// A slow client cannot hold a connection. The first request and each HTTP header must arrive within FirstByte, and a
// body that no handler reads within 30 s. A handler that reads a body sets its own deadlines. A write without a
// deadline fails once the client has accepted less than 16 KiB within Idle, or 64 KiB on an HTTP/2 stream.
//
// Limits: an RTSP message may have 8 KiB per line, 32 KiB of header and 256 KiB of body (see package wire). An HTTP
// header may have 64 KiB. A version 1 PROXY header must arrive in one segment.
package front

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/icecast"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/server/front/internal/h2"
	"weir/proxy/sys/inherit"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/roster"
)

// Config holds a Front's options and dependencies.
type Config struct {
	Options
	Handler proxy.Handler // the handler chain; a proxy.FastHandler enables the fast path
	Gate    proxy.Admitter
	Rules   *httprule.Set                   // may be nil
	Servers map[string]proxy.ProtocolServer // for Options.Protocols, by protocol
	Peer    func(token, path string) bool   // verifies the Weir-Peer token for a path; nil without a cluster
	Estate  *inherit.State                  // inherited listeners; may be nil
	Metrics prometheus.Registerer
	Log     *zap.Logger

	// Recorder gets the end of each request. It may be nil.
	Recorder *outcome.Recorder

	// Priority is the part of admission control that protects playing viewers from a crowd. It may be nil.
	Priority ConnPrioritizer

	// Ready returns why the node is not ready for viewers, or nil. It decides the health checks on the viewers' ports.
	// The error of an overload is a [proxy.Refusal] with that reason. Ready may be nil.
	Ready func() error
	// Waits reports whether the node takes no requests at all, not even from other edges. It may be nil.
	Waits func() bool

	// PeerRTSP and PeerHTTP yield the authenticated connections of other edges. Both or neither may be nil.
	PeerRTSP, PeerHTTP net.Listener

	// CanPublish reports that Handler accepts RTSP publishers. Their first request has Viewer.Publish set.
	CanPublish bool

	// Roster is nil outside a cluster with keys.
	Roster *roster.Roster
	// Listeners corrects the status of an Icecast origin. It may be nil.
	Listeners icecast.ListenersFunc

	// TakesPathTokens reports whether a path may begin with a token; see package pathtoken. It may be nil.
	TakesPathTokens func() bool

	// FallbackOf returns the path of the page that replaces a 404 for a path, or "". It does no I/O, and may be nil.
	FallbackOf func(path string) string

	// Resolver extends the rules for a stream to its other URLs. It may be nil.
	Resolver proxy.Resolver
	// PublicAddress is where the rule option https-only sends viewers: a base URL, only a host, or the zero value.
	PublicAddress url.URL
}

// A Front serves viewers over HTTP and RTSP, with and without TLS. It is a [proxy.Part].
type Front struct {
	cfg                Config
	log                *zap.Logger
	fastHandler        proxy.FastHandler // cfg.Handler, if it is one
	outcomes           *outcome.Recorder // may be nil
	certs              *certStore        // nil without TLS
	http, https        *listener         // nil if disabled
	rtsp, rtsps        *listener
	peerRTSP, peerHTTP *listener // nil without a cluster
	ports              []protocolPort
	ownHTTP2           h2.Server // has no connections if cfg.HTTP2Server selects net/http
	rules              atomic.Pointer[httprule.Set]
	draining           atomic.Bool
	lastReadiness      atomic.Pointer[readinessResult]
	lastTokenWarning   atomic.Int64  // Unix time of the last warning about an invalid peer token
	drainTimeout       atomic.Int64  // a time.Duration
	handedOver         atomic.Bool   // see HandOver
	handOverBegun      chan struct{} // capacity 1; signaled by HandOver
	timeoutChanged     chan struct{} // capacity 1; signaled by SetDrainTimeout

	mu      sync.Mutex
	tunnels rtsp.TunnelRegistry
	viewers map[any]context.CancelFunc // keyed by *conn, *fastPathConn, *h2.Stream or *http.Request
	empty   chan struct{}              // closed when viewers becomes empty; nil without a waiter
}

var (
	_ proxy.Part            = (*Front)(nil)
	_ proxy.Drainer         = (*Front)(nil)
	_ proxy.LivenessChecker = (*Front)(nil)
)

// New loads the certificate and binds the listeners.
func New(cfg Config) (*Front, error) {
	if cfg.Priority == nil {
		cfg.Priority = equalPriority{cfg.Gate}
	}
	f := &Front{
		cfg: cfg, log: cfg.Log.Named("front"), viewers: map[any]context.CancelFunc{},
		timeoutChanged: make(chan struct{}, 1), handOverBegun: make(chan struct{}, 1),
		outcomes: cfg.Recorder,
	}
	f.fastHandler, _ = cfg.Handler.(proxy.FastHandler)
	f.rules.Store(cfg.Rules)
	f.drainTimeout.Store(int64(cfg.DrainTimeout))
	if cfg.hasTLS() {
		var err error
		if f.certs, err = newCertStore(&cfg.Options, f.log); err != nil {
			return nil, err
		}
		f.certs.register(cfg.Metrics)
	}
	if err := f.bind(); err != nil {
		for _, l := range f.listeners() {
			l.Close() //nolint:errcheck // nothing was accepted yet
		}
		return nil, err
	}
	f.peerRTSP, f.peerHTTP = f.peerListener("rtsp-peer", cfg.PeerRTSP), f.peerListener("http-peer", cfg.PeerHTTP)
	return f, nil
}

func (f *Front) bind() (err error) {
	optional := f.cfg.ClientAuth == "optional"
	for _, b := range []struct {
		to             **listener
		protocol, addr string
		tls            *tls.Config
	}{
		{&f.rtsp, "rtsp", f.cfg.RTSP, nil},
		{&f.http, "http", f.cfg.HTTP, nil},
		{&f.rtsps, "rtsps", f.cfg.RTSPS, f.certs.tlsConfig(optional)},
		{&f.https, "https", f.cfg.HTTPS, f.certs.tlsConfig(optional, f.cfg.httpsProtocols()...)},
	} {
		if *b.to, err = f.listen(b.protocol, b.addr, b.tls); err != nil {
			return err
		}
	}
	return f.bindProtocols()
}

// HTTPAddr returns the address of the HTTP listener, or nil if it is disabled.
func (f *Front) HTTPAddr() net.Addr { return f.http.addr() }

// HTTPSAddr returns the address of the HTTPS listener, or nil if it is disabled.
func (f *Front) HTTPSAddr() net.Addr { return f.https.addr() }

// RTSPAddr returns the address of the RTSP listener, or nil if it is disabled.
func (f *Front) RTSPAddr() net.Addr { return f.rtsp.addr() }

// RTSPSAddr returns the address of the RTSPS listener, or nil if it is disabled.
func (f *Front) RTSPSAddr() net.Addr { return f.rtsps.addr() }

// Run serves until ctx is done. It then stops accepting, waits up to the drain timeout for viewers to leave,
// disconnects the remaining ones gradually, and returns.
func (f *Front) Run(ctx context.Context) error {
	// Viewers outlive ctx while they drain; shutdown ends them.
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var wg, accepting sync.WaitGroup
	for _, l := range f.listeners() {
		l.start()
	}
	for _, l := range []*listener{f.rtsp, f.rtsps} {
		accepting.Go(func() { f.acceptRTSP(serving, l) })
	}
	releaseUDP, stopUDP := f.serveProtocols(serving, &accepting)
	defer stopUDP()
	if f.certs != nil {
		wg.Go(func() { f.certs.watch(serving) })
	}
	stopPeers := f.servePeers(ctx, serving)
	srv := f.httpServer(serving)
	var err error
	accepting.Go(func() { err = f.acceptHTTP(srv) })
	accepting.Go(func() { f.acceptHTTPS(serving, srv, &wg) })
	f.log.Info("started", zap.String("rtsp", f.rtsp.addrOrOff()), zap.String("http", f.http.addrOrOff()),
		zap.String("rtsps", f.rtsps.addrOrOff()), zap.String("https", f.https.addrOrOff()))
	if !proxy.Wait(ctx, f.handOverBegun) {
		f.Drain()
	}
	for _, l := range f.listeners() {
		l.Close() //nolint:errcheck // shutting down
	}
	accepting.Wait() // so that the drain sees the last accepted connection
	if f.handedOver.Load() {
		releaseUDP()
		<-ctx.Done()
		f.Drain()
	}
	f.waitAfterHandOver(srv)
	f.shutdown(srv)
	stop()
	stopPeers()
	wg.Wait()
	f.ownHTTP2.Wait()
	<-f.whenEmpty() // net/http does not wait for handlers of closed connections
	f.log.Info("stopped")
	return err
}

// Drain makes health checks return 503, so that load balancers stop sending viewers.
func (f *Front) Drain() { f.draining.Store(true) }

// SetDrainTimeout changes how long viewers may stay once Run's context is done, for example to stop quickly on Ctrl-C.
func (f *Front) SetDrainTimeout(d time.Duration) {
	f.drainTimeout.Store(int64(d))
	proxy.Notify(f.timeoutChanged)
}

// HandOver leaves the viewers' sockets to a new process. Call it as soon as that reads them, since it would discard the
// packets of this one's UDP sessions. Other edges are served until Run's context is done. Existing viewers may then
// stay without limit, until SetDrainTimeout is called.
func (f *Front) HandOver() {
	f.handedOver.Store(true)
	proxy.Notify(f.handOverBegun)
}

// Ready implements [proxy.Part]. An invalid certificate only degrades the node: the other edges have the same one, so
// moving viewers would not help.
func (f *Front) Ready() error {
	switch {
	case f.draining.Load():
		return alert.Drain.Wrap(errors.New("draining"))
	case f.certs != nil:
		return f.certs.ready()
	}
	return nil
}

// Ping implements [proxy.LivenessChecker].
func (f *Front) Ping() {
	f.mu.Lock()
	defer f.mu.Unlock()
}

// Status implements proxy.Part.
func (f *Front) Status() any {
	return struct {
		RTSP        *listenerStatus            `json:"rtsp,omitempty"`
		HTTP        *listenerStatus            `json:"http,omitempty"`
		RTSPS       *listenerStatus            `json:"rtsps,omitempty"`
		HTTPS       *listenerStatus            `json:"https,omitempty"`
		Protocols   map[string]*listenerStatus `json:"protocols,omitempty"`
		Certificate *certStatus                `json:"certificate,omitempty"`
		Draining    bool                       `json:"draining"`
	}{
		f.rtsp.status(), f.http.status(), f.rtsps.status(), f.https.status(), f.protocolStatus(), f.certs.status(),
		f.draining.Load(),
	}
}

// addrOrOff returns the address of l for the log, or "off" if l is nil.
func (l *listener) addrOrOff() string {
	if l == nil {
		return "off"
	}
	return l.Addr().String()
}
