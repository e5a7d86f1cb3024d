package front

import (
	"context"
	"crypto/tls"
	"net/http"
	"strings"
	"syscall"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/pathtoken"
	"weir/proxy/server/front/internal/h2"
)

// An ownHTTP2Conn is a connection that package h2 serves instead of net/http. It is its [h2.Handler].
type ownHTTP2Conn struct {
	f *Front
	c *conn
}

// serveOwnHTTP2 serves a connection whose handshake has selected HTTP/2. Its requests get the context values that srv
// would give them.
func (f *Front) serveOwnHTTP2(ctx context.Context, srv *http.Server, c *conn, secure *tls.Conn) {
	defer proxy.Recover(f.log, proxy.ScopeHTTP, func(error) { c.Close() })
	state := secure.ConnectionState()
	c.certName = clientCertName(&state)
	c.records.queue = h2.NewSendQueue(newHTTP2Socket(c))
	ctx = context.WithValue(ctx, http.ServerContextKey, srv)
	ctx = context.WithValue(ctx, http.LocalAddrContextKey, c.LocalAddr())
	err := f.ownHTTP2.Serve(withConn(ctx, secure), h2.Config{
		Conn: secure, Queue: c.records.queue, TLS: &state, Handler: ownHTTP2Conn{f, c},
		HeaderTimeout: f.cfg.RequestTimeout, IdleTimeout: f.cfg.IdleTimeout, WriteTimeout: f.cfg.IdleTimeout,
	})
	f.log.Debug("HTTP/2 connection ended", zap.Stringer("viewer", c.remote), zap.Error(err))
}

// ReportPanic implements [h2.Handler].
func (o ownHTTP2Conn) ReportPanic(v any) {
	_ = proxy.ReportPanic(o.f.log, proxy.ScopeHTTP, v) // the stream is reset
}

// ServeStream implements [h2.Handler]. It is the counterpart of Front.serveHTTP.
func (o ownHTTP2Conn) ServeStream(s *h2.Stream) {
	x := newExchange(addrPort(o.c.remote), nil)
	defer x.release()
	x.takesPathTokens = o.f.takesPathTokens()
	if o.serveHit(s, x) {
		return
	}
	s.ServeHTTP(func(w http.ResponseWriter, r *http.Request) {
		x.pathToken, x.header = "", requestHeader{}
		x.readHeader(r)
		o.f.serveRequest(w, r, x)
	})
}

// serveHit serves a request with the ready response of a [proxy.FastHandler], and reports whether it did.
func (o ownHTTP2Conn) serveHit(s *h2.Stream, x *exchange) bool {
	f := o.f
	if f.fastHandler == nil || f.draining.Load() || s.HasBody() || !x.readStream(&s.Request) {
		return false
	}
	x.viewer = f.newViewer(x, s.Request.Method)
	x.viewer.Secure, x.viewer.Certificate = true, o.c.certName
	x.viewer.Request = (*streamHeader)(&s.Request)
	h := f.findHit(s.Context(), x, s)
	if h == nil {
		return false
	}
	x.record.Protocol = "HTTP/2.0"
	f.track(s, s.End)
	defer f.untrack(s)
	err := f.sendHit(s.Context(), x, h, streamHitWriter{s, keepAlivePolicy{f, o.c}})
	return err != nil || x.deferred == nil
}

// readStream reads a request without a body, and reports whether it may be a hit. It removes a token from its Referer.
func (r *fastPathRequest) readStream(req *h2.Request) bool {
	r.head, r.host = req.Method == http.MethodHead, req.Host
	r.isHTTP2 = true
	if !r.head && req.Method != http.MethodGet {
		return false
	}
	for i := range req.Fields {
		field := &req.Fields[i]
		known, ok := lookUpHeader(field.Name)
		if !ok {
			r.header.custom.Add(field.Name, field.Value)
			continue
		}
		if known == refererField && r.takesPathTokens {
			field.Value = pathtoken.Remove(field.Value)
		}
		if known != cookieField {
			r.header.add(known, field.Value)
		} else if !r.header.has(known) {
			r.header.add(known, joinCookies(req))
		}
	}
	target := r.cutPathToken(req.Target)
	if r.header.class > extendedRequest || r.header.namesTwoClients() {
		return false
	}
	return r.parseTarget(target) && r.path != readyPath
}

// joinCookies returns the Cookie header, which HTTP/2 lets a client split (RFC 9113 §8.2.3).
func joinCookies(req *h2.Request) string {
	cookies := make([]string, 0, 8)
	for _, field := range req.Fields {
		if field.Name == "cookie" {
			cookies = append(cookies, field.Value)
		}
	}
	return strings.Join(cookies, "; ")
}

// A streamHeader is the header of a request, which becomes a map only on demand.
type streamHeader h2.Request

var _ proxy.HeaderCloner = (*streamHeader)(nil)

// Clone implements [proxy.HeaderCloner].
func (h *streamHeader) Clone() http.Header { return (*h2.Request)(h).Header() }

// A streamHitWriter is the hitWriter of a stream.
type streamHitWriter struct {
	s         *h2.Stream
	keepAlive keepAlivePolicy
}

// writeHit implements hitWriter.
func (w streamHitWriter) writeHit(x *exchange, h *proxy.FastResponse) (int64, error) {
	added := http.Header{}
	w.keepAlive.apply(x.record.Status, x.record.Refusal, added)
	if value := added.Get("Connection"); value != "" {
		h.Header = proxy.EncodedHeader(h.Header).Add("Connection", []byte(value))
	}
	w.keepAlive.c.l.hits.Add(1)
	n, err := w.s.Respond(h2.Response{Header: h.Header, Body: h.Body, TimeoutPerMiB: h.WriteTimeout})
	return int64(n), err
}

// maxHTTP2Unsent is how many bytes of other streams may be ahead of a response in the kernel. The send buffer could
// hold megabytes, which is many seconds on a slow link.
const maxHTTP2Unsent = 256 << 10

// An http2Socket is a conn as an [h2.Socket].
type http2Socket struct {
	*conn
	raw syscall.RawConn // nil unless it is TCP
}

func newHTTP2Socket(c *conn) *http2Socket {
	s := &http2Socket{conn: c}
	if c.tcp == nil {
		return s
	}
	if raw, err := c.tcp.SyscallConn(); err == nil {
		s.raw = raw
		limitUnsent(raw, maxHTTP2Unsent)
	}
	return s
}

// TryWrite implements [h2.Socket].
func (s *http2Socket) TryWrite(b []byte) int {
	if s.raw == nil {
		return 0
	}
	n := tryWrite(s.raw, b)
	s.Sent(n)
	return n
}

// IsDelivered implements [h2.Socket].
func (s *http2Socket) IsDelivered() bool {
	if s.tcp == nil {
		return true
	}
	n, _ := unackedBytes(s.tcp)
	return n == 0
}
