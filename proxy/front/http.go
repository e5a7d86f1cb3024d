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
)

const maxHTTPHeader = 64 << 10

// httpServer serves both HTTP and HTTPS. Under TLS there is HTTP/2, where a
// handler's write deadline cannot free a connection whose socket takes nothing:
// that is what WriteByteTimeout is for.
func (f *Front) httpServer(ctx context.Context) *http.Server {
	srv := &http.Server{
		Handler:           http.HandlerFunc(f.serveHTTP),
		ReadHeaderTimeout: f.cfg.FirstByte, // the handshake's, too
		IdleTimeout:       f.cfg.Idle,
		MaxHeaderBytes:    maxHTTPHeader,
		// Its answer to "OPTIONS *" waits for a body without any limit.
		DisableGeneralOptionsHandler: true,
		HTTP2:                        &http.HTTP2Config{WriteByteTimeout: f.cfg.Idle},
		BaseContext:                  func(net.Listener) context.Context { return ctx },
		ConnContext:                  withConn,
		ConnState:                    connState,
		ErrorLog:                     log.New(httpErrorLog{f}, "", 0),
	}
	if f.https != nil {
		srv.TLSConfig = f.https.tls
	}
	return srv
}

// serveListener serves a listener, if it is on, until that is closed.
func (f *Front) serveListener(ctx context.Context, srv *http.Server, l *listener, done chan<- error) {
	var err error
	switch {
	case l == nil:
	case l.tls != nil:
		err = srv.ServeTLS(l, "", "")
	default:
		err = srv.Serve(f.withFastPath(ctx, l))
	}
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	done <- err
}

// httpErrors takes what net/http has to say: a handler's panic above all, and
// handshakes that failed, which it tells nobody else.
type httpErrorLog struct{ f *Front }

// Write implements io.Writer; b is one message.
func (e httpErrorLog) Write(b []byte) (int, error) {
	text := strings.TrimSpace(string(b))
	failure, handshake := strings.CutPrefix(text, "http: TLS handshake error from ")
	switch {
	case strings.HasPrefix(text, "http: panic serving"), strings.HasPrefix(text, "http2: panic serving"):
		// net/http logs from the function that recovered, so the stack still shows the panic. This covers handlers,
		// the fast path and TLS callbacks. It does not log http.ErrAbortHandler.
		message, _, _ := strings.Cut(text, "\n")
		proxy.ReportPanic(e.f.log, proxy.ScopeHTTP, message) //nolint:errcheck // net/http ends the request
	case handshake && strings.HasSuffix(failure, ": EOF"): // see conn.handshake
	case handshake:
		remote, why, _ := strings.Cut(failure, ": ")
		e.f.https.handshakeFailed(remote, why)
	case strings.HasPrefix(text, "http2: server: error reading preface"): // more of the internet's noise
		e.f.log.Debug(text)
	default:
		e.f.log.Warn(text)
	}
	return len(b), nil
}

// serveHTTP brings a request into the shape that modes expect.
func (f *Front) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header[tunnelCookieHeader] != nil && f.serveTunnelLeg(w, r) {
		return
	}
	if r.ProtoMajor == 2 {
		h2 := &http2Writer{ResponseWriter: w, timeout: f.cfg.Idle}
		defer h2.finish()
		w = h2
	}
	f.limitBody(w, r)
	switch {
	case r.Method == http.MethodConnect:
		w.Header().Set("Allow", "GET, HEAD, POST, OPTIONS") // RFC 9110 §15.5.6
		http.Error(w, "no tunnels here", http.StatusMethodNotAllowed)
		return
	case r.Method == http.MethodOptions && r.RequestURI == "*": // load balancers', as net/http answers it
		if r := f.notReady(); r != nil {
			r.WriteHTTP(w)
			return
		}
		w.Header().Set("Content-Length", "0")
		return
	}
	viewerPath, path, err := cleanPath(r.URL.EscapedPath())
	if err != nil || r.URL.Opaque != "" { // "http:cam" has no path to be checked
		if !isLegacyEncoding(r.URL.Path) {
			f.reportOffense(r)
		}
		(&proxy.Refusal{Reason: proxy.BadRequest}).WriteHTTP(w)
		return
	}
	v, err := f.checkHTTP(r, viewerPath)
	if err != nil {
		refuse(w, r, err)
		return
	}
	f.serve(w, r, v, path)
}

// refuse says no to a viewer, so that a page's player hears it.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	if servePreflight(w, r) {
		return
	}
	if r.Header.Get("Origin") != "" { // else it sees no code, but a network that failed
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	proxy.Refused(err).WriteHTTP(w)
}

// serve hands on the request of a viewer who has been let in.
func (f *Front) serve(w http.ResponseWriter, r *http.Request, v *proxy.Viewer, path string) {
	raw := upstreamPath(proxy.RawPath(r.URL, path), path, v)
	*r.URL = url.URL{Path: path, RawPath: raw, RawQuery: v.Query, ForceQuery: r.URL.ForceQuery}
	if v.Peer && raw != "" { // older edges ask for the canonical path instead
		w.Header()[proxy.PathHeader] = []string{raw}
	}
	stripCredentials(r, v.Taken)
	ctx, cancel := context.WithCancel(proxy.WithViewer(r.Context(), v))
	f.track(r, cancel)
	defer f.untrack(r)
	defer cancel()
	s := &activeRequest{cancel: cancel, socket: http1Conn(r), w: w}
	defer s.finish()
	defer s.closeOnPanic()
	f.cfg.Handler.ServeHTTP(w, r.WithContext(proxy.WithStopper(ctx, s)))
	if s.finish() { // what breaks off must not look whole, nor its connection be used again
		panic(http.ErrAbortHandler)
	}
}

