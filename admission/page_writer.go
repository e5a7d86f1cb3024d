package admission

import (
	"bufio"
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
	status     int
	mediaType  string
	written    int64
	head       []byte // the first sniffSize bytes of the body, while page is set
	isOverdue  bool   // the document has found no room at its stream, and may finish
	isStream   bool   // the response is no page
	refusal    error
	isReplaced bool // the refusal has been sent
}

// sniffSize is how many bytes http.DetectContentType considers.
const sniffSize = 512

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
	h := w.Header()
	w.began, w.status, w.mediaType = time.Now(), code, mediaTypeOf(h.Get("Content-Type"))
	if w.page.mayBePage(code, h.Get) {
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
	isText := isTextType(w.mediaType) && w.beginsAsText()
	size, err := strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64)
	isSmall := err == nil && size <= maxPageSize // as a key is
	w.refusal = w.page.becomeStream(!isText && !isSmall)
	w.page, w.isStream = nil, true
}

// beginsAsText reports whether the body so far is text or gzip. PHP scripts send MPEG-TS as text/html by default.
func (w *pageWriter) beginsAsText() bool {
	sniffed := http.DetectContentType(w.head)
	return strings.HasPrefix(sniffed, "text/") || sniffed == "application/x-gzip"
}

func (w *pageWriter) exceeds(size int64, d time.Duration) bool {
	return w.written > size || time.Since(w.began) > d
}

// leavePages handles a response that has become too long for a page.
func (w *pageWriter) leavePages() {
	mayFinish := isDocumentType(w.mediaType) && w.beginsAsText() && !w.exceeds(maxDocumentSize, maxDocumentTime)
	if !mayFinish {
		w.becomeStream()
		return
	}
	if !w.isOverdue && w.page.tryStream() {
		w.page, w.isStream = nil, true
	}
	w.isOverdue = true
}

// beforeWrite returns an error if b may not be sent.
func (w *pageWriter) beforeWrite(b []byte) error {
	if w.began.IsZero() {
		w.WriteHeader(http.StatusOK)
	}
	if w.page == nil {
		return w.refusal
	}
	w.written += int64(len(b))
	w.head = append(w.head, b[:min(len(b), sniffSize-len(w.head))]...)
	if w.exceeds(maxPageSize, maxPageTime) {
		w.leavePages()
	}
	return w.refusal
}

// Write implements io.Writer.
func (w *pageWriter) Write(b []byte) (int, error) {
	if err := w.beforeWrite(b); err != nil {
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
	if err := w.beforeWrite(nil); err != nil {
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
		recordCut(w.ResponseWriter, proxy.Refused(w.refusal))
		panic(http.ErrAbortHandler) // a truncated response must not look complete
	}
}

// recordCut passes the refusal of a begun response to the writer, at or below w, that records how the request ends.
func recordCut(w http.ResponseWriter, r *proxy.Refusal) {
	if r.Reason == proxy.Redirected {
		r = refuse(proxy.Full, "this edge has no room, and the response has begun")
	}
	r.Record(w)
}

// hitPage is the pageWriter of the fast path. It leaves a refusal to ServeHTTP.
func (m *middleware) hitPage(p *proxy.FastRequest, page *pageRequest) *proxy.FastResponse {
	defer page.end()
	h := m.hitter.Hit(p)
	if h == nil {
		return nil
	}
	header := proxy.EncodedHeader(h.Header)
	field := func(name string) string { return string(header.Get(name)) }
	if h.Wait == nil && page.mayBePage(header.Status(), field) {
		page.gate.notePage(p.Viewer, header.Status())
		return h
	}
	if page.becomeStream(false) != nil {
		h.Done(0)
		return nil
	}
	return h
}
