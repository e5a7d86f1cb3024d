package admin

import (
	"log"
	"mime"
	"net/http"
	"net/http/pprof"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/proxy"
	"weir/proxy/format/problem"
)

// maxLevelBody limits the body of PUT /log/level, in bytes.
const maxLevelBody = 1 << 10

// routes returns the admin API's handler. Because the patterns name their methods, the mux responds with 405 and Allow
// by itself.
func (a *Admin) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", a.livez)
	mux.HandleFunc("GET /healthz", a.livez)
	mux.HandleFunc("GET /readyz", a.readyz)

	guarded := func(pattern string, h http.HandlerFunc) {
		if a.conf.Middleware != nil {
			h = a.conf.Middleware(h).ServeHTTP
		}
		mux.Handle(pattern, a.auth.protect(h))
	}
	if a.conf.Routes["GET /{$}"] == nil {
		guarded("GET /{$}", a.serveIndex)
	}
	guarded("GET /status.json", a.serveStatus)
	mux.Handle("GET /metrics", a.auth.protectMetrics(a.metricsHandler()))
	if a.conf.ServesLogLevel {
		guarded("GET /log/level", a.serveLogLevel)
		guarded("PUT /log/level", a.serveLogLevel)
	}
	// /debug/pprof/cmdline is left out, because flags may contain credentials.
	guarded("GET /debug/pprof/", pprof.Index)
	guarded("GET /debug/pprof/profile", pprof.Profile)
	guarded("GET /debug/pprof/trace", pprof.Trace)
	guarded("GET /debug/pprof/symbol", pprof.Symbol)
	guarded("POST /debug/pprof/symbol", pprof.Symbol)
	for pattern, h := range a.conf.Routes {
		guarded(pattern, h)
	}
	return a.reportPanics(withHeaders(withJSONErrors(mux)))
}

// serveIndex serves the root of a node without a dashboard, such as an agent.
func (a *Admin) serveIndex(w http.ResponseWriter, _ *http.Request) {
	checks, _ := a.checks()
	writeText(w, http.StatusOK,
		"weir "+a.conf.Version+"\n\n"+a.verbose(checks, true)+"\nSee status.json and metrics for details.\n")
}

// withJSONErrors sends errors as problem details below /api/, and elsewhere to clients that ask for JSON. The status of
// a health check is its result, and not an error.
func withJSONErrors(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		wantsJSON := strings.HasPrefix(r.URL.Path, "/api/") || strings.Contains(r.Header.Get("Accept"), "json")
		if wantsJSON && !slices.Contains([]string{"/livez", "/healthz", "/readyz"}, r.URL.Path) {
			problem.Serve(next, w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

// reportPanics logs and counts a handler's panic, which net/http would only write to the debug log.
func (a *Admin) reportPanics(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if v := recover(); v != nil {
				if v != http.ErrAbortHandler {
					proxy.ReportPanic(a.log, proxy.ScopeHTTP, v) //nolint:errcheck // the request is aborted
				}
				panic(http.ErrAbortHandler)
			}
		}()
		next.ServeHTTP(w, r)
	})
}

// withHeaders sets the security headers of every response. A handler that needs a wider Content-Security-Policy
// overrides it.
func withHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

// metricsHandler serves /metrics. If one collector fails, the other metrics are still served.
func (a *Admin) metricsHandler() http.Handler {
	return promhttp.HandlerFor(a.conf.Metrics, promhttp.HandlerOpts{
		ErrorLog:      stdLog(a.log),
		ErrorHandling: promhttp.ContinueOnError,
	})
}

// serveLogLevel gets or sets the log level.
func (a *Admin) serveLogLevel(w http.ResponseWriter, r *http.Request) {
	before := a.conf.Level.Level()
	r.Body = http.MaxBytesReader(w, r.Body, maxLevelBody)
	if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err == nil {
		r.Header.Set("Content-Type", kind) // zap rejects the charset parameter that browsers send
	}
	w.Header().Set("Content-Type", "application/json") // zap writes JSON, but does not say so
	a.conf.Level.ServeHTTP(w, r)
	a.reportLevelChange(before)
}

// SetLogLevel changes the node's log level.
func (a *Admin) SetLogLevel(level zapcore.Level) {
	before := a.conf.Level.Level()
	a.conf.Level.SetLevel(level)
	a.reportLevelChange(before)
}

func (a *Admin) reportLevelChange(before zapcore.Level) {
	if now := a.conf.Level.Level(); now != before {
		a.log.Info("log level changed", zap.Stringer("from", before), zap.Stringer("to", now))
	}
}

// stdLog returns a logger for libraries that report client errors. It logs at debug level.
func stdLog(l *zap.Logger) *log.Logger {
	std, _ := zap.NewStdLogAt(l, zap.DebugLevel) // fails only for an unknown level
	return std
}
