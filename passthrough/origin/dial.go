package origin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"weir/passthrough/internal/capacity"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/login"
	"weir/proxy/sys/moment"
	"weir/proxy/sys/tcp"
	"weir/proxy/traffic/uplink"
)

// DialRTSP implements [proxy.Upstream]. It tries the candidates in order. The session counts toward the origin's load
// from before the dial until the link is closed. If all healthy origins fail, it also tries those marked down, since
// one may have recovered.
func (b *Balancer) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if in, ok := b.catalog.Group(w.Path); ok {
		return groupLink(in, w)
	}
	if err := b.activateListed(w.Path); err != nil {
		return nil, err
	}
	q := b.criteriaFor(w)
	s := b.table.searchFor(q)
	if s != nil {
		q.locate(s)
	}
	all, err := b.dialer.candidates(q)
	if err != nil {
		b.hintAtGroups(w.Path, err)
		return nil, err
	}
	link, errs := b.dialer.dialAny(ctx, all, &q)
	if link == nil && len(errs) > 0 && ctx.Err() == nil && w.Origin == "" {
		q := q
		q.avoid = slices.Clone(q.avoid)
		for _, o := range all {
			q.avoid = append(q.avoid, o.name)
		}
		if rest, err := b.dialer.candidates(q); err == nil {
			var more []error
			link, more = b.dialer.dialAny(ctx, rest, &q)
			errs = append(errs, more...)
		}
	}
	if link == nil {
		return nil, dialRefusal(ctx, errs)
	}
	if s != nil {
		s.Pool, link.Search = &searchPool{b.recorder, q, all}, s
	}
	if o := link.Conn.(*originConn).o; o.HasCredentials() && q.protocol == rtspProtocol {
		trackLogin(link, o.sessionLogin(w.Path))
	}
	return link, nil
}

// criteriaFor returns the criteria for a publisher, a pull or a relayed session.
func (b *Balancer) criteriaFor(w proxy.DialRequest) selectionCriteria {
	q := selectionCriteria{protocol: rtspProtocol, path: w.Path, origin: w.Origin, avoid: w.Avoid}
	switch {
	case w.Publish:
		q.protocol = rtmpProtocol
		b.table.placePublisher(&q, w.Prefer)
	case w.HTTP: // proxied viewers can move to the pull only if it has the same media
		q.protocol, q.stickyKey, q.prefer = httpProtocol, b.router.streams.StreamKey(w.Path), b.table.streaming(w.Path)
	case w.AnySource:
		q.protocol = anyLive
		b.table.placePull(&q, w.Prefer)
	}
	return q
}

