package proxy

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"

	"go.uber.org/zap"
)

// Fetch returns a RoundTripper that calls h in process, bypassing the listeners and admission control, so that a
// component can read through the cache like a viewer. The response body is streamed. Closing it or canceling the
// request cancels the handler's context and fails its writes. Each request runs h on its own goroutine.
// Its panics go to log, which may be nil.
func Fetch(h Handler, log *zap.Logger) http.RoundTripper { return handlerTransport{h, log} }

// handlerTransport sends HTTP requests to a Handler in this process.
type handlerTransport struct {
	h   Handler
	log *zap.Logger
}

func (t handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(req.Context())
	pr, pw := io.Pipe()
	w := &pipeResponseWriter{header: http.Header{}, body: pw, started: make(chan struct{})}
	stop := context.AfterFunc(req.Context(), func() { pw.CloseWithError(req.Context().Err()) })
	go t.serve(w, req.Clone(ctx))
	select {
	case <-w.started:
	case <-ctx.Done():
		cancel()
		return nil, ctx.Err()
	}
	return &http.Response{
		Status: fmt.Sprintf("%d %s", w.code, http.StatusText(w.code)), StatusCode: w.code, Header: w.sentHeader,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		ContentLength: -1, Body: &pipeBody{pr, cancel, stop}, Request: req,
	}, nil
}

func (t handlerTransport) serve(w *pipeResponseWriter, req *http.Request) {
	defer func() {
		p := recover()
		if p != nil && p != http.ErrAbortHandler { //nolint:errorlint // net/http compares it the same way
			ReportPanic(t.log, ScopeHTTP, p) //nolint:errcheck // the client sees a truncated body
		}
		if p != nil || req.Context().Err() != nil { // a canceled handler may have stopped anywhere
			w.WriteHeader(http.StatusInternalServerError)
			w.body.CloseWithError(cmp.Or(req.Context().Err(), io.ErrUnexpectedEOF))
			return
		}
		w.WriteHeader(http.StatusOK)
		w.body.Close()
	}()
	if req.Body == nil {
		req.Body = http.NoBody // server requests always have a body
	}
	defer req.Body.Close() //nolint:errcheck // required of a RoundTripper
	t.h.ServeHTTP(w, req)
}

// A pipeResponseWriter is the http.ResponseWriter of Fetch. Only the handler's goroutine writes to it. RoundTrip reads
// sentHeader and code after started is closed.
type pipeResponseWriter struct {
	header, sentHeader http.Header
	code               int
	body               *io.PipeWriter
	started            chan struct{}
}

func (w *pipeResponseWriter) Header() http.Header { return w.header }

func (w *pipeResponseWriter) WriteHeader(code int) {
	if w.sentHeader != nil || code < 200 { // informational responses are dropped
		return
	}
	w.code, w.sentHeader = code, w.header.Clone()
	close(w.started)
}

func (w *pipeResponseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.body.Write(b)
}

// Flush implements http.Flusher. The pipe is unbuffered, so only the header needs sending.
func (w *pipeResponseWriter) Flush() { w.WriteHeader(http.StatusOK) }

// pipeBody is the body of a response that a pipeResponseWriter writes.
type pipeBody struct {
	*io.PipeReader
	cancel context.CancelFunc
	stop   func() bool
}

func (b *pipeBody) Close() error {
	b.stop()
	b.cancel()
	return b.PipeReader.Close()
}
