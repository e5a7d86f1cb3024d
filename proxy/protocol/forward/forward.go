// Package forward proxies one HTTP request through a proxy.Fetcher according to RFC 9110 §7.6. It removes
// hop-by-hop headers, and adds Via and Forwarded. Ranges, 1xx responses, trailers, upgrades and bodies of any length
// pass through unchanged. Requests with a body or an upgrade go through httputil.ReverseProxy, and the others through
// a responseRelay. Both get the deadlines and flushing that streaming needs. An Icecast encoder's connection is relayed
// as it is, once the origin has accepted it.
//
// It does not cache, choose origins, follow redirects or retry. Its header and range functions can also be used without
// a Handler.
//
// Each response in flight holds one 64 KiB buffer and at most one tcp.Pipe, however slow the viewer is. There is no
// overall deadline, because a body may never end. The response header must arrive within Options.Timeout, and each
// write to or read from the viewer must finish within Options.Lag. Request trailers are forwarded if they were
// announced, and response trailers always.
package forward

import (
	"context"
	"errors"
	"net/http"
	"net/http/httputil"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	// bufferSize is the size of the copy buffer, and so the most that a viewer must accept within one write timeout
	// (Options.Lag). With 10 MB bodies (BenchmarkForward in passthrough), 32, 64 and 128 KiB all gave 1.3 times
	// HAProxy's bytes per CPU second. 256 KiB gave 1.8 times, but needs four times the memory and four times the
	// minimum viewer bandwidth.
	bufferSize = 64 << 10

	// flushInterval is how long the response header may wait to share a packet with the first body bytes.
	flushInterval = 10 * time.Millisecond
)

// Options configure a Handler.
type Options struct {
	// Upstream sends the requests of Serve. Its errors are converted to responses by proxy.Refused.
	Upstream proxy.Fetcher
	// ID is this edge's name in Via. It must be an RFC 9110 token and unique, or requests between edges look like
	// loops.
	ID string
	// Lag is the timeout for each write of up to 64 KiB to the viewer, and for each read of the request body. 30s
	// requires 17 kbit/s.
	Lag time.Duration // default 30s
	// Timeout is how long to wait for the origin's response header. Zero means no limit.
	Timeout time.Duration
	// IsDefaultTimeout says that the operator has not set Timeout; see LastResortTimeout.
	IsDefaultTimeout bool
	// Log receives failed requests at debug level, and recovered panics.
	Log *zap.Logger
}

// A Handler is an HTTP reverse proxy. It is safe for concurrent use.
type Handler struct {
	id           string
	writeTimeout time.Duration
	upstream     proxy.Fetcher
	fetchOptions proxy.FetchOptions
	log          *zap.Logger
	proxy        httputil.ReverseProxy // without a Transport
}

// New returns a Handler with the given options.
func New(opts Options) *Handler {
	h := &Handler{id: opts.ID, upstream: opts.Upstream, writeTimeout: opts.Lag, log: opts.Log}
	if opts.Timeout > 0 {
		h.fetchOptions = proxy.FetchOptions{HeaderTimeout: opts.Timeout, IsDefaultTimeout: opts.IsDefaultTimeout}
	}
	if h.writeTimeout <= 0 {
		h.writeTimeout = 30 * time.Second
	}
	debugLog, _ := zap.NewStdLogAt(opts.Log, zap.DebugLevel) // fails only for an unknown level
	h.proxy = httputil.ReverseProxy{
		Rewrite:       restoreRequest,
		FlushInterval: flushInterval,
		BufferPool:    &buffers,
		ErrorHandler:  h.handleError,
		ErrorLog:      debugLog,
	}
	return h
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	h.Serve(w, req, nopStatsRecorder{})
}

// A StatsRecorder receives the byte count and the error status of a proxied response. proxy.Ticket implements it.
type StatsRecorder interface {
	Sent(n int) // called as body bytes are written to the viewer
	Failed()    // the response has an error status
}

type nopStatsRecorder struct{}

func (nopStatsRecorder) Sent(int) {}
func (nopStatsRecorder) Failed()  {}

