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

// A handler writes a line for each HTTP request that it hands on.
type handler struct {
	proxy.Handler
	log *Log
}

// Wrap returns next with a log around it, a proxy.Hitter if next is one.
func (l *Log) Wrap(next proxy.Handler) proxy.Handler {
	h := handler{next, l}
	if hitter, ok := next.(proxy.FastHandler); ok {
		return &hitHandler{handler: h, hitter: hitter}
	}
	return &h
}

// ServeHTTP implements proxy.Handler. An answer that breaks off, by a panic, has a line as well.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a := &loggingWriter{ResponseWriter: w, entry: newEntry(proxy.ViewerFrom(r.Context()), r.Proto)}
	defer a.finish(h.log)
	h.Handler.ServeHTTP(a, r)
}

// An answer notes what is answered.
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

// ReadFrom implements io.ReaderFrom, so that files still go from disk to socket without a copy.
func (a *loggingWriter) ReadFrom(src io.Reader) (int64, error) {
	a.recordStatus(http.StatusOK)
	n, err := io.Copy(a.ResponseWriter, src)
	a.bytes += n
	return n, err
}

// Flush implements http.Flusher.
func (a *loggingWriter) Flush() {
	a.recordStatus(http.StatusOK)
	http.NewResponseController(a.ResponseWriter).Flush() //nolint:errcheck // what went wrong is said by the next write
}

// Hijack implements http.Hijacker: the connection is another protocol's from now on, or has the rest of an answer that has begun.
func (a *loggingWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	begun := a.status != 0
	a.recordStatus(http.StatusSwitchingProtocols)
	conn, rw, err := http.NewResponseController(a.ResponseWriter).Hijack()
	if err == nil && begun {
		conn = &hijackedConn{conn, a}
	}
	return conn, rw, err
}

// A rest is the connection of an answer whose handler writes by itself. It is used by the handler's goroutine.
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
	a.recordStatus(http.StatusOK) // as net/http does for a handler that said nothing
	l.write(&a.entry)
}

// result is what Cache-Status (RFC 9211) says in one word: hit, stale, miss, or pass for what is not stored. The last
// of several caches is this one.
func cacheResult(status string) string {
	status = status[strings.LastIndexByte(status, ',')+1:]
	switch {
	case strings.Contains(status, "detail=stale"):
		return "stale"
	case strings.Contains(status, "; hit"):
		return "hit"
	case strings.Contains(status, "fwd=bypass"), strings.Contains(status, "fwd=method"), strings.Contains(status, "fwd=request"):
		return "pass"
	case strings.Contains(status, "fwd="):
		return "miss"
	}
	return ""
}

// A hitHandler is a handler around a proxy.Hitter.
type hitHandler struct {
	handler
	hitter proxy.FastHandler
	hits   sync.Pool // of *hit
}

// A hit is an answer from the cache that was not an http.Request. It is used again and again.
type loggingHit struct {
	proxy.FastResponse
	entry
	inner *proxy.FastResponse
	h     *hitHandler
}

// Hit implements proxy.Hitter.
func (h *hitHandler) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	inner := h.hitter.Hit(p)
	if inner == nil {
		return nil
	}
	x, _ := h.hits.Get().(*loggingHit)
	if x == nil {
		x = &loggingHit{h: h}
		x.Done = x.done
	}
	x.inner, x.entry, x.Header, x.Body = inner, newEntry(p.Viewer, "HTTP/1.1"), inner.Header, inner.Body
	if x.Wait = nil; inner.Wait != nil {
		x.Wait = x.wait
	}
	return &x.FastResponse
}

// wait is the Hit's Wait.
func (x *loggingHit) wait(ctx context.Context) {
	x.inner.Wait(ctx)
	x.Header, x.Body = x.inner.Header, x.inner.Body
}

var cacheStatus = []byte("\r\nCache-Status: ")

// done is the Hit's Done. The header is the cache's to use anew after that.
func (x *loggingHit) done(n int64) {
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
} = (*hitHandler)(nil)
