package front

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// A responseGuard is the ResponseWriter below every handler. It follows the response, so that the front can abort one
// that is incomplete: net/http would end it in good order, and turn silence into an empty 200, which caches store.
//
// A handler may therefore just return when its context is canceled. The exception is a body of unknown length that it
// has never flushed, which counts as complete: a client that half-closes after its request still gets a page or a list.
type responseGuard struct {
	http.ResponseWriter
	ctx      context.Context
	socket   *conn // nil for HTTP/2
	isHead   bool
	isHTTP10 bool

	cachePolicy cachePolicy
	keepAlive   keepAlivePolicy
	outcome     *outcome.Record

	status           int
	length           int64 // from Content-Length, or -1
	written          int64
	isCloseDelimited bool
	isFlushed        bool
	isHijacked       bool
	hijackedAt       int64 // the bytes that the socket had written by then
	writeErr         error
	isAbandoned      bool           // the handler has failed because the client had left
	lateRefusal      *proxy.Refusal // why the handler aborts a response that has begun; may be nil
}

// Unwrap is for [http.ResponseController].
func (w *responseGuard) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements [http.ResponseWriter].
func (w *responseGuard) WriteHeader(code int) {
	isInterim := code < http.StatusOK && code != http.StatusSwitchingProtocols
	switch {
	case isInterim && w.isHTTP10: // the client would take it for the final response (RFC 9110 §15.2)
		return
	case code == http.StatusNotFound && w.ctx.Err() != nil: // the search was cut short, and caches store a 404 too
		panic(http.ErrAbortHandler)
	case !isInterim:
		w.begin(code)
	}
	w.ResponseWriter.WriteHeader(code)
}

// begin applies the cache policy to the final header, and records it. Only the first call has an effect.
//
// A body that ends with the connection looks complete after any close but a reset (RFC 9112 §8). The socket is set to
// that in advance, which also covers a drain that closes it, and a crash.
func (w *responseGuard) begin(code int) {
	if w.status != 0 {
		return
	}
	h := w.Header()
	w.finishHeader(code, h)
	w.status, w.length = code, -1
	if length := h["Content-Length"]; len(length) > 0 {
		w.length, _ = strconv.ParseInt(length[0], 10, 64)
	} else if w.isHTTP10 || h.Get("Transfer-Encoding") == "identity" {
		w.isCloseDelimited = true
		w.socket.setResetOnClose(true)
	}
}

func (w *responseGuard) finishHeader(code int, h http.Header) {
	w.outcome.SetResponse(code, h)
	w.outcome.Trace.SetID(h)
	w.cachePolicy.apply(code, h)
	w.keepAlive.apply(code, w.outcome.Refusal, h)
	w.isAbandoned = code >= http.StatusInternalServerError && w.outcome.Refusal != nil && w.ctx.Err() != nil
}

var _ proxy.RefusalRecorder = (*responseGuard)(nil)

// RecordRefusal implements [proxy.RefusalRecorder].
func (w *responseGuard) RecordRefusal(r *proxy.Refusal) {
	if w.status == 0 {
		w.outcome.Refusal = r
		return
	}
	w.lateRefusal = r
}

// Write implements [http.ResponseWriter].
func (w *responseGuard) Write(b []byte) (int, error) {
	w.beginWrite()
	n, err := w.ResponseWriter.Write(b)
	w.record(int64(n), err)
	return n, err
}

// ReadFrom implements [io.ReaderFrom], for sendfile and splice.
func (w *responseGuard) ReadFrom(r io.Reader) (int64, error) {
	w.beginWrite()
	n, err := io.Copy(w.ResponseWriter, r)
	w.record(n, err)
	return n, err
}

// Flush implements [http.Flusher].
func (w *responseGuard) Flush() { _ = w.FlushError() }

