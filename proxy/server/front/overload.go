package front

import (
	"context"
	"net/http"
	"net/netip"

	"weir/proxy"
)

// maxRefusedConns is the number of connections per listener that stay open after a refusal for capacity. They save the
// handshake of a retry, but a browser keeps one for as long as its page is open.
const maxRefusedConns = 64

// Each listener lets one handshake per second skip the queue, in bursts of up to unqueuedBurst. A crowd at one port
// then cannot lock out an encoder with a new address at another.
const unqueuedBurst = 4

// A ConnPrioritizer is admission control that puts the connections of playing viewers, encoders and health checks
// before those of newcomers.
type ConnPrioritizer interface {
	// AcceptTLS is proxy.Admitter's Accept for a connection that needs the memory of TLS.
	AcceptTLS(netip.Addr) (leave func(), err error)
	// AwaitHandshake waits until there is CPU for the handshake of a connection, or returns a refusal.
	AwaitHandshake(context.Context, netip.Addr) error
	// HasViewer reports whether an address has an admitted viewer.
	HasViewer(netip.Addr) bool
	// NoteHealthCheck records that an address has sent a health check.
	NoteHealthCheck(netip.Addr)
}

// equalPriority is the default of Config.Priority.
type equalPriority struct{ proxy.Admitter }

func (p equalPriority) AcceptTLS(a netip.Addr) (func(), error)         { return p.Accept(a) }
func (equalPriority) AwaitHandshake(context.Context, netip.Addr) error { return nil }
func (equalPriority) HasViewer(netip.Addr) bool                        { return true }
func (equalPriority) NoteHealthCheck(netip.Addr)                       {}

// awaitHandshake waits until the edge can afford the TLS, RTSP or RTMP handshake of c. After an error, the caller
// closes c without a response, which would cost that handshake.
func (f *Front) awaitHandshake(ctx context.Context, c *conn) error {
	if f.isPeerConn(c) || c.l.unqueued.Allow() {
		return nil
	}
	client := addrPort(c.remote)
	err := f.cfg.Priority.AwaitHandshake(ctx, client.Addr())
	if err != nil {
		c.l.countRefusal(client, err)
	}
	return err
}

// clientConn returns the connection of a request of any HTTP version, or nil for an in-process request.
func clientConn(r *http.Request) *conn {
	if records, ok := r.Context().Value(connContextKey{}).(*recordBatcher); ok {
		return records.conn
	}
	return http1Conn(r)
}

// A keepAlivePolicy decides whether a connection stays open after a response.
type keepAlivePolicy struct {
	f *Front
	c *conn // may be nil
}

// apply notes a response, whose refusal may be nil.
func (p keepAlivePolicy) apply(status int, refusal *proxy.Refusal, h http.Header) {
	if refusal != nil {
		p.refuse(refusal, h)
	} else if p.c != nil && status < http.StatusBadRequest {
		p.c.markServed()
	}
}

// refuse adds "Connection: close" to a refusal beyond maxRefusedConns. An HTTP/2 server turns that into a GOAWAY.
func (p keepAlivePolicy) refuse(r *proxy.Refusal, h http.Header) {
	if p.c == nil || !isForCapacity(r) || p.isShared() {
		return
	}
	if !p.c.keepRefused() {
		h.Set("Connection", "close")
	}
}

// isShared reports whether the connection also carries the requests of admitted viewers.
func (p keepAlivePolicy) isShared() bool {
	client := addrPort(p.c.remote).Addr()
	isProxy := p.f.isPeerConn(p.c) || p.f.cfg.TrustedProxies.contains(client)
	return isProxy || p.c.hasServed.Load() && p.f.cfg.Priority.HasViewer(client)
}

func isForCapacity(r *proxy.Refusal) bool {
	switch r.Reason {
	case proxy.Full, proxy.TooMany, proxy.TooFast, proxy.NoBandwidth, proxy.Overloaded, proxy.Redirected:
		return true
	}
	return false
}

// keepRefused counts c toward maxRefusedConns, and reports whether it is within that.
func (c *conn) keepRefused() bool {
	if c.isRefused.Swap(true) {
		return true
	}
	if c.l.refusedOpen.Add(1) > maxRefusedConns || c.closed.Load() {
		c.clearRefused()
		return false
	}
	return true
}

func (c *conn) clearRefused() {
	if c.isRefused.Load() && c.isRefused.Swap(false) {
		c.l.refusedOpen.Add(-1)
	}
}

// markServed records a successful response.
func (c *conn) markServed() {
	c.hasServed.Store(true)
	c.clearRefused()
}