// Serve proxies req, whose context may carry a viewer (see proxy.ViewerFrom). It reports error statuses and body bytes
// to t, including those of an upgraded connection. If the response is truncated, Serve panics with
// http.ErrAbortHandler, so that the viewer sees an error.
func (h *Handler) Serve(w http.ResponseWriter, req *http.Request, t StatsRecorder) {
	h.ServeFrom(h.upstream, w, req, t)
}

// ServeFrom is Serve with an upstream for this request.
func (h *Handler) ServeFrom(upstream proxy.Fetcher, w http.ResponseWriter, req *http.Request, t StatsRecorder) {
	rc := http.NewResponseController(w)
	a := &deadlineWriter{
		ResponseWriter: w, rc: rc, timeout: h.writeTimeout, stats: t, log: h.log, multiplexed: req.ProtoMajor > 1,
	}
	if IsLoop(req.Header, h.id) {
		a.extendDeadline()
		// Respond with 508: after a 502 or 503, the edge that sent the request would try its next origin and loop
		// again.
		t.Failed()
		(&proxy.Refusal{Reason: proxy.Loop}).WriteHTTP(w)
		return
	}
	out := Request(req, h.id)
	if handleMaxForwards(w, out) {
		a.extendDeadline() // net/http sends the response when the handler returns
		return
	}
	if req.ContentLength != 0 {
		// The origin may respond while it is still reading the request. HTTP/2 always allows that.
		_ = rc.EnableFullDuplex()
		up := &deadlineRequestBody{ReadCloser: req.Body, rc: rc, timeout: h.writeTimeout}
		defer up.end(req, a)
		out.Body = up
	}
	if req.ContentLength == 0 && out.Header["Upgrade"] == nil {
		h.relay(upstream, a, out)
	} else {
		reverse := h.proxy
		reverse.Transport = headerFilterTransport{h, upstream}
		reverse.ServeHTTP(a, withServerContext(out))
	}
	if a.panicked != nil {
		panic(http.ErrAbortHandler)
	}
	if !a.hasFinalDeadline {
		a.extendDeadline() // for the last chunk and the trailers, which net/http sends when the handler returns
	}
}

// withServerContext adds an http.Server to the request's context, because ReverseProxy aborts a truncated response only
// if it finds one there. A caller of proxy.Fetch would otherwise see a clean EOF.
func withServerContext(req *http.Request) *http.Request {
	if req.Context().Value(http.ServerContextKey) != nil {
		return req
	}
	return req.WithContext(context.WithValue(req.Context(), http.ServerContextKey, &http.Server{}))
}

// restoreRequest puts back the Forwarded headers, unparsable query parameters and trailers that ReverseProxy strips
// from the outgoing request. This is safe, because [Request] has already sanitized the request.
func restoreRequest(p *httputil.ProxyRequest) {
	p.Out.Header = p.In.Header
	p.Out.URL.RawQuery = p.In.URL.RawQuery
	p.Out.Trailer = p.In.Trailer // filled in once the body has been read
}

// handleError sends the error response when the upstream returns no response.
func (h *Handler) handleError(w http.ResponseWriter, req *http.Request, err error) {
	h.logFailure(req, err)
	var refused *proxy.Refusal
	if errors.Is(req.Context().Err(), context.Canceled) && !errors.As(err, &refused) {
		panic(http.ErrAbortHandler) // the viewer has disconnected or is being disconnected
	}
	proxy.Refused(err).WriteHTTP(w)
}

func (h *Handler) logFailure(req *http.Request, err error) {
	h.log.Debug("upstream request failed", zap.String("path", req.URL.Path), zap.Error(err))
}

// A headerFilterTransport applies Response to each upstream response, before ReverseProxy's simpler removal of
// hop-by-hop headers runs.
type headerFilterTransport struct {
	h        *Handler
	upstream proxy.Fetcher
}

func (c headerFilterTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := c.upstream.Fetch(req, c.h.fetchOptions)
	if err == nil {
		Response(res, c.h.id)
	}
	return res, err
}

var buffers bufferPool

// bufferPool implements httputil.BufferPool.
type bufferPool struct{ pool sync.Pool }

func (b *bufferPool) Get() []byte {
	if buf, ok := b.pool.Get().(*[bufferSize]byte); ok {
		return buf[:]
	}
	return make([]byte, bufferSize)
}

func (b *bufferPool) Put(buf []byte) { b.pool.Put((*[bufferSize]byte)(buf)) }
