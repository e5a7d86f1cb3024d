package front

import (
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// http2Chunk is the number of bytes that an HTTP/2 client must accept per timeout if the handler sets no deadline.
const http2Chunk = 64 << 10

// An http2Writer is the ResponseWriter of a stream of net/http's HTTP/2 server. It announces the body to the
// connection's recordBatcher. It also resets the stream if the client stops reading while the handler has set no write
// deadline. The socket's deadline does not cover this case, because the write waits for the stream's window.
//
// It uses its own timer: a stream's deadline also fires between writes, and each change costs a message to the
// connection's goroutine.
type http2Writer struct {
	http.ResponseWriter
	records     *recordBatcher // nil for HEAD
	timeout     time.Duration
	hasDeadline atomic.Bool // the handler has set its own
	unflushed   bool
	written     int64 // body bytes

	mu      sync.Mutex
	timer   *time.Timer
	writing bool
}

// Unwrap is for [http.ResponseController].
func (w *http2Writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// SetWriteDeadline is for [http.ResponseController].
func (w *http2Writer) SetWriteDeadline(t time.Time) error {
	w.hasDeadline.Store(!t.IsZero())
	return http.NewResponseController(w.ResponseWriter).SetWriteDeadline(t)
}

// http2Tail is a number of bytes that net/http buffers until the handler returns.
const http2Tail = 4000

// Write implements [io.Writer]. It writes the end of the body separately, so that net/http sends it with the END_STREAM
// flag. That flag would otherwise take a frame and a system call of its own.
func (w *http2Writer) Write(b []byte) (int, error) {
	if w.records != nil {
		w.records.expect(len(b))
	}
	w.written += int64(len(b))
	if len(b) <= 2*http2Tail || w.Header().Get("Content-Length") != strconv.FormatInt(w.written, 10) {
		return w.write(b)
	}
	n, err := w.write(b[:len(b)-http2Tail])
	if err != nil {
		return n, err
	}
	m, err := w.write(b[n:])
	return n + m, err
}

func (w *http2Writer) write(b []byte) (n int, err error) {
	w.unflushed = true
	if isBuffered := w.written <= http2Tail; isBuffered || w.hasDeadline.Load() {
		return w.ResponseWriter.Write(b)
	}
	defer w.stopTimer()
	for {
		w.startTimer()
		m, err := w.ResponseWriter.Write(b[n:min(n+http2Chunk, len(b))])
		if n += m; err != nil || n == len(b) {
			return n, err
		}
	}
}

// Flush implements [http.Flusher].
func (w *http2Writer) Flush() { _ = w.FlushError() }

// FlushError is for [http.ResponseController].
func (w *http2Writer) FlushError() error {
	w.unflushed = false
	if !w.hasDeadline.Load() {
		w.startTimer()
		defer w.stopTimer()
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// finish sets a deadline for what net/http flushes after the handler has returned.
func (w *http2Writer) finish() {
	if w.unflushed && !w.hasDeadline.Load() {
		_ = w.SetWriteDeadline(time.Now().Add(w.timeout))
	}
}

func (w *http2Writer) startTimer() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing = true; w.timer == nil {
		w.timer = time.AfterFunc(w.timeout, w.resetStream)
	} else {
		w.timer.Reset(w.timeout)
	}
}

func (w *http2Writer) stopTimer() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing = false
	w.timer.Stop()
}

func (w *http2Writer) resetStream() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing { // otherwise the handler may have returned, and the ResponseWriter is invalid
		_ = w.SetWriteDeadline(time.Unix(1, 0))
	}
}
