package h2

import (
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
)

const (
	// maxBuffered is how many bytes of a body wait for more, as in net/http.
	maxBuffered = 4 << 10
	// sniffSize is how many bytes [http.DetectContentType] reads.
	sniffSize = 512
	// usualBlockSize holds the header block of most responses.
	usualBlockSize = 1 << 10
)

var blockBuffers = sync.Pool{New: func() any { return new([usualBlockSize]byte) }}

// A Response is a response that is ready to be sent.
type Response struct {
	Header []byte   // a valid HTTP/1.1 status line and header
	Body   [][]byte // is only read, so responses may share it
	// TimeoutPerMiB, if not 0, replaces Config.WriteTimeout.
	TimeoutPerMiB time.Duration
}

// Respond sends a whole response, and returns the number of body bytes sent. It keeps no reference to them.
func (s *Stream) Respond(r Response) (int, error) {
	buffer := blockBuffers.Get().(*[usualBlockSize]byte)
	defer blockBuffers.Put(buffer)
	block, closes := appendHTTP1Header(buffer[:0], r.Header)
	if closes {
		s.c.drain()
	}
	return s.send(&message{header: block, body: r.Body, isLast: true, step: 1 << 20, timeout: r.TimeoutPerMiB})
}

// ServeHTTP serves the stream with a handler for net/http.
func (s *Stream) ServeHTTP(handler http.HandlerFunc) {
	r, err := s.httpRequest()
	if err != nil {
		s.abort(http2.ErrCodeProtocol, err)
		return
	}
	w := newResponseWriter(s)
	handler(w, r)
	w.finish()
}

// A responseWriter is the [http.ResponseWriter] of a stream. Any goroutine may set its deadlines.
type responseWriter struct {
	s      *Stream
	header http.Header
	isHead bool

	status    int
	block     []byte // the header as it was at WriteHeader; nil once it is sent
	needsDate bool
	needsType bool
	hasLength bool  // the handler has set Content-Length, or suppressed it
	length    int64 // from Content-Length, or -1
	trailer   http.Header

	buffered []byte
	written  int64
	hasEnded bool // the header of a response to HEAD has ended the stream
}

func newResponseWriter(s *Stream) *responseWriter {
	return &responseWriter{s: s, header: http.Header{}, isHead: s.Request.Method == http.MethodHead, length: -1}
}

// Header implements [http.ResponseWriter].
func (w *responseWriter) Header() http.Header { return w.header }

// WriteHeader implements [http.ResponseWriter].
func (w *responseWriter) WriteHeader(code int) {
	if w.status != 0 {
		return
	}
	if code < 100 || code > 999 {
		panic(fmt.Sprintf("invalid status code %d", code))
	}
	h := w.header
	if code < http.StatusOK {
		_, _ = w.s.send(&message{header: encodeHeader(code, withoutLength(h))}) // the next write reports it
		return
	}
	if length := h.Get("Content-Length"); length != "" {
		if n, err := strconv.ParseUint(length, 10, 63); err == nil {
			w.length = int64(n)
		} else {
			h = withoutLength(h)
		}
	}
	w.status, w.block = code, encodeHeader(code, h)
	_, w.hasLength = h["Content-Length"]
	_, hasDate := h["Date"]
	_, hasType := h["Content-Type"]
	w.needsDate = !hasDate
	w.needsType = !hasType && h.Get("Content-Encoding") == ""
	w.trailer = declaredTrailer(h)
	if h.Get("Connection") == "close" {
		w.s.c.drain()
	}
}

func encodeHeader(code int, h http.Header) []byte {
	return appendFields(appendStatus(make([]byte, 0, usualBlockSize/2), code), h)
}

func withoutLength(h http.Header) http.Header {
	h = h.Clone()
	delete(h, "Content-Length")
	return h
}

func (w *responseWriter) allowsBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// Write implements [http.ResponseWriter].
func (w *responseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if !w.allowsBody() {
		return 0, http.ErrBodyNotAllowed
	}
	if w.length >= 0 && w.written+int64(len(b)) > w.length {
		return 0, http.ErrContentLength
	}
	w.written += int64(len(b))
	if len(w.buffered)+len(b) <= maxBuffered {
		w.buffered = append(w.buffered, b...)
		return len(b), nil
	}
	return w.flush(b, &message{mayHold: w.written == w.length})
}

