package srtconn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	srtnet "github.com/datarhei/gosrt/net"
	"github.com/datarhei/gosrt/packet"
	"go.uber.org/zap"

	"weir/proxy"
)

const (
	// maxPending is how many callers may wait for the response to their conclusion.
	maxPending = 1024
	// handshakeBacklog is how many handshakes may wait to be parsed. They have a goroutine of their own, so that in a
	// flood they are dropped, and the packets of connections do not wait behind them.
	handshakeBacklog = 512
	// maxHandshakeAge is the longest that a caller is taken to have waited for its connection.
	maxHandshakeAge = 10 * time.Second
	// ignoredLogInterval is the shortest time between two log entries for one cause of ignoring a handshake.
	ignoredLogInterval = 10 * time.Second
)

// The causes for which a handshake never reaches the handler, besides errRendezvous and rejectBacklog.
var (
	errMalformed = errors.New("malformed SRT handshake")
	errFlood     = errors.New("more handshakes arrive than can be processed")
	errCookie    = errors.New("wrong cookie; a NAT or a load balancer may have changed the caller's address or edge")
)

// A Listener accepts callers on one socket. It keeps no state for a caller that has not returned its cookie.
type Listener struct {
	// OnIgnored gets the cause of each log entry about a handshake that did not reach the handler. It may be nil.
	OnIgnored func(error)

	socket    Socket
	log       *zap.Logger
	handler   func(*Request)
	cookies   *srtnet.SYNCookie
	handlers  sync.WaitGroup
	scheduler scheduler
	hellos    chan hello
	isFlooded atomic.Bool         // a hello has not fit
	loggedAt  map[error]time.Time // by cause; only serveHandshakes uses it

	mu       sync.Mutex
	byCaller map[callerKey]*Request
	byID     map[uint32]*Request
	pending  int
}

// A hello is a handshake packet that has not been parsed.
type hello struct {
	body []byte
	from Route
	age  time.Duration // of the caller's socket, by the packet's timestamp
}

// A callerKey identifies the repetitions of a conclusion.
type callerKey struct {
	addr netip.AddrPort
	id   uint32
}

// NewListener returns a listener that calls handler on a new goroutine for each caller. When handler returns, the
// caller is rejected or its connection is closed.
func NewListener(s Socket, log *zap.Logger, handler func(*Request)) *Listener {
	cookies, err := srtnet.NewSYNCookie("", nil)
	must(err) // crypto/rand never fails
	return &Listener{
		socket: s, log: log, handler: handler, cookies: cookies, hellos: make(chan hello, handshakeBacklog),
		byCaller: map[callerKey]*Request{}, byID: map[uint32]*Request{}, loggedAt: map[error]time.Time{},
	}
}

// Run serves until ctx is done. It then closes all connections, and waits for the handlers. It leaves the socket open.
//
// When handedOver is closed, Run leaves the reading of the socket to another process. It rejects the pending callers,
// and moves each connection to a socket of its own.
func (l *Listener) Run(ctx context.Context, handedOver <-chan struct{}) {
	var readers sync.WaitGroup
	readers.Go(func() { readPackets(l.socket, l.log, l.dispatch) })
	l.serveHandshakes(ctx, handedOver)
	requests := l.requests()
	l.socket.Interrupt()
	for _, r := range requests {
		if c := r.connection(); c == nil || ctx.Err() != nil || !l.detach(c, &readers) {
			r.Reject(RejectStatus(http.StatusServiceUnavailable))
		}
	}
	<-ctx.Done()
	for _, r := range requests {
		r.Reject(rejectPeer)
	}
	readers.Wait()
	l.handlers.Wait()
}

func (l *Listener) serveHandshakes(ctx context.Context, handedOver <-chan struct{}) {
	for {
		select {
		case h := <-l.hellos:
			l.handleHandshake(h)
		case <-ctx.Done():
			return
		case <-handedOver:
			return
		}
	}
}

