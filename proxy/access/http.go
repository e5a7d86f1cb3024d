package access

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	"weir/proxy"
)

// A handler logs each HTTP request that it passes on.
type handler struct {
	proxy.Handler
	log *Log
}

// Wrap wraps next so that HTTP requests are logged. The result is a [proxy.FastHandler] if next is one.
func (l *Log) Wrap(next proxy.Handler) proxy.Handler {
	h := handler{next, l}
	if hitter, ok := next.(proxy.FastHandler); ok {
		return &fastPathLogHandler{handler: h, hitter: hitter}
	}
	return &h
}

// ServeHTTP implements [proxy.Handler]. It also logs a response that is aborted by a panic.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a := &loggingWriter{ResponseWriter: w, entry: newEntry(proxy.ViewerFrom(r.Context()), r.Proto)}
	defer a.finish(h.log)
	h.Handler.ServeHTTP(a, r)
}

// A loggingWriter records the status, size and cache result of a response.
type loggingWriter struct {
	http.ResponseWriter
	entry
}

// Unwrap is for http.ResponseController.
func (a *loggingWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (a *loggingWriter) WriteHeader(code int) {
	a.recordStatus(code)
	a.ResponseWriter.WriteHeader(code)
}

func (a *loggingWriter) recordStatus(code int) {
	if a.status != 0 || code < http.StatusOK && code != http.StatusSwitchingProtocols {
		return
	}
	a.status = code
	if inner := a.Header()["Cache-Status"]; len(inner) > 0 {
		a.cache = cacheResult(inner[len(inner)-1])
	}
}

// Write implements io.Writer.
func (a *loggingWriter) Write(b []byte) (int, error) {
	a.recordStatus(http.StatusOK)
	n, err := a.ResponseWriter.Write(b)
	a.bytes += int64(n)
	return n, err
}

// ReadFrom implements [io.ReaderFrom], so that sendfile still works.
func (a *loggingWriter) ReadFrom(src io.Reader) (int64, error) {
	a.recordStatus(http.StatusOK)
	n, err := io.Copy(a.ResponseWriter, src)
	a.bytes += n
	return n, err
}

// Flush implements http.Flusher.
func (a *loggingWriter) Flush() {
	a.recordStatus(http.StatusOK)
	http.NewResponseController(a.ResponseWriter).Flush() //nolint:errcheck // the next write reports it
}

// Hijack implements [http.Hijacker]. If the response has already begun, bytes written to the connection count as its
// body. Otherwise the request is logged as a protocol upgrade.
func (a *loggingWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	begun := a.status != 0
	a.recordStatus(http.StatusSwitchingProtocols)
	conn, rw, err := http.NewResponseController(a.ResponseWriter).Hijack()
	if err == nil && begun {
		conn = &hijackedConn{conn, a}
	}
	return conn, rw, err
}

// A hijackedConn counts its writes as part of a response body. Only the handler's goroutine may use it.
type hijackedConn struct {
	net.Conn
	response *loggingWriter
}

// Write implements io.Writer.
func (r *hijackedConn) Write(b []byte) (int, error) {
	n, err := r.Conn.Write(b)
	r.response.bytes += int64(n)
	return n, err
}

func (a *loggingWriter) finish(l *Log) {
	a.recordStatus(http.StatusOK) // net/http's default if the handler wrote nothing
	l.write(&a.entry)
}

// cacheResult reduces a Cache-Status header (RFC 9211) to "hit", "stale", "miss", or "pass" for an uncacheable request.
// It reads the header's last entry, which is the one that this node added.
func cacheResult(status string) string {
	status = status[strings.LastIndexByte(status, ',')+1:]
	switch {
	case strings.Contains(status, "detail=stale"):
		return "stale"
	case strings.Contains(status, "; hit"):
		return "hit"
	case strings.Contains(status, "fwd=bypass"), strings.Contains(status, "fwd=method"),
		strings.Contains(status, "fwd=request"):
		return "pass"
	case strings.Contains(status, "fwd="):
		return "miss"
	}
	return ""
}

// A fastPathLogHandler is a handler that also logs fast-path responses.
type fastPathLogHandler struct {
	handler
	hitter proxy.FastHandler
	hits   sync.Pool // of *loggingFastResponse
}

// A loggingFastResponse wraps a fast-path response and logs it when it is done. It is pooled.
type loggingFastResponse struct {
	proxy.FastResponse
	entry
	inner *proxy.FastResponse
	h     *fastPathLogHandler
}

// Hit implements proxy.FastHandler.
func (h *fastPathLogHandler) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	inner := h.hitter.Hit(p)
	if inner == nil {
		return nil
	}
	x, _ := h.hits.Get().(*loggingFastResponse)
	if x == nil {
		x = &loggingFastResponse{h: h}
		x.Done = x.done
	}
	x.inner, x.entry, x.Header, x.Body = inner, newEntry(p.Viewer, "HTTP/1.1"), inner.Header, inner.Body
	if x.Wait = nil; inner.Wait != nil {
		x.Wait = x.wait
	}
	return &x.FastResponse
}

// wait implements FastResponse.Wait.
func (x *loggingFastResponse) wait(ctx context.Context) {
	x.inner.Wait(ctx)
	x.Header, x.Body = x.inner.Header, x.inner.Body
}

var cacheStatus = []byte("\r\nCache-Status: ")

// done implements FastResponse.Done, and logs the response. It reads the header before it calls Done on the wrapped
// response, because the cache then reuses the header's memory.
func (x *loggingFastResponse) done(n int64) {
	x.status = http.StatusInternalServerError // if Wait has panicked, there is no header
	if len(x.Header) >= len("HTTP/1.1 200") {
		x.status = int(x.Header[9]-'0')*100 + int(x.Header[10]-'0')*10 + int(x.Header[11]-'0')
	}
	if i := bytes.LastIndex(x.Header, cacheStatus); i >= 0 {
		line, _, _ := bytes.Cut(x.Header[i+len(cacheStatus):], []byte("\r"))
		if x.cache = "hit"; bytes.Contains(line, []byte("detail=stale")) {
			x.cache = "stale"
		}
	}
	x.bytes = n
	x.h.log.write(&x.entry)
	x.inner.Done(n)
	x.inner, x.entry, x.Header, x.Body = nil, entry{}, nil, nil
	x.h.hits.Put(x)
}

var _ interface {
	proxy.FastHandler
	ServeRTSP(context.Context, *proxy.RTSPConn)
} = (*fastPathLogHandler)(nil)
