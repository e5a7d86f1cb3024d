package front

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/forward"
	"weir/proxy/protocol/icecast"
	"weir/proxy/traffic/httprule"
)

const maxHTTPHeader = 64 << 10

// httpServer returns the server for both HTTP and HTTPS.
func (f *Front) httpServer(ctx context.Context) *http.Server {
	return &http.Server{
		Handler:           http.HandlerFunc(f.serveHTTP),
		ReadHeaderTimeout: f.cfg.RequestTimeout,
		IdleTimeout:       f.cfg.IdleTimeout,
		MaxHeaderBytes:    maxHTTPHeader,
		// Request IDs, dates and ETags never repeat, but would keep HPACK's dynamic table full: 10 KB per connection.
		// No entry fits in one byte, and 0 stands for the default.
		HTTP2: &http.HTTP2Config{MaxEncoderHeaderTableSize: 1},
		// The built-in handler for "OPTIONS *" waits for a body without a timeout.
		DisableGeneralOptionsHandler: true,
		BaseContext:                  func(net.Listener) context.Context { return ctx },
		ConnContext:                  withConn,
		ConnState:                    connState,
		ErrorLog:                     log.New(httpErrorLog{f}, "", 0),
	}
}

// acceptHTTP serves the unencrypted HTTP listener, if it is enabled, until it is closed.
func (f *Front) acceptHTTP(srv *http.Server) error {
	if f.http == nil {
		return nil
	}
	err := srv.Serve(fastPathListener{f.http, func(c *conn) *fastPathConn { return f.newFastPathConn(c, c) }})
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// An httpErrorLog receives net/http's error log, which is the only place where it reports panics and failed TLS
// handshakes.
type httpErrorLog struct{ f *Front }

// Write implements [io.Writer]. b is one log message.
func (e httpErrorLog) Write(b []byte) (int, error) {
	text := strings.TrimSpace(string(b))
	failure, handshake := strings.CutPrefix(text, "http: TLS handshake error from ")
	switch {
	case strings.HasPrefix(text, "http: panic serving"), strings.HasPrefix(text, "http2: panic serving"):
		// net/http logs from the function that recovered, so the stack still shows the panic. This covers handlers,
		// the fast path and TLS callbacks. It does not log http.ErrAbortHandler.
		message, _, _ := strings.Cut(text, "\n")
		proxy.ReportPanic(e.f.log, proxy.ScopeHTTP, message) //nolint:errcheck // net/http ends the request
	case handshake && strings.HasSuffix(failure, ": EOF"): // a TCP health check
	case handshake:
		remote, reason, _ := strings.Cut(failure, ": ")
		e.f.https.handshakeFailed(remote, reason)
	case strings.HasPrefix(text, "http2: server: error reading preface"): // port scanners and the like
		e.f.log.Debug(text)
	default:
		e.f.log.Warn(text)
	}
	return len(b), nil
}

// serveHTTP serves a request that net/http has parsed.
func (f *Front) serveHTTP(w http.ResponseWriter, r *http.Request) {
	x := newExchange(remoteAddr(r), http1Conn(r))
	defer x.release()
	x.takesPathTokens = f.takesPathTokens()
	x.readHeader(r)
	if records, ok := r.Context().Value(connContextKey{}).(*recordBatcher); ok {
		h2 := &http2Writer{ResponseWriter: w, timeout: f.cfg.IdleTimeout}
		if r.Method != http.MethodHead { // its body is discarded
			h2.records = records
		}
		defer h2.finish()
		w = h2
	}
	f.serveRequest(w, r, x)
}

// readHeader splits a token off the path of r, and reads its header.
func (x *exchange) readHeader(r *http.Request) {
	if x.takesPathTokens {
		x.splitPathToken(r)
	}
	x.header.read(r.Header)
}

// serveRequest validates and normalizes a request that is no hit, checks it with admission control, and passes it to
// the handler.
func (f *Front) serveRequest(w http.ResponseWriter, r *http.Request, x *exchange) {
	if x.deferred != nil {
		r = r.WithContext(x.deferred.Deferred(r.Context()))
	}
	answer := f.answerOf(r, x)
	// An unverified token must not get a request past a front proxy's rule for the plain path.
	maySkipAdmission := x.pathToken == ""
	isTunnel := answer.Action == httprule.Serve && r.Header[tunnelCookieHeader] != nil
	if isTunnel && maySkipAdmission && f.serveTunnelLeg(w, r) {
		return
	}
	f.limitBody(w, r)
	if (isHTTPHealthCheck(r) && maySkipAdmission) || answer.Action == httprule.CheckHealth {
		f.serveHTTPHealthCheck(w, r, x.conn)
		return
	}
	path, rules, err := f.admitHTTP(r, x, answer)
	if rules.Viewer == nil { // it is answered before admission control
		x.viewer = f.viewerOf(r, x, r.URL.Path)
	}
	raw := proxy.RawPath(r.URL, path)
	x.fallback = f.fallbackOf(x.viewer)
	x.needs = x.plan(path, raw)
	needs := x.needs
	if needs.has(needsErrorPage) {
		w = newErrorPageWriter(w, r, x.viewer, err)
	}
	if needs.has(needsSlashGuard) {
		raw = guardSlashes(raw, path)
	}
	if needs.has(needsSite) && rules.Viewer != nil {
		f.restoreSite(r, &rules)
	}
	rec := f.beginTracedRecord(r, x)
	defer f.outcomes.Add(rec)
	switch {
	case err != nil:
		addCookies(w.Header(), x.viewer.Approval)
		keepAlivePolicy{f, clientConn(r)}.refuse(proxy.Refused(err), w.Header())
		refuse(refusalWriter{w, rules, rec}, r, err)
	case answer.Action != httprule.Serve:
		f.respond(refusalWriter{w, rules, rec}, r, x.viewer, answer)
	case isReadPreflight(r) && rules.Rules.SetsCORS():
		serveRulePreflight(refusalWriter{w, rules, rec}, r)
	default:
		f.outcomes.Begin(rec)
		setTarget(w.Header(), r.URL, path, raw, x.viewer)
		if needs.has(needsFallback) {
			f.serveWithFallback(w, r, x, rules, rec)
		} else {
			f.serve(w, r, needs, rules, rec)
		}
	}
}

var errConnect = &proxy.Refusal{Reason: proxy.ReadOnly, Detail: "CONNECT is not supported"}

// admitHTTP returns the canonical path of a request, and its rules. Those have the viewer if it has been checked.
func (f *Front) admitHTTP(
	r *http.Request, x *exchange, answer httprule.Answer,
) (path string, rules httprule.Editor, err error) {
	if r.Method == http.MethodConnect {
		return "", rules, errConnect
	}
	viewerPath, path, err := cleanPath(r.URL.EscapedPath())
	if err != nil || r.URL.Opaque != "" { // "http:cam" has no path that could be checked
		if !isLegacyEncoding(r.URL.Path) {
			f.reportOffense(r)
		}
		return "", rules, &proxy.Refusal{Reason: proxy.BadRequest}
	}
	if x.hasStrayToken(path) {
		return "", rules, errStrayToken
	}
	rules = httprule.Editor{Rules: f.rules.Load().AppendMatches(nil, path), Site: r.Header.Get("Origin")}
	if answer.Action != httprule.Serve {
		return path, rules, answer.Err()
	}
	if !rules.Rules.Allows(r.Method) {
		return path, rules, errReadOnly
	}
	err = f.checkHTTP(r, x, viewerPath)
	rules.Viewer = x.viewer
	rules.Viewer.Protected = rules.Viewer.Protected || answer.DependsOnReferer
	prepareRedirect(r, x.viewer, rules.Site)
	return path, rules, err
}

// refuse writes a refusal, with the CORS header that lets a browser player read it.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	if servePreflight(w, r) {
		return
	}
	if r.Header.Get("Origin") != "" { // without it, scripts see a network error instead of the status
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	writeRefusal(w, proxy.Refused(err))
}