// placePublisher leads a stream back to its last origin, unless that is a backup. In place of random choices it hashes
// the path, so that edges mostly agree even if they do not know that origin. isLast may be nil.
func (t *originTable) placePublisher(q *selectionCriteria, isLast func(origin string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.opts.Balance == "p2c" {
		q.stickyKey = q.path
	}
	p := t.pool(q.protocol, q.path)
	if p == nil || isLast == nil {
		return
	}
	for _, o := range p.origins {
		if !o.IsBackup() && isLast(o.name) {
			q.prefer = o.name
		}
	}
}

// placePull leads a pull to the origin to which its stream is forwarded. hasStream may be nil.
func (t *originTable) placePull(q *selectionCriteria, hasStream func(origin string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pool(q.protocol, q.path)
	if p == nil || hasStream == nil {
		return
	}
	for _, o := range p.origins {
		if hasStream(o.name) {
			q.forwardedTo = o.name
		}
	}
	if !p.isMixed { // otherwise RTSP comes first
		q.prefer = q.forwardedTo
	}
}

// A dialer connects to origins for viewers, and records the results.
type dialer struct {
	opts     *Options
	table    *originTable
	recorder *healthRecorder
	logins   *login.Backoff
	uplink   *uplink.Scheduler
	log      *zap.Logger
	dial     func(ctx context.Context, addr string, listServer netip.Addr) (net.Conn, error)

	askAgent     capacity.SendFunc // nil without a cluster
	agentWarning rate.Sometimes
}

// fallbackDelay is how long a dial may take before the next origin is dialed in parallel. It leaves time for one
// retransmission of a lost SYN (RFC 6298 §2.1).
const fallbackDelay = 1500 * time.Millisecond

// A dialRace dials origins in order until one connects. It starts the next dial when the previous one fails or exceeds
// fallbackDelay.
type dialRace struct {
	dialer    *dialer
	ctx       context.Context
	q         *selectionCriteria
	remaining []*origin // not dialed yet
	pending   int       // dials in progress
	done      chan dialResult
}

// A dialResult is the outcome of one dial in a dialRace.
type dialResult struct {
	o       *origin
	release func()
	c       net.Conn // nil for a source that is not dialed
	err     error
}

// dialAny returns a link to the first origin that connects, or nil if none does. Dials that lose the race continue in
// the background, so that their results update the origins' health.
func (d *dialer) dialAny(ctx context.Context, all []*origin, q *selectionCriteria) (link *proxy.Link, errs []error) {
	dials, cancel := withDeadlineOnly(ctx)
	r := &dialRace{dialer: d, ctx: dials, q: q, remaining: all, done: make(chan dialResult, len(all))}
	defer func() {
		if r.pending == 0 {
			cancel()
			return
		}
		go r.cleanUp(cancel)
	}()
	gone := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) { // on a deadline, the dials time out by themselves
			cancel()
		}
	})
	defer gone()
	late := time.NewTimer(fallbackDelay)
	defer late.Stop()
	r.start(true)
	for r.pending > 0 {
		select {
		case f := <-r.done:
			r.pending--
			if f.err == nil {
				conn, _ := f.c.(*net.TCPConn)
				return d.newLink(conn, f.release, f.o, q), nil
			}
			f.release()
			errs = append(errs, f.err)
			if dials.Err() != nil {
				<-ctx.Done() // same deadline, but the two timers do not fire simultaneously
			}
			if ctx.Err() != nil {
				continue
			}
		case <-late.C:
		}
		if r.start(false) {
			late.Reset(fallbackDelay)
		}
	}
	return nil, errs
}

// start dials the next origin in the background, and returns false if none is left. first is true for the first origin
// of the race, on which originTable.candidates has already reserved a session.
func (r *dialRace) start(first bool) bool {
	for len(r.remaining) > 0 {
		o := r.remaining[0]
		r.remaining = r.remaining[1:]
		release, ok := o.tryAcquire(r.q, first)
		first = false
		if !ok {
			continue // it has reached its session limit in the meantime
		}
		r.pending++
		if !o.IsDialed() {
			r.done <- dialResult{o: o, release: release}
			return true
		}
		go func() {
			c, err := r.dialer.connect(r.ctx, o)
			r.done <- dialResult{o, release, c, err}
		}()
		return true
	}
	return false
}

// cleanUp waits for the dials that lost the race and closes their connections.
func (r *dialRace) cleanUp(cancel context.CancelFunc) {
	defer cancel()
	for range r.pending {
		f := <-r.done
		f.release()
		if f.c != nil {
			f.c.Close()
		}
	}
}

// withDeadlineOnly returns a context that has the deadline of ctx but ignores its cancellation.
func withDeadlineOnly(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), end)
	}
	return context.WithCancel(context.WithoutCancel(ctx))
}

// An originConn is a connection to an origin. Closing it releases its session from the origin's count.
type originConn struct {
	*net.TCPConn // nil for sources that are not dialed
	reader       io.Reader
	o            *origin
	table        *originTable
	path         string
	isClosed     bool // guarded by originTable.mu
	release      func()
	opened       time.Time
	isPublisher  bool
	lastMedia    moment.Time // set by the user of the link
}

