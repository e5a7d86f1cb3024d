package front

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/tcp"
)

// A listener accepts the connections that admission control allows, and counts their traffic. It survives running out
// of file descriptors.
type listener struct {
	net.Listener
	protocol         string
	tls              *tls.Config // nil without TLS
	gate             proxy.Admitter
	outcomes         *outcome.Recorder // may be nil
	priority         ConnPrioritizer
	firstByteTimeout time.Duration
	idleTimeout      time.Duration
	proxies          proxyPolicy
	pending          *pendingConns
	unqueued         *rate.Limiter // see unqueuedBurst
	log              *zap.Logger

	open              atomic.Int64
	refusedOpen       atomic.Int64 // see maxRefusedConns
	total, refused    atomic.Uint64
	handshakeFailures atomic.Uint64
	badProxyHeaders   atomic.Uint64
	in, out           atomic.Uint64 // bytes on the wire, including TLS overhead
	hits              atomic.Uint64 // responses on the fast path
}

type listenerStatus struct {
	Address           string `json:"address"`
	Open              int64  `json:"connections"`
	Total             uint64 `json:"connections_total"`
	Refused           uint64 `json:"refused_total"`
	InBytes           uint64 `json:"in_bytes"`
	OutBytes          uint64 `json:"out_bytes"`
	HandshakeFailures uint64 `json:"handshake_failures_total,omitempty"`
	BadProxyHeaders   uint64 `json:"broken_proxy_headers_total,omitempty"`
}

// listen binds a listener. It returns nil, nil if addr is empty.
func (f *Front) listen(protocol, addr string, tlsConfig *tls.Config) (*listener, error) {
	if addr == "" {
		return nil, nil
	}
	flag := strings.TrimSuffix(protocol, "-tcp")
	l, err := f.cfg.Estate.Listen(addr)
	if err != nil {
		return nil, fmt.Errorf("listen for %s on %s: %w (choose another with -%s)", protocol, addr,
			errors.Unwrap(err), flag)
	}
	ln := &listener{Listener: l, protocol: protocol, tls: tlsConfig, gate: f.cfg.Gate, outcomes: f.outcomes,
		priority: f.cfg.Priority, firstByteTimeout: f.cfg.RequestTimeout, unqueued: rate.NewLimiter(1, unqueuedBurst),
		idleTimeout: f.cfg.IdleTimeout, proxies: f.cfg.proxyPolicy(flag), log: f.log.With(zap.String("protocol", protocol))}
	ln.pending = newPendingConns(ln)
	ln.register(protocol, f.cfg.Metrics)
	return ln, nil
}

func (l *listener) register(protocol string, reg prometheus.Registerer) {
	reg = prometheus.WrapRegistererWith(prometheus.Labels{"protocol": protocol}, reg)
	counter := func(name, help string, v *atomic.Uint64) {
		reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(v.Load()) }))
	}
	counter("weir_front_connections_total", "Connections accepted.", &l.total)
	counter("weir_front_refused_total", "Connections refused by admission control.", &l.refused)
	counter("weir_front_received_bytes_total", "Bytes received from viewers.", &l.in)
	counter("weir_front_sent_bytes_total", "Bytes sent to viewers.", &l.out)
	if protocol == "http" || protocol == "https" {
		counter("weir_front_fast_path_responses_total", "Responses that a mode had ready, such as cache hits in RAM.",
			&l.hits)
	}
	if l.tls != nil {
		counter("weir_front_handshake_failures_total", "Failed TLS handshakes.", &l.handshakeFailures)
	}
	if l.proxies.isEnabled() {
		counter("weir_front_broken_proxy_headers_total",
			"Connections closed because of an invalid PROXY protocol header.", &l.badProxyHeaders)
	}
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_front_connections",
		Help: "Open viewer connections."},
		func() float64 { return float64(l.open.Load()) }))
}

func (l *listener) isRTSP() bool { return strings.HasPrefix(l.protocol, "rtsp") }

func (l *listener) isHTTP() bool { return strings.HasPrefix(l.protocol, "http") }

func (l *listener) panicScope() proxy.PanicScope {
	switch {
	case l.isRTSP():
		return proxy.ScopeRTSP
	case l.isHTTP():
		return proxy.ScopeHTTP
	}
	return proxy.ScopeConn
}