// serve passes an admitted request to the handler.
//
// Each HTTP/2 request starts on a new, small stack, and every doubling of it costs a tenth of a 2 KB hit. The functions
// from here to the cache therefore keep rare cases out of their frames, and together stay below 8 KiB.
func (f *Front) serve(
	w http.ResponseWriter, r *http.Request, needs responseNeeds, rules httprule.Editor, rec *outcome.Record,
) {
	v := rules.Viewer
	policy := newCachePolicy(r, v, rules)
	stripCredentials(r, v.Taken)
	rules.Rules.DropHeaders(r.Header)
	dropApprovalHeaders(r.Header, v.Approval)
	c, ok := r.Context().Value(connContextKey{}).(*fastPathConn)
	isInline := ok && c.betweenRequests
	ctx, cancel := context.WithCancel(outcome.WithTrace(proxy.WithViewer(r.Context(), v), rec.Trace))
	if !isInline { // otherwise a drain finds the connection; see fastPathConn.Close
		f.track(r, cancel)
		defer f.untrack(r)
	}
	defer cancel()
	s := &abortableRequest{cancel: cancel, socket: http1Conn(r), w: w}
	defer s.closeOnPanic()
	s.guard = responseGuard{
		ResponseWriter: w, ctx: ctx, socket: s.socket, isHead: r.Method == http.MethodHead,
		isHTTP10: !r.ProtoAtLeast(1, 1), cachePolicy: policy, keepAlive: keepAlivePolicy{f, clientConn(r)}, outcome: rec,
	}
	isComplete := false
	defer func() { s.guard.completeRecord(isComplete, s.finish()) }()
	w = &s.guard
	if needs.has(needsPublicURLs) {
		public := &publicURLResponseWriter{ResponseWriter: w, editor: publicURLEditor{v}}
		defer public.adapt(http.StatusOK) // for a handler that writes nothing
		w = public
	}
	r = withContext(proxy.WithStopper(ctx, s), r, isInline)
	if needs.has(needsIcecastPage) {
		icecast.Serve(f.cfg.Handler, w, r, f.cfg.Listeners)
	} else {
		f.cfg.Handler.ServeHTTP(w, r)
	}
	isComplete = s.guard.finish()
	if s.finish() || !isComplete { // an aborted response must not look complete, nor its connection be reused
		panic(http.ErrAbortHandler)
	}
}

