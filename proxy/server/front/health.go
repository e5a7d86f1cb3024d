package front

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// readyPath is the health check for load balancers that can probe only a viewers' port.
const readyPath = "/.well-known/weir/readyz"

// healthRefusal returns the refusal for a health check on c, or nil if the node is ready. While the node drains, its
// Retry-After is Options.DrainDelay, the delay before the listener closes. Each exclude in the query leaves one part
// out, as for /readyz.
func (f *Front) healthRefusal(c *conn, query url.Values) *proxy.Refusal {
	// The cluster's port and the old process of an upgrade get no viewers from a load balancer.
	isBalanced := !f.handedOver.Load() && !f.isPeerConn(c)
	switch {
	case isBalanced && f.draining.Load():
		return &proxy.Refusal{Reason: proxy.Draining, RetryAfter: f.cfg.DrainDelay}
	case f.cfg.Waits != nil && f.cfg.Waits():
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
	case !isBalanced || f.cfg.Ready == nil:
		return nil
	}
	switch err := joinFailures(f.readiness(), query["exclude"]); {
	case err == nil, proxy.IsOverloadAlone(err) && slices.Contains(query["exclude"], "overload"):
		return nil
	case proxy.IsOverloadAlone(err):
		return &proxy.Refusal{Reason: proxy.Overloaded, RetryAfter: time.Second}
	}
	return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
}

// A readinessResult is a result of Config.Ready.
type readinessResult struct {
	err     error
	expires time.Time
}

// readiness returns the result of Config.Ready, which it reuses for ten times as long as the call took. Health checks
// bypass admission control, and with thousands of sources a flood of them would keep the locks of other parts busy.
func (f *Front) readiness() error {
	began := time.Now()
	if last := f.lastReadiness.Load(); last != nil && began.Before(last.expires) {
		return last.err
	}
	err := f.cfg.Ready()
	f.lastReadiness.Store(&readinessResult{err, began.Add(min(10*time.Since(began), time.Second))})
	return err
}

// joinFailures joins the parts' own errors in a result of Config.Ready, except for those of the excluded parts.
func joinFailures(err error, excluded []string) error {
	joined := proxy.JoinedErrors(err)
	if joined == nil {
		return err
	}
	var kept []error
	for _, failure := range joined {
		part, ok := errors.AsType[*proxy.PartError](failure)
		if !ok {
			kept = append(kept, failure)
		} else if !slices.Contains(excluded, part.Part) {
			kept = append(kept, part.Err)
		}
	}
	return errors.Join(kept...)
}

// isHTTPHealthCheck reports whether r is OPTIONS *, or asks for readyPath.
func isHTTPHealthCheck(r *http.Request) bool {
	switch r.Method {
	case http.MethodOptions:
		return r.RequestURI == "*"
	case http.MethodGet, http.MethodHead:
		return r.URL.Path == readyPath
	}
	return false
}

// serveHTTPHealthCheck responds to a health check on c, which is nil for HTTP/2. Anyone may send one, so the
// response has no cause.
func (f *Front) serveHTTPHealthCheck(w http.ResponseWriter, r *http.Request, c *conn) {
	f.cfg.Priority.NoteHealthCheck(remoteAddr(r).Addr())
	w.Header().Set("Cache-Control", "no-store")
	if f.healthRefusal(c, r.URL.Query()) != nil {
		http.Error(w, "not ready", http.StatusServiceUnavailable)
		return
	}
	w.WriteHeader(http.StatusOK)
	if r.Method != http.MethodOptions {
		io.WriteString(w, "ok\n") //nolint:errcheck // the client has disconnected
	}
}

// isRTSPHealthCheck reports whether an OPTIONS request is about the server as a whole. Players name their stream
// instead, and never get a refusal: a load balancer sends them until it has noticed, and they give up after an error.
func isRTSPHealthCheck(req *wire.Request) bool {
	u, err := req.Target()
	return req.URL == "*" || err != nil || strings.Trim(u.Path, "/") == ""
}

// optionsRefusal returns the refusal for an RTSP OPTIONS request on c, or nil.
//
// An edge of a lower tier, of any release, takes a 503 for a drain and moves its sessions. It must not do so for
// overload, which would only move on to the next upper edge with them.
func (f *Front) optionsRefusal(req *wire.Request, c *conn) *proxy.Refusal {
	if !isRTSPHealthCheck(req) {
		return nil
	}
	f.cfg.Priority.NoteHealthCheck(addrPort(c.remote).Addr())
	var query url.Values
	if u, err := req.Target(); err == nil {
		query = u.Query()
	}
	r := f.healthRefusal(c, query)
	isLowerTier := req.Header.Get("User-Agent") == "Weir"
	if r != nil && r.Reason == proxy.Overloaded && isLowerTier {
		return nil
	}
	return r
}