// addr, Close and status may be called on a nil listener, which stands for a disabled one.

func (l *listener) addr() net.Addr {
	if l == nil {
		return nil
	}
	return l.Addr()
}

// Close implements [net.Listener]. Accepted connections stay open.
func (l *listener) Close() error {
	if l == nil {
		return nil
	}
	err := l.Listener.Close()
	if l.pending != nil {
		l.pending.close()
	}
	return err
}

func (l *listener) status() *listenerStatus {
	if l == nil {
		return nil
	}
	return &listenerStatus{
		l.Addr().String(), l.open.Load(), l.total.Load(), l.refused.Load(), l.in.Load(), l.out.Load(),
		l.handshakeFailures.Load(), l.badProxyHeaders.Load(),
	}
}

// Accept implements [net.Listener]. It returns a *conn or [net.ErrClosed].
func (l *listener) Accept() (net.Conn, error) {
	if l.proxies.isEnabled() {
		select {
		case c := <-l.pending.ready:
			return c, nil
		case <-l.pending.done:
			return nil, net.ErrClosed
		}
	}
	for {
		c, err := l.acceptOne()
		if err != nil {
			return nil, err
		}
		if accepted := l.admit(c); accepted != nil {
			return accepted, nil
		}
	}
}

// start starts the accept loop if the PROXY protocol is enabled. Call it before Accept.
func (l *listener) start() {
	if l != nil && l.proxies.isEnabled() {
		l.pending.wg.Go(l.acceptLoop)
	}
}

// acceptLoop feeds Accept until the listener is closed. PROXY headers are read concurrently, so that a slow one delays
// no other connection.
func (l *listener) acceptLoop() {
	for {
		c, err := l.acceptOne()
		if err != nil {
			return
		}
		if l.proxies.trusts(addrPort(c.RemoteAddr()).Addr()) {
			l.pending.start(c, l.pending.readProxyHeader)
			continue
		}
		if accepted := l.admit(c); accepted != nil {
			select {
			case l.pending.ready <- accepted:
			case <-l.pending.done:
				accepted.Close()
			}
		}
	}
}

// acceptOne accepts a connection. It retries after every error but [net.ErrClosed], because errors such as EMFILE and
// ECONNABORTED are temporary.
func (l *listener) acceptOne() (net.Conn, error) {
	pause := 5 * time.Millisecond
	for {
		c, err := l.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil, err
		case err != nil:
			l.log.Warn("cannot accept a connection; check the limit on open files", zap.Error(err),
				zap.Duration("retry", pause))
			time.Sleep(pause)
			pause = min(2*pause, time.Second)
			continue
		}
		return c, nil
	}
}

// admit checks a connection without a PROXY header. If it is refused, admit disposes of it and returns nil.
func (l *listener) admit(c net.Conn) *conn {
	defer proxy.Recover(l.log, l.panicScope(), func(error) { c.Close() })
	accepted, refusal := l.checkGate(c, c.RemoteAddr())
	switch {
	case refusal == nil:
	case l.canRespond(refusal):
		l.pending.start(c, func(c net.Conn) { l.pending.refuse(c, nil, refusal) })
	default:
		c.Close()
	}
	return accepted
}

// checkGate checks a new connection from remote with admission control, and wraps it if it is allowed.
func (l *listener) checkGate(c net.Conn, remote net.Addr) (*conn, *proxy.Refusal) {
	accept := l.gate.Accept
	if l.tls != nil {
		accept = l.priority.AcceptTLS
	}
	leave, err := accept(addrPort(remote).Addr())
	if err != nil {
		l.countRefusal(addrPort(remote), err)
		return nil, proxy.Refused(err)
	}
	l.total.Add(1)
	l.open.Add(1)
	below, _ := c.(*net.TCPConn)
	return &conn{Conn: tcp.Of(c), tcp: below, l: l, remote: remote, release: leave}, nil
}

func (l *listener) countRefusal(client netip.AddrPort, err error) {
	l.refused.Add(1)
	protocol := strings.TrimSuffix(strings.TrimSuffix(l.protocol, "-tcp"), "s") // as in Viewer.Protocol
	l.outcomes.Refuse(&proxy.Viewer{Addr: client, Protocol: protocol}, "", err)
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		ap := t.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}