// setTarget replaces the URL of a request with what the handler gets to see. h is the header of the response.
func setTarget(h http.Header, u *url.URL, path, raw string, v *proxy.Viewer) {
	*u = url.URL{Path: path, RawPath: raw, RawQuery: v.Query, ForceQuery: u.ForceQuery}
	if v.Peer && raw != "" { // 9a18b80e expects this confirmation
		h[proxy.PathHeader] = []string{raw}
	}
}

// withContext returns r with ctx. It reuses an inline request, which saves an allocation. net/http reads its own
// Request again, such as Body to find unread bytes, and a handler may change that.
func withContext(ctx context.Context, r *http.Request, isInline bool) *http.Request {
	if !isInline {
		return r.WithContext(ctx)
	}
	*r = *r.WithContext(ctx)
	return r
}

// limitBody sets a deadline for a request body. net/http has none, even while it discards an unread body before it
// responds, so one byte a minute would hold the request for hours. Handlers that read long bodies set a deadline before
// each read, and net/http clears it at the end of the body.
func (f *Front) limitBody(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength != 0 {
		// in-process writers have no deadlines
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(min(stallTimeout, f.cfg.IdleTimeout)))
	}
	if forward.IsIcecastSource(r) { // after a refusal, its media must not be parsed as the next request
		w.Header().Set("Connection", "close")
	}
}

// reportOffense reports a malformed request to admission control.
func (f *Front) reportOffense(r *http.Request) {
	f.cfg.Gate.Offend(f.requestAddr(r).Addr(), proxy.BadRequest)
}

// netHTTPErrorStatus returns the status text if b is net/http's own response to an unparsable request, and otherwise
// nil. Such a response comes in a single write, has no Date header, and repeats the status as its body (Go 1.26,
// server.go). It cannot be detected inside TLS.
func netHTTPErrorStatus(b []byte) []byte {
	const protocol, headers = "HTTP/1.1 ", "\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n"
	if len(b) > 300 || len(b) < len(protocol+headers) || string(b[:len(protocol)]) != protocol {
		return nil
	}
	status, again, _ := bytes.Cut(b[len(protocol):], []byte(headers))
	if !bytes.Equal(status, again) {
		return nil
	}
	return status
}