// Read implements [net.Conn].
func (c *originConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// TCP returns the socket, for a tcp.BatchReader.
func (c *originConn) TCP() *net.TCPConn { return c.TCPConn }

// Close implements [net.Conn].
func (c *originConn) Close() error {
	c.release()
	c.o.linkClosed(c)
	if c.TCPConn == nil {
		return nil
	}
	return c.TCPConn.Close()
}

func (d *dialer) newLink(conn *net.TCPConn, release func(), o *origin, q *selectionCriteria) *proxy.Link {
	c := &originConn{TCPConn: conn, o: o, release: release, opened: time.Now()}
	c.table, c.path, c.isPublisher = d.table, q.path, q.isPublisher()
	fail := func(err error) { d.recorder.recordSessionFailure(o, c, err) }
	if conn != nil {
		c.reader = tcp.Of(conn)
	} else if !o.IsDialed() { // the source pushes datagrams to the edge, so its sessions stand in for dials
		fail = func(err error) { d.recorder.recordDial(o, err, true) }
	}
	return &proxy.Link{
		Conn:   c,
		Leave:  o.linkOpened(c, q.path),
		URL:    o.targetOf(q.path),
		Header: o.Header,
		TLS:    o.resumingTLS(),
		Origin: o.name,
		Fail:   fail,

		CountAnswer: d.recorder.metrics.meterOf(o).Add,
		Transport:   o.Transport,
		LastMedia:   &c.lastMedia,
		ListServer:  o.ListServer,
		HasLimit:    o.Max > 0 || o.HasListLimit,
		IsExclusive: o.isExclusive,
		Logins:      d.logins,

		MaxVariants:  o.Variants,
		AllowsWrites: o.AllowsWrites,
		PageURL:      o.PageURL,
		SWFURL:       o.SWFURL,
	}
}

// isExclusive implements proxy.Link.IsExclusive. A drain or an upgrade moves all sessions at once, so max must have
// room for twice as many. A UDP source has no health check either, but no sessions.
func (o *origin) isExclusive() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	isAtMax := o.Max > 0 && 2*o.sessions > o.Max
	hasSessions := o.IsDialed() || o.URL.Scheme == "srt"
	return isAtMax || o.IsListed() || (hasSessions && !o.IsProbed())
}

// A dialError is a failure to connect, which means that the origin has not received the request.
type dialError struct {
	origin string
	err    error
}

func (e *dialError) Error() string { return fmt.Sprintf("origin %s: %v", e.origin, e.err) }
func (e *dialError) Unwrap() error { return e.err }

func isDialError(err error) bool {
	_, ok := errors.AsType[*dialError](err)
	return ok
}

// connect dials an origin for a viewer and records the result. Its errors are of type *dialError and contain no
// credentials.
func (d *dialer) connect(ctx context.Context, o *origin) (net.Conn, error) {
	o.dialing.Add(1)
	defer o.dialing.Add(-1)
	awaitProbes(ctx, d.table.atSameServer(o))
	endDial, err := d.reservePlace(ctx, o)
	if err != nil {
		return nil, err
	}
	defer endDial()
	dctx, cancel := context.WithTimeout(ctx, d.opts.Timeout)
	defer cancel()
	c, err := d.open(dctx, o)
	if err != nil {
		err = &dialError{o.name, outcome.AtOrigin(o.name, err)}
	} else if o.Proxy == nil {
		o.sockets.add(c)
	}
	if !errors.Is(ctx.Err(), context.Canceled) { // a dial canceled by the viewer is not the origin's fault
		d.recorder.recordDial(o, err, ctx.Err() == nil)
		if err != nil {
			d.recorder.metrics.meterOf(o).AddFailure()
		}
	}
	return c, err
}

// open returns a connection to o, or to its proxy. For TLS, that is a tunnel to o.
func (d *dialer) open(ctx context.Context, o *origin) (_ net.Conn, err error) {
	if o.http != nil {
		began := time.Now()
		defer func() {
			if err == nil {
				d.noteConnectTime(o, time.Since(began))
			}
			o.http.NoteDial(err)
		}()
	}
	if o.Proxy == nil {
		return d.dial(ctx, o.addr, o.ListServer)
	}
	c, err := d.dial(ctx, o.Proxy.Addr(), o.ListServer)
	if err != nil || !o.IsTLS() {
		return c, err
	}
	if err := o.Proxy.Tunnel(ctx, c, o.addr); err != nil {
		c.Close() //nolint:errcheck // the first error takes precedence
		return nil, err
	}
	return c, nil
}

// dialHTTP opens a connection for the origin's HTTP transport.
func (d *dialer) dialHTTP(ctx context.Context, o *origin) (net.Conn, error) {
	c, err := d.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	return d.handshake(ctx, o, c)
}

// handshake adds TLS to a new connection if o uses it. On an error, it closes c.
func (d *dialer) handshake(ctx context.Context, o *origin, c net.Conn) (net.Conn, error) {
	if !o.IsTLS() {
		return tcp.Of(c), nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.opts.Timeout)
	defer cancel()
	secure := tls.Client(c, o.resumingTLS())
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close() //nolint:errcheck // the handshake error takes precedence
		return nil, err
	}
	return secure, nil
}