// detach reads the packets of c from a socket of its own until c ends, and reports whether it has got one.
func (l *Listener) detach(c *Conn, readers *sync.WaitGroup) bool {
	s, err := l.socket.Divert(c.peer.Route)
	if err != nil {
		l.log.Warn("an SRT connection cannot outlive the upgrade", zap.Error(err))
		return false
	}
	readers.Go(func() { readPackets(s, l.log, l.dispatch) })
	readers.Go(func() { <-c.done; s.Close() })
	return true
}

func (l *Listener) requests() []*Request {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.byID))
}

func (l *Listener) dispatch(p packet.Packet, from Route) {
	if isHandshake(p) {
		select {
		case l.hellos <- hello{bytes.Clone(p.Data()), from, time.Duration(p.Header().Timestamp) * time.Microsecond}:
		default: // the caller repeats it
			l.isFlooded.Store(true)
		}
		return
	}
	l.mu.Lock()
	r := l.byID[p.Header().DestinationSocketId]
	l.mu.Unlock()
	if r == nil {
		return
	}
	if c := r.connection(); c != nil {
		c.handle(p, from)
	}
}

func (l *Listener) handleHandshake(in hello) {
	defer proxy.Recover(l.log, proxy.ScopeConn, nil)
	from := in.from
	if l.isFlooded.Swap(false) {
		l.logIgnored(errFlood, from)
	}
	switch h, err := parseHandshake(in.body); {
	case err != nil:
		l.logIgnored(err, from)
	case h.HandshakeType == packet.HSTYPE_WAVEHAND:
		l.logIgnored(errRendezvous, from)
	case h.HandshakeType == packet.HSTYPE_INDUCTION: // the response is no larger than the request
		response := newHandshake(h.HandshakeType, h.SRTSocketId, h.InitialPacketSequenceNumber.Val(), from)
		response.ExtensionField, response.SynCookie = magic, l.cookies.Get(from.Remote.String())
		l.socket.Write(from, marshalHandshake(response, h.SRTSocketId, time.Now()))
	case h.HandshakeType != packet.HSTYPE_CONCLUSION:
		l.logIgnored(fmt.Errorf("%w: it has the type %v", errMalformed, h.HandshakeType), from)
	case !l.cookies.Verify(h.SynCookie, from.Remote.String()):
		l.logIgnored(errCookie, from)
	default:
		// gosrt's caller, as in MediaMTX, counts the listener's timestamps from its own start. If they began now, the
		// duration of the handshake would be missing from its latency. libsrt takes their origin from the response.
		r := &Request{listener: l, hello: h, route: from, start: time.Now().Add(-min(in.age, maxHandshakeAge))}
		if known, why := l.register(r); known != nil {
			known.repeatResponse()
		} else if why != 0 {
			r.respond(r.rejection(why))
			l.logIgnored(why, from)
		}
	}
}

// logIgnored logs a handshake that does not reach the handler. Anyone can send those, so the log has a limit for each
// cause that an error wraps.
func (l *Listener) logIgnored(err error, from Route) {
	cause := cmp.Or(errors.Unwrap(err), err)
	if time.Since(l.loggedAt[cause]) < ignoredLogInterval {
		return
	}
	l.loggedAt[cause] = time.Now()
	l.log.Info("SRT handshake ignored", zap.Stringer("address", from.Remote), zap.Error(err))
	if l.OnIgnored != nil {
		l.OnIgnored(err)
	}
}

// register starts the handler for r, unless r repeats a known request or there is a reason to reject it.
func (l *Listener) register(r *Request) (known *Request, why Rejection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch known = l.byCaller[r.key()]; {
	case known != nil:
		return known, 0
	case l.pending >= maxPending:
		return nil, rejectBacklog
	}
	for r.id == 0 || l.byID[r.id] != nil {
		r.id = randomID()
	}
	l.byCaller[r.key()], l.byID[r.id] = r, r
	l.pending++
	l.handlers.Go(func() {
		defer l.unregister(r)
		defer r.Reject(rejectPeer)
		defer proxy.Recover(l.log, proxy.ScopeConn, nil)
		l.handler(r)
	})
	return nil, 0
}