// Flush implements [http.Flusher].
func (w *responseWriter) Flush() { _ = w.FlushError() }

// FlushError is for [http.ResponseController].
func (w *responseWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	isFlushed := w.block == nil && len(w.buffered) == 0 && !w.s.isHolding
	if isFlushed && w.s.ctx.Err() == nil {
		return nil
	}
	_, err := w.flush(nil, &message{})
	return err
}

// flush sends the header if that is due, the buffered bytes and next as m. It returns how much of next it has sent.
func (w *responseWriter) flush(next []byte, m *message) (int, error) {
	buffered := w.buffered
	if w.block != nil {
		m.header = w.completeHeader(next, m.isLast)
	}
	w.block, w.buffered = nil, buffered[:0]
	if w.hasEnded {
		return len(next), nil
	}
	if w.isHead {
		w.hasEnded = true
		_, err := w.s.send(&message{header: m.header, isLast: true})
		return len(next), err
	}
	m.body = [][]byte{buffered, next}
	n, err := w.s.send(m)
	return max(n-len(buffered), 0), err
}

// completeHeader adds the fields that net/http would add. next follows the buffered bytes.
func (w *responseWriter) completeHeader(next []byte, isLast bool) []byte {
	block := w.block
	if w.needsDate {
		block = appendField(block, "date", time.Now().UTC().Format(http.TimeFormat))
	}
	if w.needsType && w.written > 0 {
		start := append(w.buffered, next[:min(len(next), sniffSize)]...)
		block = appendField(block, "content-type", http.DetectContentType(start))
	}
	knowsLength := isLast && (w.written > 0 || !w.isHead)
	if knowsLength && !w.hasLength && w.allowsBody() {
		block = appendField(block, "content-length", strconv.FormatInt(w.written, 10))
	}
	return block
}

// finish ends the response after the handler has returned. A failure leaves the stream to be reset.
func (w *responseWriter) finish() {
	w.WriteHeader(http.StatusOK)
	hasBody := !w.isHead && w.allowsBody()
	if hasBody && w.written < w.length {
		_ = w.FlushError()
		return
	}
	trailer := w.encodeTrailer()
	if trailer == nil || w.isHead {
		_, _ = w.flush(nil, &message{isLast: true})
	} else if _, err := w.flush(nil, &message{mayHold: true}); err == nil {
		_, _ = w.s.send(&message{header: trailer, isLast: true})
	}
}

// encodeTrailer returns the block with the declared fields and those with [http.TrailerPrefix], or nil.
func (w *responseWriter) encodeTrailer() []byte {
	var fields []byte
	for name, values := range w.header {
		_, isDeclared := w.trailer[name]
		name, hasPrefix := strings.CutPrefix(name, http.TrailerPrefix)
		if isDeclared || (hasPrefix && httpguts.ValidTrailerHeader(name)) {
			fields = appendFields(fields, http.Header{name: values})
		}
	}
	if len(fields) == 0 {
		return nil
	}
	return append(appendBlockStart(nil), fields...)
}

// SetWriteDeadline is for [http.ResponseController]. A deadline in the past resets the stream at once. Any other
// affects only writes, so it may pass while the handler does something else.
func (w *responseWriter) SetWriteDeadline(t time.Time) error {
	s := w.s
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.writeDeadline = t
	if hasPassed(t) {
		s.reset(http2.ErrCodeInternal, os.ErrDeadlineExceeded)
	}
	s.changed.Broadcast()
	return nil
}

// SetReadDeadline is for [http.ResponseController].
func (w *responseWriter) SetReadDeadline(t time.Time) error {
	s := w.s
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.body != nil {
		s.body.deadline = t
		s.changed.Broadcast()
	}
	return nil
}

// EnableFullDuplex is for [http.ResponseController]. HTTP/2 always allows it.
func (w *responseWriter) EnableFullDuplex() error { return nil }