// limitBody bounds how long net/http waits for a body that nobody reads, to begin
// the answer and to be ready for the next request: it has no limit of its own, and
// a byte a minute would hold a connection for hours. Whoever reads bodies sets a
// deadline before each read; at the end of the body net/http lifts it. On HTTP/2
// nobody waits.
func (f *Front) limitBody(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 1 && r.Body != nil && r.Body != http.NoBody {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(min(stallTimeout, f.cfg.Idle))) // not supported in process
	}
}

// offends tells the gate of a request that nobody sends by mistake.
func (f *Front) reportOffense(r *http.Request) {
	f.cfg.Gate.Offend(f.requestAddr(r).Addr(), proxy.BadRequest)
}

// refusedByNetHTTP returns the status in what net/http answers by itself to what it
// cannot read: in one piece, without the date that handlers' answers have, the status
// once more as the body (Go 1.26, server.go). It is nil for anything else. What is
// said under TLS nobody can see.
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

// check says who sends a request, once the gate has been asked: it may have been
// when a quick answer was looked for.
func (f *Front) checkHTTP(r *http.Request, path string) (*proxy.Viewer, error) {
	if c, ok := r.Context().Value(connKey{}).(*fastConn); ok {
		if v, err := c.takeCheckResult(r.RequestURI); v != nil {
			return v, err
		}
	}
	v := newHTTPViewer(f.requestAddr(r), r.Method, r.RequestURI, path, r.URL.RawQuery, func(name string) string {
		return strings.Join(r.Header[name], "; ") // there may be several of Cookie only (RFC 9113 §8.2.3)
	})
	v.Otherwise = f.alternateAddr(remoteAddr(r), headerGetter(r))
	if v.Secure = r.TLS != nil; v.Secure {
		v.Certificate = clientCertName(r.TLS)
	}
	token := r.Header.Get(peerHeader)
	delete(r.Header, peerHeader)
	if r.Method == http.MethodGet { // edges ask each other for nothing else
		var err error
		if v.Peer, err = f.isPeer(token, path); err != nil {
			return &v, err
		}
	}
	return &v, f.cfg.Gate.Check(r.Context(), &v)
}

// sender is whose request it is.
func (f *Front) requestAddr(r *http.Request) netip.AddrPort {
	return f.clientAddr(remoteAddr(r), headerGetter(r))
}

// connected is the other end of a request's connection.
func remoteAddr(r *http.Request) netip.AddrPort {
	remote, _ := netip.ParseAddrPort(r.RemoteAddr)
	return netip.AddrPortFrom(remote.Addr().Unmap(), remote.Port())
}

func headerGetter(r *http.Request) func(name string) string {
	return func(name string) string { return strings.Join(r.Header[name], ",") }
}

// strip takes the gate's credentials out of what a mode sees; the query is
// without them already.
func stripCredentials(r *http.Request, t *proxy.ConsumedCredentials) {
	if t == nil {
		return
	}
	h := r.Header
	r.RequestURI = r.URL.RequestURI()
	if remote := h.Get("Referer"); remote != "" { // of a page whose URL had the token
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

type connKey struct{}

// withConn is http.Server.ConnContext.
func withConn(ctx context.Context, nc net.Conn) context.Context {
	switch c := nc.(type) {
	case *fastConn, *conn:
		return context.WithValue(ctx, connKey{}, c)
	case *tls.Conn:
		if below, ok := c.NetConn().(*conn); ok {
			return context.WithValue(ctx, connKey{}, below)
		}
	}
	return ctx
}

// httpViewer says who sent a request with the given fields.
func newHTTPViewer(remote netip.AddrPort, method, target, path, query string, header func(name string) string) proxy.Viewer {
	return proxy.Viewer{
		Addr:          netip.AddrPortFrom(remote.Addr().Unmap(), remote.Port()),
		Protocol:      "http",
		Path:          path,
		Method:        method,
		Target:        target,
		Query:         query,
		Authorization: header("Authorization"),
		Cookie:        header("Cookie"),
		UserAgent:     header("User-Agent"),
	}
}

// preflight answers what a browser asks, always without credentials, before it
// asks with them (Fetch §4.8): reading is what they would be for. It is false for
// anything else.
func servePreflight(w http.ResponseWriter, r *http.Request) bool {
	if r.Method != http.MethodOptions || r.Header.Get("Origin") == "" || r.Header.Get("Access-Control-Request-Method") == "" {
		return false
	}
	h := w.Header()
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST")
	if asked := r.Header.Get("Access-Control-Request-Headers"); asked != "" {
		h.Set("Access-Control-Allow-Headers", asked)
	}
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}
