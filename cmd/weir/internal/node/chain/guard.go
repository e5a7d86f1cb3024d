package chain

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"

	"weir/proxy"
)

// A guard accompanies a StreamOnly request through the filters before its owner. They may know nothing of
// Viewer.StreamOnly, so an answer below 400 reaches the viewer only if the owner has given one.
type guard struct {
	owner      *member
	isAnswered atomic.Bool // by the owner, with a status below 400
}

type guardKey struct{}

// guardOf returns the guard of a request, or nil.
func guardOf(r *http.Request) *guard {
	g, _ := r.Context().Value(guardKey{}).(*guard)
	return g
}

// nextFilter returns the first mode, starting at m, that may be a filter, or else the owner.
func nextFilter(m, owner *member) *member {
	for m != owner && !m.mayFilter() {
		m = m.next
	}
	return m
}

var errNotOwner = &proxy.Refusal{
	Reason: proxy.Forbidden, Err: errors.New("the credentials cover only a stream, and another mode has answered"),
}

// serveGuarded serves a StreamOnly request, starting at the mode from.
func serveGuarded(from, owner *member, w http.ResponseWriter, r *http.Request) {
	g := &guard{owner: owner}
	ctx, cancel := context.WithCancel(context.WithValue(r.Context(), guardKey{}, g))
	defer cancel()
	guarded := &statusWriter{ResponseWriter: w, allow: func(status int) bool {
		if status >= http.StatusBadRequest || g.isAnswered.Load() {
			return true
		}
		cancel()
		clear(w.Header())
		errNotOwner.WriteHTTP(w)
		return false
	}}
	defer guarded.recoverAbort()
	g.pass(from, guarded, r.WithContext(ctx))
	guarded.finish(ctx)
}

// pass gives the request to the next filter, starting at from, or else to the owner.
func (g *guard) pass(from *member, w http.ResponseWriter, r *http.Request) {
	m := nextFilter(from, g.owner)
	if m != g.owner {
		m.ServeHTTP(w, r)
		return
	}
	observed := &statusWriter{ResponseWriter: w, allow: func(status int) bool {
		if status < http.StatusBadRequest {
			g.isAnswered.Store(true)
		}
		return true
	}}
	m.ServeHTTP(observed, r)
	observed.finish(r.Context())
}

// A statusWriter calls allow once, before the final header is written. If that returns false, it discards the response.
type statusWriter struct {
	http.ResponseWriter
	allow                 func(status int) bool
	hasBegun, isDiscarded bool
}

// begin reports whether the response may be written.
func (w *statusWriter) begin(status int) bool {
	if !w.hasBegun {
		w.hasBegun = true
		w.isDiscarded = !w.allow(status)
	}
	return !w.isDiscarded
}

// finish covers a handler that has written nothing, which counts as 200 unless the request was canceled.
func (w *statusWriter) finish(ctx context.Context) {
	if ctx.Err() == nil {
		w.begin(http.StatusOK)
	}
}

// recoverAbort lets the replacement of a discarded response reach the client: handlers take the failed Write for a
// disconnect, and panic with http.ErrAbortHandler. It must be deferred directly.
func (w *statusWriter) recoverAbort() {
	if !w.isDiscarded {
		return
	}
	if p := recover(); p != nil && p != http.ErrAbortHandler {
		panic(p)
	}
}

// Unwrap lets http.ResponseController set deadlines.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter. An interim response has no body, and passes.
func (w *statusWriter) WriteHeader(status int) {
	isInterim := status < http.StatusOK && status != http.StatusSwitchingProtocols
	if (isInterim && !w.isDiscarded) || w.begin(status) {
		w.ResponseWriter.WriteHeader(status)
	}
}

// Write implements io.Writer.
func (w *statusWriter) Write(b []byte) (int, error) {
	if !w.begin(http.StatusOK) {
		return 0, errNotOwner
	}
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *statusWriter) Flush() { _ = w.FlushError() } // the next write reports the error

// FlushError is for http.ResponseController.
func (w *statusWriter) FlushError() error {
	if !w.begin(http.StatusOK) {
		return errNotOwner
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Hijack implements http.Hijacker.
func (w *statusWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !w.begin(http.StatusSwitchingProtocols) {
		return nil, nil, errNotOwner
	}
	return http.NewResponseController(w.ResponseWriter).Hijack()
}
