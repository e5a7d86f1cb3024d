package proxy

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// A PanicScope names the unit of work that a recovered panic ends. It is the scope label of weir_proxy_panics_total.
type PanicScope string

// The scopes of recovered panics.
const (
	ScopeSource   PanicScope = "source"   // a pull, or one of its reader goroutines
	ScopeFanout   PanicScope = "fanout"   // a viewer or a packager on a fan-out worker
	ScopePackager PanicScope = "packager" // a packager or a sender on its own goroutine
	ScopeVOD      PanicScope = "vod"      // opening, segmenting or playing a VOD asset
	ScopeFill     PanicScope = "fill"     // a cache fill
	ScopeRelay    PanicScope = "relay"    // a relayed session
	ScopeProbe    PanicScope = "probe"    // a health check of an origin
	ScopeRTSP     PanicScope = "rtsp"     // a viewer's RTSP connection or datagram
	ScopeHTTP     PanicScope = "http"     // an HTTP request
	ScopeConn     PanicScope = "conn"     // a client of any other protocol
	ScopeAuth     PanicScope = "auth"     // a password check, an auth hook request or a JWKS fetch
	ScopeCluster  PanicScope = "cluster"  // a gossip message, or a reaction to one
)

// panics is package-level state because, like the Go runtime's metrics, it describes the process.
var panics = func() *prometheus.CounterVec {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "weir_proxy_panics_total",
		Help: "Recovered panics. Each is a bug that ended one stream or connection; the log has its stack.",
	}, []string{"scope"})
	for _, s := range []PanicScope{
		ScopeSource, ScopeFanout, ScopePackager, ScopeVOD, ScopeFill, ScopeRelay, ScopeProbe, ScopeRTSP,
		ScopeHTTP, ScopeCluster,
		ScopeAuth, ScopeConn,
	} {
		v.WithLabelValues(string(s))
	}
	return v
}()

// PanicMetrics returns the collector of weir_proxy_panics_total.
func PanicMetrics() prometheus.Collector { return panics }

// Recover stops a panic, logs it with its stack, counts it, and passes it to abort, which ends the stream or the
// connection that was being served. It must be deferred directly:
//
//	defer proxy.Recover(log, proxy.ScopeRelay, session.close)
//
// Code below it must release its locks with defer. Both log and abort may be nil.
func Recover(log *zap.Logger, scope PanicScope, abort func(error)) {
	if v := recover(); v != nil {
		err := ReportPanic(log, scope, v)
		if abort != nil {
			abort(err)
		}
	}
}

// ReportPanic logs and counts a value that the caller has just recovered, and returns it as an error. Call it from
// the deferred function, where the stack still shows the panic. log may be nil.
func ReportPanic(log *zap.Logger, scope PanicScope, v any) error {
	panics.WithLabelValues(string(scope)).Inc()
	if log != nil {
		log.Error("recovered from a panic; please report this bug",
			zap.String("scope", string(scope)), zap.Any("panic", v), zap.StackSkip("stack", 1))
	}
	return fmt.Errorf("internal error: panic: %v", v)
}
