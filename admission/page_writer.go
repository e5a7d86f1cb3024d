package admission

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
)

// hasMediaSession reports whether a request opens a session or sends media, whatever its response is.
func hasMediaSession(r *http.Request) bool {
	mediaType := r.Header.Get("Content-Type")
	isMedia := isMediaType(mediaType) || strings.HasPrefix(mediaType, "application/sdp")
	return isMedia || r.Header["Upgrade"] != nil || r.Method == "SOURCE"
}

// A pageWriter is the http.ResponseWriter of a pageRequest. If the response is no page and its stream refuses the
// viewer, it sends that refusal instead, or aborts a response that has begun.
type pageWriter struct {
	http.ResponseWriter
	req  *http.Request
	page *pageRequest // nil once the response is known to be a page or none

	began      time.Time // when the header was written
	written    int64
	refusal    error
	isReplaced bool // the refusal has been sent
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *pageWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *pageWriter) WriteHeader(code int) {
	if code >= http.StatusOK && w.began.IsZero() {
		w.inspectHeader(code)
	}
	if !w.isReplaced {
		w.ResponseWriter.WriteHeader(code)
	}
}

func (w *pageWriter) inspectHeader(code int) {
	w.began = time.Now()
	h := w.Header()
	if w.page.mayBePage(code, h) {
		if h["Content-Length"] != nil {
			w.page = nil
		}
		return
	}
	w.becomeStream()
	if w.refusal != nil {
		clear(h)
		proxy.AdmitHTTP(refuser{err: w.refusal}, w.ResponseWriter, w.req)
		w.isReplaced = true
	}
}

// A refuser is an Admitter that refuses all viewers.
type refuser struct {
	proxy.Admitter
	err error
}

func (r refuser) Admit(context.Context, *proxy.Viewer) (proxy.Ticket, error) { return nil, r.err }

func (w *pageWriter) becomeStream() {
	w.refusal = w.page.becomeStream()
	w.page = nil
}

// beforeWrite returns an error if n more bytes may not be sent.
func (w *pageWriter) beforeWrite(n int) error {
	if w.began.IsZero() {
		w.WriteHeader(http.StatusOK)
	}
	w.written += int64(n)
	if w.page != nil && (w.written > maxPageSize || time.Since(w.began) > maxPageTime) {
		w.becomeStream()
	}
	return w.refusal
}

// Write implements io.Writer.
func (w *pageWriter) Write(b []byte) (int, error) {
	if err := w.beforeWrite(len(b)); err != nil {
		return 0, err
	}
	return w.ResponseWriter.Write(b)
}

// ReadFrom implements io.ReaderFrom, so that net/http can still use sendfile and splice.
func (w *pageWriter) ReadFrom(src io.Reader) (int64, error) {
	if w.page != nil || w.refusal != nil {
		return io.Copy(struct{ io.Writer }{w}, src)
	}
	return io.Copy(w.ResponseWriter, src)
}

// Flush implements http.Flusher.
func (w *pageWriter) Flush() { _ = w.FlushError() } // the next write reports the error

// FlushError flushes the response. http.ResponseController calls it.
func (w *pageWriter) FlushError() error {
	if err := w.beforeWrite(0); err != nil {
		return err
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Hijack implements http.Hijacker. What is sent on a raw connection is no page.
func (w *pageWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if w.page != nil {
		w.becomeStream()
	}
	if w.refusal != nil {
		return nil, nil, w.refusal
	}
	return http.NewResponseController(w.ResponseWriter).Hijack()
}

// finish lets a refusal reach the client: handlers take the failed Write for a disconnect, and panic with
// http.ErrAbortHandler. It must be deferred directly.
func (w *pageWriter) finish() {
	if w.refusal == nil {
		return
	}
	if p := recover(); p != nil && p != http.ErrAbortHandler {
		panic(p)
	}
	if !w.isReplaced {
		panic(http.ErrAbortHandler) // a truncated response must not look complete
	}
}

// hitPage is the pageWriter of the fast path. It leaves a refusal to ServeHTTP.
func (m *fastMiddleware) hitPage(p *proxy.FastRequest, page *pageRequest) *proxy.FastResponse {
	defer page.end()
	h := p.OfferTo(m.hitter)
	if h == nil || (h.Wait == nil && page.mayBePage(describedBy(h.Header))) {
		return h
	}
	if page.becomeStream() != nil {
		h.Done(0)
		return nil
	}
	return h
}

// describedBy returns the status of an encoded header, and its fields that begin with "Content-".
func describedBy(header []byte) (code int, h http.Header) {
	h = http.Header{}
	for line := range bytes.Lines(header) {
		if status, ok := bytes.CutPrefix(line, []byte("HTTP/1.1 ")); ok {
			code, _ = strconv.Atoi(string(status[:min(3, len(status))]))
		} else if bytes.HasPrefix(line, []byte("Content-")) {
			name, value, _ := strings.Cut(string(line), ":")
			h[name] = []string{strings.TrimSpace(value)}
		}
	}
	return code, h
}
