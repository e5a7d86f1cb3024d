package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/forward"
	"weir/proxy/tcp"
)

// DialRTSP implements proxy.Upstream. The next candidate is tried when a dial
// fails; a place is counted from before the dial until the link is closed. When all that
// looked alive are dead, those that looked dead are tried, for one may have come back.
func (b *Balancer) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if in, ok := b.groups.lookup(w.Path); ok && !b.hasSource(w.Path) {
		return in.link(w)
	}
	q := originQuery{path: w.Path, origin: w.Origin, avoid: w.Avoid}
	all, err := b.candidates(q)
	if err != nil {
		b.hintAtGroups(w.Path, err)
		return nil, err
	}
	switch first := all[0]; {
	case !first.isRTSP() && !w.AnySource:
		return nil, &proxy.Refusal{Reason: proxy.NeedsSplitter, Err: errNotRelayed}
	case !first.isDialed():
		return b.passiveLink(first, w.Path), nil
	}
	if !w.AnySource {
		if all, err = b.beginLogin(w.Path, all...); err != nil {
			return nil, err
		}
	}
	link, errs := b.dialAny(ctx, all, w.Path)
	if link == nil && len(errs) > 0 && ctx.Err() == nil && w.Origin == "" {
		q.avoid = slices.Clone(q.avoid)
		for _, o := range all {
			q.avoid = append(q.avoid, o.name)
		}
		rest, err := b.candidates(q)
		if err == nil && !w.AnySource {
			rest, err = b.beginLogin(w.Path, rest...)
		}
		if err == nil {
			var more []error
			link, more = b.dialAny(ctx, rest, w.Path)
			errs = append(errs, more...)
		}
	}
	if link == nil {
		return nil, dialRefusal(ctx, errs)
	}
	if o := link.Conn.(*linkConn).o; o.hasCredentials() && !w.AnySource {
		b.trackLogin(link, o, w.Path)
	}
	return link, nil
}

// beside is how long a dial may take before the next origin is dialed beside it: a packet
// that was lost has been sent again by then (RFC 6298 §2.1).
const fallbackDelay = 1500 * time.Millisecond

// A race is dials of one origin after the other, until one answers: the next when the one
// before fails, or while it takes too long.
type dialRace struct {
	b         *Balancer
	ctx       context.Context
	remaining []*origin // nobody has dialed them yet
	pending   int       // dials under way
	done      chan dialResult
}

// A finish is how a dial has ended.
type dialResult struct {
	o       *origin
	release func()
	c       net.Conn
	err     error
}

// dialAny returns a link to the first origin that answers, nil if none does. Dials that are
// too late for that go on for as long as they may, for what they tell of their origins.
func (b *Balancer) dialAny(ctx context.Context, all []*origin, path string) (link *proxy.Link, errs []error) {
	dials, cancel := withDeadlineOnly(ctx)
	r := &dialRace{b: b, ctx: dials, remaining: all, done: make(chan dialResult, len(all))}
	defer func() {
		if r.pending == 0 {
			cancel()
			return
		}
		go r.cleanUp(cancel)
	}()
	gone := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) { // else their own deadline has come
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
				return b.newLink(f.c.(*net.TCPConn), f.release, f.o, path), nil
			}
			f.release()
			errs = append(errs, f.err)
			if dials.Err() != nil {
				<-ctx.Done() // their deadline is this one's, but two timers do not fire at once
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

// start dials the next origin; false if there is none. first is for the best of them, who
// is counted on already.
func (r *dialRace) start(first bool) bool {
	for len(r.remaining) > 0 {
		o := r.remaining[0]
		r.remaining = r.remaining[1:]
		release, ok := o.tryAcquire(first)
		first = false
		if !ok {
			continue // others have filled it meanwhile
		}
		r.pending++
		go func() {
			c, err := r.b.connect(r.ctx, o)
			r.done <- dialResult{o, release, c, err}
		}()
		return true
	}
	return false
}

// end waits for the dials that have lost.
func (r *dialRace) cleanUp(cancel context.CancelFunc) {
	defer cancel()
	for range r.pending {
		f := <-r.done
		if f.release(); f.err == nil {
			f.c.Close()
		}
	}
}

// outlive is a context with the deadline of another, whose end does not end it.
func withDeadlineOnly(ctx context.Context) (context.Context, context.CancelFunc) {
	end, ok := ctx.Deadline()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	if !ok {
		return ctx, cancel
	}
	ctx, stop := context.WithDeadline(ctx, end)
	return ctx, func() { stop(); cancel() }
}

// A linkConn leaves its origin when it is closed.
type linkConn struct {
	*net.TCPConn // nil for what is not dialed
	reader       io.Reader
	b            *Balancer
	o            *origin
	release      func()
}

// Read implements net.Conn.
func (c *linkConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// Close implements net.Conn.
func (c *linkConn) Close() error {
	c.release()
	c.b.linkClosed(c.o, c)
	if c.TCPConn == nil {
		return nil
	}
	return c.TCPConn.Close()
}

func (b *Balancer) newLink(conn *net.TCPConn, release func(), o *origin, path string) *proxy.Link {
	c := &linkConn{TCPConn: conn, b: b, o: o, release: release}
	if conn != nil {
		c.reader = tcp.Of(conn)
	}
	return &proxy.Link{
		Conn:   c,
		Leave:  b.linkOpened(o, c, path),
		URL:    o.target((&url.URL{Path: path}).EscapedPath()),
		Header: o.header,
		TLS:    o.tlsConfig(),
		Origin: o.name,
		Fail:   func(err error) { b.recordFailure(o, err) },
	}
}

// A dialError is a connection that did not come about: the origin has seen
// nothing of the request.
type dialError struct {
	origin string
	err    error
}

func (e *dialError) Error() string { return fmt.Sprintf("origin %s: %v", e.origin, e.err) }
func (e *dialError) Unwrap() error { return e.err }

// connect dials an origin for a viewer, and takes note of how that went. Its
// errors are *dialError and hold no credentials.
func (b *Balancer) connect(ctx context.Context, o *origin) (net.Conn, error) {
	dctx, cancel := context.WithTimeout(ctx, b.opts.Timeout)
	defer cancel()
	c, err := b.Dial(dctx, "tcp", o.addr)
	if err != nil {
		err = &dialError{o.name, err}
	}
	if !errors.Is(ctx.Err(), context.Canceled) { // else the viewer has gone, which says nothing of the origin
		b.recordDial(o, err, err == nil || ctx.Err() == nil && !health.IsLocalError(err))
	}
	return c, err
}

// dialWeb connects to an origin in the clear, for its transport.
func (b *Balancer) dialHTTP(ctx context.Context, o *origin) (net.Conn, error) {
	c, err := b.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	return &forward.ICYConn{Conn: c}, nil
}

// dialWebTLS is dialWeb for an origin under TLS.
func (b *Balancer) dialHTTPS(ctx context.Context, o *origin) (net.Conn, error) {
	c, err := b.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, b.opts.Timeout)
	defer cancel()
	secure, err := handshake(ctx, c, o.tlsConfig())
	if err != nil {
		return nil, err
	}
	return &forward.ICYConn{Conn: secure}, nil
}
