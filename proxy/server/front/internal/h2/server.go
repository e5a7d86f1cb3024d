// Package h2 is an HTTP/2 server (RFC 9113) on the Framer and the HPACK decoder of x/net. It exists because net/http's
// server passes every frame between three goroutines, and so needs half again the CPU of nginx for an audience, and
// four times its memory. It has no server push, no extended CONNECT, and ignores the client's priorities.
//
// Each piece of state has one owner:
//
//   - The reader, which is the goroutine in [Server.Serve], owns the Framer. It never waits for a write or a handler.
//   - A handler's goroutine owns its response, and encrypts and sends it itself.
//   - The holder of a connection's turn owns the sending side. A write that the socket does not accept at once is
//     finished by another goroutine, which inherits the turn. A handler therefore waits only for a turn or a window,
//     and a reset ends that wait without harm to other streams.
//   - conn.mu guards what these share: streams, windows, the control frames to send, and the phase of the connection.
//
// The limits on a client are in limits.go, and in docs/design/bounds.md.
package h2

import (
	"context"
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// A Handler serves the requests of a connection.
type Handler interface {
	// ServeStream calls s.Respond or s.ServeHTTP. If it panics, or returns before the response is complete, the stream
	// is reset.
	ServeStream(s *Stream)
	// ReportPanic is called by the deferred function that has recovered v, unless that is [http.ErrAbortHandler].
	ReportPanic(v any)
}

// Config describes one connection.
type Config struct {
	// Conn is the connection above TLS. What is written to it must end up in Queue.
	Conn    net.Conn
	Queue   *SendQueue
	TLS     *tls.ConnectionState // nil without TLS
	Handler Handler

	// HeaderTimeout is the time for the preface, and for each header block once it has begun.
	HeaderTimeout time.Duration
	// IdleTimeout is how long the connection may have no stream.
	IdleTimeout time.Duration
	// WriteTimeout is how long a response without a deadline may wait to send 64 KiB.
	WriteTimeout time.Duration
}

// A Server serves connections, and ends them together. The zero value is ready for use.
type Server struct {
	workers workerPool

	mu       sync.Mutex // acquired before conn.mu
	conns    map[*conn]struct{}
	empty    chan struct{} // closed when conns becomes empty; nil without a waiter
	end      func(*conn)   // begins the end of a connection; nil while the server accepts requests
	isClosed bool
}

// Serve serves a connection until it has ended, closes it, and returns the cause. Its handlers may still be running.
// Requests have the values of ctx, but not its cancellation.
func (srv *Server) Serve(ctx context.Context, cfg Config) error {
	c := newConn(context.WithoutCancel(ctx), cfg, &srv.workers)
	defer srv.remove(c)
	defer c.close()
	if !srv.add(c) {
		return net.ErrClosed
	}
	return c.serve()
}

func (srv *Server) add(c *conn) bool {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if srv.isClosed {
		return false
	}
	if srv.conns == nil {
		srv.conns = map[*conn]struct{}{}
	}
	srv.conns[c] = struct{}{}
	c.greet()
	if srv.end != nil {
		srv.end(c)
	}
	return true
}

func (srv *Server) remove(c *conn) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	delete(srv.conns, c)
	if srv.empty != nil && len(srv.conns) == 0 {
		close(srv.empty)
		srv.empty = nil
	}
}

// Drain sends GOAWAY on all connections, also on future ones. Each closes after its last response.
func (srv *Server) Drain() { srv.endAll((*conn).drain) }

// HandOver is Drain without a deadline to meet. A connection with open streams gets its GOAWAY after its next
// request, or when they have ended. It must not follow Drain or Shutdown.
func (srv *Server) HandOver() { srv.endAll((*conn).handOver) }

func (srv *Server) endAll(end func(*conn)) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.end = end
	for c := range srv.conns {
		end(c)
	}
}

// Shutdown drains the connections until ctx is done, and then closes the remaining ones. It may be called once.
func (srv *Server) Shutdown(ctx context.Context) {
	srv.Drain()
	select {
	case <-srv.whenEmpty():
	case <-ctx.Done():
	}
	srv.mu.Lock()
	srv.isClosed = true
	left := slices.Collect(maps.Keys(srv.conns))
	srv.mu.Unlock()
	for _, c := range left {
		c.close()
	}
}

func (srv *Server) whenEmpty() <-chan struct{} {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	empty := make(chan struct{})
	if len(srv.conns) == 0 {
		close(empty)
	} else {
		srv.empty = empty
	}
	return empty
}

// Wait waits for the handlers and all other goroutines. Every call of Serve must have returned.
func (srv *Server) Wait() { srv.workers.close() }
