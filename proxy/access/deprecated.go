package access

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"

	"weir/proxy"
	"weir/proxy/outcome"
)

// Keeper is the former name of Admitter.
//
// Deprecated: Use [Admitter].
type Keeper = Admitter

// An Admitter is the admission control that [Log.Gate] wraps.
type Admitter interface {
	proxy.Admitter
	proxy.PathAuthorizer
}

func (l *Log) newRecorder() *outcome.Recorder { return outcome.New(outcome.Config{Log: l.Add}) }

// Gate wraps g so that refusals and sessions are logged.
//
// Deprecated: An edge passes its records to [Log.Add].
func (l *Log) Gate(g Admitter) proxy.Admitter { return loggingGate{l.newRecorder().Gate(g)} }

type loggingGate struct{ Admitter }

// Check implements [proxy.Admitter]. It logs refusals, because refused requests never reach the handler.
func (g loggingGate) Check(ctx context.Context, v *proxy.Viewer) error {
	err := g.Admitter.Check(ctx, v)
	if err != nil {
		outcome.Of(g.Admitter).Refuse(v, v.Method, err)
	}
	return err
}

// Admit implements proxy.Admitter.
func (g loggingGate) Admit(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	t, err := g.Admitter.Admit(ctx, v)
	if err != nil && v.Protocol != "http" {
		outcome.Of(g.Admitter).Refuse(v, v.Method, err)
	}
	return t, err
}

// Wrap wraps next so that HTTP requests are logged. The result is a [proxy.FastHandler] if next is one.
//
// Deprecated: An edge passes its records to [Log.Add].
func (l *Log) Wrap(next proxy.Handler) proxy.Handler {
	h := handler{next, l.newRecorder()}
	if fast, ok := next.(proxy.FastHandler); ok {
		return fastHandler{h, fast}
	}
	return h
}

type handler struct {
	proxy.Handler
	recorder *outcome.Recorder
}

// ServeHTTP implements [proxy.Handler]. It also logs a response that is aborted by a panic.
func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a := &loggingWriter{w, outcome.NewRecord(proxy.ViewerFrom(r.Context()))}
	a.Protocol = r.Proto
	defer h.recorder.Add(&a.Record)
	defer a.recordStatus(http.StatusOK) // net/http's default if the handler wrote nothing
	h.Handler.ServeHTTP(a, r)
}

type fastHandler struct {
	handler
	fast proxy.FastHandler
}

// Hit implements proxy.FastHandler.
func (h fastHandler) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	res := h.fast.Hit(p)
	if res == nil {
		return nil
	}
	rec, done := outcome.NewRecord(p.Viewer), res.Done
	res.Done = func(n int64) {
		rec.Status, rec.Bytes = http.StatusInternalServerError, n
		if len(res.Header) > 0 { // otherwise Wait has panicked
			rec.SetFastResponse(res)
		}
		h.recorder.Add(&rec)
		res.Done = done // the handler may reuse res
		done(n)
	}
	return res
}

// A loggingWriter records the status, size and cache result of a response.
type loggingWriter struct {
	http.ResponseWriter
	outcome.Record
}

// Unwrap is for http.ResponseController.
func (w *loggingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *loggingWriter) WriteHeader(code int) {
	w.recordStatus(code)
	w.ResponseWriter.WriteHeader(code)
}

func (w *loggingWriter) recordStatus(code int) {
	if w.Status != 0 || code < http.StatusOK && code != http.StatusSwitchingProtocols {
		return
	}
	w.SetResponse(code, w.Header())
}

// Write implements io.Writer.
func (w *loggingWriter) Write(b []byte) (int, error) {
	w.recordStatus(http.StatusOK)
	n, err := w.ResponseWriter.Write(b)
	w.Bytes += int64(n)
	return n, err
}

// ReadFrom implements [io.ReaderFrom], so that sendfile still works.
func (w *loggingWriter) ReadFrom(src io.Reader) (int64, error) {
	w.recordStatus(http.StatusOK)
	n, err := io.Copy(w.ResponseWriter, src)
	w.Bytes += n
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
	begun := w.Status != 0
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
	c.response.Bytes += int64(n)
	return n, err
}