// checkHTTP sets x.viewer and checks it with admission control, unless the fast path already has.
func (f *Front) checkHTTP(r *http.Request, x *exchange, path string) error {
	if x.isChecked {
		return x.refusal
	}
	v := f.viewerOf(r, x, path)
	x.viewer = v
	token := r.Header.Get(peerHeader)
	delete(r.Header, peerHeader)
	if r.Method == http.MethodGet { // edges send each other only GET
		var err error
		if v.Peer, err = f.isPeer(token, path); err != nil {
			return err
		}
	}
	v.CanRedirect = f.canRedirect(v)
	v.Request = r.Header
	err := f.cfg.Gate.Check(r.Context(), v)
	v.Request = nil
	return err
}

// viewerOf is newViewer for a request that net/http has parsed.
func (f *Front) viewerOf(r *http.Request, x *exchange, path string) *proxy.Viewer {
	x.host, x.target = r.Host, r.RequestURI
	x.viewerPath, x.query = path, r.URL.RawQuery
	v := f.newViewer(x, r.Method)
	if r.TLS != nil {
		v.Secure, v.Certificate = true, clientCertName(r.TLS)
	}
	return v
}

// newViewer describes the viewer of an HTTP request, apart from its TLS connection.
func (f *Front) newViewer(x *exchange, method string) *proxy.Viewer {
	h := &x.header
	v := &proxy.Viewer{
		Addr: x.remote, Protocol: "http", Method: method, Host: x.host, Path: x.viewerPath, Target: x.target,
		Query: x.query, Authorization: h.get(authorizationField), Cookie: h.get(cookieField),
		UserAgent: h.get(userAgentField), PathToken: x.pathToken, FallbackFor: x.fallbackFor,
	}
	if f.cfg.TrustedProxies.contains(x.remote.Addr()) {
		x.isFromProxy = true
		f.applyForwarding(v, h)
	}
	return v
}

// requestAddr returns the client's address, taking trusted forwarding headers into account.
func (f *Front) requestAddr(r *http.Request) netip.AddrPort {
	x := exchange{remote: remoteAddr(r)}
	x.header.read(r.Header)
	return f.newViewer(&x, r.Method).Addr
}

// remoteAddr returns the remote address of r's connection.
func remoteAddr(r *http.Request) netip.AddrPort {
	if c, ok := r.Context().Value(connContextKey{}).(*fastPathConn); ok {
		return c.addr
	}
	if c := clientConn(r); c != nil && c.tcp != nil {
		return addrPort(c.remote)
	}
	remote, _ := netip.ParseAddrPort(r.RemoteAddr)
	return netip.AddrPortFrom(remote.Addr().Unmap(), remote.Port())
}

// stripCredentials removes the credentials that admission control has consumed from r's headers. They are already gone
// from the query.
func stripCredentials(r *http.Request, t *proxy.ConsumedCredentials) {
	if t == nil {
		return
	}
	h := r.Header
	r.RequestURI = r.URL.RequestURI()
	if remote := h.Get("Referer"); remote != "" { // the page's URL may contain the token
		remote, _, _ = strings.Cut(remote, "?")
		h.Set("Referer", remote)
	}
	if t.Authorization {
		delete(h, "Authorization")
	}
	cookies := h["Cookie"]
	if len(cookies) == 0 {
		return
	}
	if rest := t.StripCookie(strings.Join(cookies, "; ")); rest != "" {
		h["Cookie"] = []string{rest}
	} else {
		delete(h, "Cookie")
	}
}

type connContextKey struct{}

// withConn stores the client connection in the request context: a *recordBatcher for HTTP/2, a *conn on the cluster's
// port, and otherwise a *fastPathConn. It is the server's ConnContext.
func withConn(ctx context.Context, nc net.Conn) context.Context {
	switch c := nc.(type) {
	case *tls.Conn:
		nc = c.NetConn()
	case secureFastPathConn:
		nc = c.fastPathConn
	}
	ctx = context.WithValue(ctx, connContextKey{}, nc)
	if c, ok := nc.(*fastPathConn); ok {
		c.setContext(ctx)
	}
	return ctx
}

// servePreflight responds to a CORS preflight request, which browsers always send without credentials (Fetch §4.8). It
// reports whether r was one.
func servePreflight(w http.ResponseWriter, r *http.Request) bool {
	if r.Method != http.MethodOptions || r.Header.Get("Origin") == "" ||
		r.Header.Get("Access-Control-Request-Method") == "" {
		return false
	}
	h := w.Header()
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST")
	if requested := r.Header.Get("Access-Control-Request-Headers"); requested != "" {
		h.Set("Access-Control-Allow-Headers", requested)
	}
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}
