// Package proxy defines the interfaces between Weir's components. To write a mode, you need ten of its names:
//
//   - [ModeRegistrar] declares the mode's flags, and returns a ModeBuilder.
//   - [ModeBuilder] validates the flags, and creates the Mode.
//   - [Env] holds what the builder gets: the next mode, admission control, the origins, a logger and metrics.
//   - [Mode] is a Handler that also runs in the background, and has a status.
//   - [Handler] serves an HTTP request or an RTSP connection, or passes it to Env.Next.
//   - [PathDeclarer] lets the requests for other paths skip the mode.
//   - [FastHandler] lets a mode that sees every request keep the fast path.
//   - [ViewerFrom] returns the client of a request, with its address and user.
//   - [AdmitHTTP] applies the viewer limits, and returns a Ticket.
//   - [Ticket] counts the bytes sent, and holds the viewer's slot until it is closed.
//
// The example shows a whole mode, and docs/guides/custom-mode.md builds one into a program.
//
// Components know each other only through this package's types, and cmd/weir wires them together. The package also has
// no-op implementations (Open, Alone, Refuse) and the functions that must behave the same everywhere, such as CleanPath
// and Redact. It opens no sockets, reads no flags, and starts goroutines only in Fetch.
package proxy

import (
	"context"
	"flag"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy/sys/inherit"
)

// A Handler serves viewers over HTTP and RTSP. It is safe for concurrent use.
type Handler interface {
	// ServeHTTP serves one HTTP request. URL.Scheme and URL.Host are empty, and URL.Path is canonical (CleanPath). If
	// URL.RawPath is set, it is the path to send upstream (OriginalPath). The request's context carries the Viewer
	// (ViewerFrom).
	http.Handler

	// ServeRTSP takes ownership of an RTSP connection and serves it. It closes the connection, and returns when the
	// sessions created on it have ended, or soon after ctx is done.
	ServeRTSP(ctx context.Context, c *RTSPConn)
}

// A Part is a component with a background task, a status and a readiness check. Status and Ready are safe to call from
// any goroutine at any time.
type Part interface {
	// Run blocks until ctx is done, and then releases the component's resources. Cancellation is not an error. Run is
	// called once.
	Run(ctx context.Context) error
	// Status returns a snapshot for /status.json that can be marshaled to JSON.
	Status() any
	// Ready returns the reason why the component is not ready, or nil. A DegradedError error counts as ready.
	Ready() error
}

// A Mode is one way of serving viewers, such as the live splitter or the HTTP cache. The -mode flag arranges modes in a
// chain.
type Mode interface {
	Handler
	Part
}

// A PathDeclarer is a Mode that serves only some HTTP paths. All other requests skip it, and keep the fast path of the
// later modes. So does a request with Viewer.StreamOnly. A filter must therefore declare no paths.
type PathDeclarer interface {
	// CanServePath reports whether the mode may serve a path, which is like the URL.Path of ServeHTTP. It is called for
	// every request, concurrently, and does no I/O.
	CanServePath(path string) bool
}

// A LivenessChecker is a Part that can be checked for deadlock. /livez and the systemd watchdog fail for as long as a
// call of its Ping method hangs.
type LivenessChecker interface {
	// Ping acquires and releases each lock that new requests depend on. It does no I/O and allocates little.
	Ping()
}

// A Drainer is notified when graceful shutdown starts, before viewers are disconnected.
type Drainer interface{ Drain() }

// Env holds the dependencies of a Mode.
type Env struct {
	Next     Handler  // the later modes, and then Refuse; in an edge, also a FastHandler
	Upstream Upstream // connects to origins
	Gate     Admitter
	Peers    Peers
	Log      *zap.Logger
	Metrics  prometheus.Registerer
	Estate   *inherit.State // sockets and locks that pass between processes in an upgrade; may be nil
	Dry      bool           // only validate the flags: bind nothing, and return no Mode

	// Neighbors are the edges and processes that Upstream may dial.
	Neighbors Neighbors
}

// A ModeBuilder creates a Mode from its parsed flags. It validates them and binds the mode's sockets, but starts no
// goroutines. Only Run, or the end of the process, releases the sockets.
type ModeBuilder func(Env) (Mode, error)

// A ModeRegistrar declares a mode's flags on fs. Call the ModeBuilder that it returns after fs has been parsed.
type ModeRegistrar func(fs *flag.FlagSet) ModeBuilder

// IsFlagSet reports whether the operator has set a flag, if only to its default.
func IsFlagSet(fs *flag.FlagSet, name string) (ok bool) {
	fs.Visit(func(f *flag.Flag) { ok = ok || f.Name == name })
	return ok
}

// DegradedError is an error from Part.Ready that leaves the node ready. The component works, but needs the operator's
// attention.
type DegradedError string

// Error implements error.
func (d DegradedError) Error() string { return string(d) }
