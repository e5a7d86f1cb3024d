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
func (w *loggingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *loggingWriter) WriteHeader(code int) {
	w.recordStatus(code)
	w.ResponseWriter.WriteHeader(code)
}

func (w *loggingWriter) recordStatus(code int) {
	if w.status != 0 || code < http.StatusOK && code != http.StatusSwitchingProtocols {
		return
	}
	w.status = code
	if inner := w.Header()["Cache-Status"]; len(inner) > 0 {
		w.cache = cacheResult(inner[len(inner)-1])
	}
}

// Write implements io.Writer.
func (w *loggingWriter) Write(b []byte) (int, error) {
	w.recordStatus(http.StatusOK)
	n, err := w.ResponseWriter.Write(b)
	w.bytes += int64(n)
	return n, err
}

// ReadFrom implements [io.ReaderFrom], so that sendfile still works.
func (w *loggingWriter) ReadFrom(src io.Reader) (int64, error) {
	w.recordStatus(http.StatusOK)
	n, err := io.Copy(w.ResponseWriter, src)
	w.bytes += n
	return n, err
}

// Flush implements http.Flusher.
func (w *loggingWriter) Flush() {
	w.recordStatus(http.StatusOK)
	http.NewResponseController(w.ResponseWriter).Flush() //nolint:errcheck // the next write reports it
}

// Hijack implements [http.Hijacker]. If the response has already begun, bytes written to the connection count as its
// body. Otherwise the request is logged as a protocol upgrade.
func (w *loggingWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	begun := w.status != 0
	w.recordStatus(http.StatusSwitchingProtocols)
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil && begun {
		conn = &hijackedConn{conn, w}
	}
	return conn, rw, err
}

// A hijackedConn counts its writes as part of a response body. Only the handler's goroutine may use it.
type hijackedConn struct {
	net.Conn
	response *loggingWriter
}

// Write implements io.Writer.
func (c *hijackedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.response.bytes += int64(n)
	return n, err
}

func (w *loggingWriter) finish(l *Log) {
	w.recordStatus(http.StatusOK) // net/http's default if the handler wrote nothing
	l.write(&w.entry)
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
	x.ZeroCopy, x.IsShared = inner.ZeroCopy, inner.IsShared
	if x.Wait = nil; inner.Wait != nil {
		x.Wait = x.wait
	}
	return &x.FastResponse
}

// wait implements FastResponse.Wait.
func (r *loggingFastResponse) wait(ctx context.Context) {
	r.inner.Wait(ctx)
	r.Header, r.Body = r.inner.Header, r.inner.Body
}

var cacheStatus = []byte("\r\nCache-Status: ")

// done implements FastResponse.Done, and logs the response. It reads the header before it calls Done on the wrapped
// response, because the cache then reuses the header's memory.
func (r *loggingFastResponse) done(n int64) {
	r.status = http.StatusInternalServerError // if Wait has panicked, there is no header
	if len(r.Header) >= len("HTTP/1.1 200") {
		r.status = int(r.Header[9]-'0')*100 + int(r.Header[10]-'0')*10 + int(r.Header[11]-'0')
	}
	if i := bytes.LastIndex(r.Header, cacheStatus); i >= 0 {
		line, _, _ := bytes.Cut(r.Header[i+len(cacheStatus):], []byte("\r"))
		if r.cache = "hit"; bytes.Contains(line, []byte("detail=stale")) {
			r.cache = "stale"
		}
	}
	r.bytes = n
	r.h.log.write(&r.entry)
	r.inner.Done(n)
	r.inner, r.entry, r.Header, r.Body = nil, entry{}, nil, nil
	r.h.hits.Put(r)
}

var _ interface {
	proxy.FastHandler
	ServeRTSP(context.Context, *proxy.RTSPConn)
} = (*fastPathLogHandler)(nil)
