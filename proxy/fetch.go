package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"go.uber.org/zap"
)

// Fetch asks a rung in process, without front and gate: a part reads through the
// cache as a viewer would. The body streams; closing it early ends the
// handler's request context. When the asker's context is done, nothing more comes,
// and the handler writes to nobody. One goroutine runs it per request and ends with it.
func Fetch(h Handler) http.RoundTripper { return FetchWithLog(h, nil) }

// FetchWithLog is like Fetch, and logs panics of h to log.
func FetchWithLog(h Handler, log *zap.Logger) http.RoundTripper { return fetcher{h, log} }

type fetcher struct {
	h   Handler
	log *zap.Logger
}

func (f fetcher) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(req.Context())
	pr, pw := io.Pipe()
	w := &pipeWriter{header: http.Header{}, body: pw, started: make(chan struct{})}
	stop := context.AfterFunc(req.Context(), func() { pw.CloseWithError(req.Context().Err()) })
	go f.serve(w, req.Clone(ctx))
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

func (f fetcher) serve(w *pipeWriter, req *http.Request) {
	defer func() {
		if p := recover(); p != nil { // net/http's rule: the answer is cut, visibly
			if p != http.ErrAbortHandler { //nolint:errorlint // net/http compares it the same way
				ReportPanic(f.log, ScopeHTTP, p) //nolint:errcheck // the client sees a truncated body
			}
			w.WriteHeader(http.StatusInternalServerError)
			w.body.CloseWithError(io.ErrUnexpectedEOF)
			return
		}
		w.WriteHeader(http.StatusOK)
		w.body.Close()
	}()
	if req.Body == nil {
		req.Body = http.NoBody // as a server's requests have it
	}
	defer req.Body.Close() //nolint:errcheck // http.RoundTripper's duty
	f.h.ServeHTTP(w, req)
}

// pipeWriter is used by the handler's goroutine only; sent and code are read by
// the asker after started is closed.
type pipeWriter struct {
	header, sentHeader http.Header
	code               int
	body               *io.PipeWriter
	started            chan struct{}
}

func (w *pipeWriter) Header() http.Header { return w.header }

func (w *pipeWriter) WriteHeader(code int) {
	if w.sentHeader != nil || code < 200 { // 1xx are for the wire only
		return
	}
	w.code, w.sentHeader = code, w.header.Clone()
	close(w.started)
}

func (w *pipeWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.body.Write(b)
}

// Flush implements http.Flusher: a pipe holds nothing back.
func (w *pipeWriter) Flush() { w.WriteHeader(http.StatusOK) }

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