// FlushError is for [http.ResponseController].
func (w *responseGuard) FlushError() error {
	w.beginWrite()
	w.isFlushed = true
	err := http.NewResponseController(w.ResponseWriter).Flush()
	w.record(0, err)
	return err
}

func (w *responseGuard) beginWrite() {
	w.begin(http.StatusOK)
	if !w.isAbandoned {
		w.outcome.Trace.AwaitBody(time.Time{})
	}
}

func (w *responseGuard) record(n int64, err error) {
	w.written += n
	w.writeErr = cmp.Or(w.writeErr, err)
	if w.written < w.length { // a body of unknown length may pause
		w.outcome.Trace.AwaitBody(time.Now())
	}
}

// Hijack implements [http.Hijacker]. The handler then ends the response itself, and aborts it with its [proxy.Stopper].
func (w *responseGuard) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buffered, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil {
		w.outcome.Trace.SetID(w.Header()) // for a 101 that is relayed
		w.outcome.Trace.AwaitBody(time.Time{})
		w.isHijacked, w.hijackedAt = true, w.socket.written.Load()
		w.allowClose()
	}
	return c, buffered, err
}

// finish reports whether the response is complete. It is called when the handler has returned.
func (w *responseGuard) finish() (isComplete bool) {
	if w.status == 0 && !w.isHijacked { // net/http will send the header, as for a HEAD request
		w.finishHeader(http.StatusOK, w.Header())
	}
	if w.isCloseDelimited && w.written > maxHeldBody {
		w.record(0, http.NewResponseController(w.ResponseWriter).Flush()) // net/http would ignore this error
	}
	if !w.isComplete() {
		return false
	}
	w.allowClose()
	return true
}

func (w *responseGuard) isComplete() bool {
	switch {
	case w.isHijacked:
		return true
	case w.status == 0:
		return w.ctx.Err() == nil || w.isHead && w.Header()["Content-Type"] != nil
	case w.isHead || !allowsBody(w.status):
		return true
	case w.length >= 0:
		return w.written >= w.length
	case w.ctx.Err() != nil && w.isFlushed:
		return false
	case w.ctx.Err() != nil && w.written == 0:
		return w.status != http.StatusOK
	}
	return w.writeErr == nil
}

// completeRecord records how the response has ended. wasStopped says that the edge has disconnected the client.
func (w *responseGuard) completeRecord(isComplete, wasStopped bool) {
	rec := w.outcome
	rec.Bytes = w.written
	if w.isHijacked {
		rec.Bytes += w.socket.written.Load() - w.hijackedAt
		rec.Status = cmp.Or(w.status, http.StatusSwitchingProtocols)
	}
	isUnanswered := w.status == 0 && !w.isHijacked && !isComplete
	if isUnanswered || w.isAbandoned {
		rec.Status, rec.Refusal, rec.Reason = outcome.StatusClosed, nil, ""
	} else if isComplete || rec.Status >= http.StatusBadRequest {
		return
	}
	switch {
	case wasStopped:
		rec.Reason = outcome.Closed
	case w.lateRefusal != nil && w.ctx.Err() == nil:
		rec.Refusal = w.lateRefusal
	case w.writeErr != nil && !w.isAbandoned:
		rec.Reason = reasonOfWriteError(w.writeErr)
	case w.ctx.Err() == nil && isUnanswered: // the handler has panicked
		rec.Status, rec.Reason = http.StatusInternalServerError, outcome.Truncated
	case w.ctx.Err() == nil:
		rec.Reason = outcome.Truncated
	case rec.HasStalled():
		rec.Reason = proxy.OriginSlow
	default:
		rec.Reason = outcome.Closed
	}
}

// allowClose undoes what begin has done to the socket.
func (w *responseGuard) allowClose() {
	if w.isCloseDelimited {
		w.isCloseDelimited = false
		w.socket.setResetOnClose(false)
	}
}

func allowsBody(status int) bool {
	return status >= http.StatusOK && status != http.StatusNoContent && status != http.StatusNotModified
}