func (l *Listener) unregister(r *Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byCaller, r.key())
	delete(l.byID, r.id)
}

func (l *Listener) endPending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending--
}

// A Request is a caller that has proven its address. Callers wait 3 s for the response by default.
type Request struct {
	listener *Listener
	hello    *handshake
	route    Route
	start    time.Time
	id       uint32 // of the socket on this side

	mu       sync.Mutex
	keys     *keyring
	isValid  bool                 // it has passed Verify
	response *packet.CIFHandshake // nil while it is pending
	conn     *Conn
}

func (r *Request) key() callerKey { return callerKey{r.route.Remote, r.hello.SRTSocketId} }

// Addr returns the caller's address.
func (r *Request) Addr() netip.AddrPort { return r.route.Remote }

// StreamID returns the caller's stream ID, which may contain credentials.
func (r *Request) StreamID() string { return r.hello.StreamId }

// Check returns a Rejection if the caller's version or settings are not supported. Verify includes it.
func (r *Request) Check() error {
	if why := r.hello.check(); why != 0 {
		return why
	}
	return nil
}

// Verify checks that the caller's settings are supported, and that it has one of the passphrases, or none if there are
// none. Otherwise it rejects the caller, and returns the Rejection.
func (r *Request) Verify(passphrases ...string) error {
	keys, why := r.openKeys(passphrases)
	if why != 0 {
		r.Reject(why)
		return why
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keys, r.isValid = keys, true
	return nil
}

func (r *Request) openKeys(passphrases []string) (*keyring, Rejection) {
	switch why := r.hello.check(); {
	case why != 0:
		return nil, why
	case r.hello.HasKM != (len(passphrases) > 0):
		return nil, RejectUnsecure
	case !r.hello.HasKM:
		return nil, 0
	}
	for _, passphrase := range passphrases {
		if keys, err := openKeyring(passphrase, r.hello.SRTKM); err == nil {
			return keys, 0
		}
	}
	return nil, RejectBadSecret
}

// Accept returns the connection, and establishes it on the first call. It returns nil if the caller has been rejected,
// or has not passed Verify.
func (r *Request) Accept(cfg Config) *Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.response != nil || !r.isValid {
		return r.conn
	}
	p := r.hello.peer(r.route, cfg)
	h := newHandshake(packet.HSTYPE_CONCLUSION, r.id, p.firstSeq, r.route)
	h.MaxTransmissionUnitSize = uint32(p.mtu)
	h.HasHS, h.SRTHS, h.HasKM, h.SRTKM = true, newExtension(p.latency), r.hello.HasKM, r.hello.SRTKM
	r.decide(h)
	cfg.scheduler = &r.listener.scheduler
	r.conn = newConn(r.listener.socket, p, r.keys, cfg, r.start)
	return r.conn
}

// Reject refuses a pending caller, or closes the connection of an accepted one.
func (r *Request) Reject(why Rejection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn != nil {
		r.conn.Close()
	} else if r.response == nil {
		r.decide(r.rejection(why))
	}
}

func (r *Request) rejection(why Rejection) packet.CIFHandshake {
	firstSeq := r.hello.InitialPacketSequenceNumber.Val()
	return newHandshake(packet.HandshakeType(rejectionBase+why), r.id, firstSeq, r.route)
}

func (r *Request) decide(response packet.CIFHandshake) {
	r.response = &response
	r.respond(response)
	r.listener.endPending()
}

func (r *Request) respond(h packet.CIFHandshake) {
	h.SynCookie = r.hello.SynCookie
	r.listener.socket.Write(r.route, marshalHandshake(h, r.hello.SRTSocketId, r.start))
}

// repeatResponse is for a caller that repeats its conclusion, because the response was lost.
func (r *Request) repeatResponse() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.response != nil {
		r.respond(*r.response)
	}
}

func (r *Request) connection() *Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.conn
}
