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
	a := &answer{ResponseWriter: w, entry: entryOf(proxy.ViewerFrom(r.Context()), r.Proto)}
	defer a.end(h.log)
	h.Handler.ServeHTTP(a, r)
}

// An answer notes what is answered.
type answer struct {
	http.ResponseWriter
	entry
}

// Unwrap is for http.ResponseController.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (a *answer) WriteHeader(code int) {
	a.begin(code)
	a.ResponseWriter.WriteHeader(code)
}

func (a *answer) begin(code int) {
	if a.status != 0 || code < http.StatusOK && code != http.StatusSwitchingProtocols {
		return
	}
	a.status = code
	if of := a.Header()["Cache-Status"]; len(of) > 0 {
		a.cache = result(of[len(of)-1])
	}
}

// Write implements io.Writer.
func (a *answer) Write(b []byte) (int, error) {
	a.begin(http.StatusOK)
	n, err := a.ResponseWriter.Write(b)
	a.bytes += int64(n)
	return n, err
}

// ReadFrom implements io.ReaderFrom, so that files still go from disk to socket without a copy.
func (a *answer) ReadFrom(src io.Reader) (int64, error) {
	a.begin(http.StatusOK)
	n, err := io.Copy(a.ResponseWriter, src)
	a.bytes += n
	return n, err
}

// Flush implements http.Flusher.
func (a *answer) Flush() {
	a.begin(http.StatusOK)
	http.NewResponseController(a.ResponseWriter).Flush() //nolint:errcheck // what went wrong is said by the next write
}

// Hijack implements http.Hijacker: the connection is another protocol's from now on, or has the rest of an answer that has begun.
func (a *answer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	begun := a.status != 0
	a.begin(http.StatusSwitchingProtocols)
	conn, rw, err := http.NewResponseController(a.ResponseWriter).Hijack()
	if err == nil && begun {
		conn = &rest{conn, a}
	}
	return conn, rw, err
}

// A rest is the connection of an answer whose handler writes by itself. It is used by the handler's goroutine.
type rest struct {
	net.Conn
	of *answer
}

// Write implements io.Writer.
func (r *rest) Write(b []byte) (int, error) {
	n, err := r.Conn.Write(b)
	r.of.bytes += int64(n)
	return n, err
}

func (a *answer) end(l *Log) {
	a.begin(http.StatusOK) // as net/http does for a handler that said nothing
	l.write(&a.entry)
}

// result is what Cache-Status (RFC 9211) says in one word: hit, stale, miss, or pass for what is not stored. The last
// of several caches is this one.
func result(status string) string {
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
type hit struct {
	proxy.FastResponse
	entry
	of *proxy.FastResponse
	h  *hitHandler
}

// Hit implements proxy.Hitter.
func (h *hitHandler) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	of := h.hitter.Hit(p)
	if of == nil {
		return nil
	}
	x, _ := h.hits.Get().(*hit)
	if x == nil {
		x = &hit{h: h}
		x.Done = x.done
	}
	x.of, x.entry, x.Header, x.Body = of, entryOf(p.Viewer, "HTTP/1.1"), of.Header, of.Body
	if x.Wait = nil; of.Wait != nil {
		x.Wait = x.wait
	}
	return &x.FastResponse
}

// wait is the Hit's Wait.
func (x *hit) wait(ctx context.Context) {
	x.of.Wait(ctx)
	x.Header, x.Body = x.of.Header, x.of.Body
}

var cacheStatus = []byte("\r\nCache-Status: ")

// done is the Hit's Done. The header is the cache's to use anew after that.
func (x *hit) done(n int64) {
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
	x.of.Done(n)
	x.of, x.entry, x.Header, x.Body = nil, entry{}, nil, nil
	x.h.hits.Put(x)
}

var _ interface {
	proxy.FastHandler
	ServeRTSP(context.Context, *proxy.RTSPConn)
} = (*hitHandler)(nil)
