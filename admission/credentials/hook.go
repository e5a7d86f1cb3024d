package credentials

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"go.uber.org/zap"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

const (
	// maxHookConcurrency is the maximum number of auth hook requests in flight. Others wait.
	maxHookConcurrency = 64
	// maxHookRequest is the maximum total size of the fields of a hook request, in bytes.
	maxHookRequest = 32 << 10
	// hookRetryAfter is the Retry-After for viewers that are refused because the hook is unavailable.
	hookRetryAfter = 5 * time.Second
)

// A hookRequest is the JSON body that is posted to the auth hook. It has the fields that MediaMTX sends, from
// which the other formats take theirs.
type hookRequest struct {
	IP        string `json:"ip"`
	User      string `json:"user"`
	Password  string `json:"password"`
	Token     string `json:"token"`
	Action    string `json:"action"`
	Path      string `json:"path"` // without a leading slash
	Protocol  string `json:"protocol"`
	ID        string `json:"id"` // session ID; set by authHook.body
	Query     string `json:"query"`
	UserAgent string `json:"userAgent"`
	UTC       string `json:"utc,omitempty"` // see pastStart; MediaMTX lacks it

	clientAddr netip.Addr   // parsed form of IP
	port       uint16       // the client's source port
	grantPath  string       // the path that an approval covers; empty for Path
	host       string       // that the client has named; only for nginx-rtmp and SRS
	header     *http.Header // the whole request of the format forward
	vetoUntil  time.Time    // of a question of checkVeto: when the approval that it may overrule expires
}

// keyFields returns the fields that the hook's decision and the resulting grant depend on.
func (r *hookRequest) keyFields() [12]string {
	return [...]string{
		r.IP, r.User, r.Password, r.Token, r.Action, r.Path, r.Protocol, r.Query, r.UserAgent, r.grantPath, r.UTC,
		r.host,
	}
}

func (r *hookRequest) size() (n int) {
	for _, s := range r.keyFields() {
		n += len(s)
	}
	return n
}

// cacheKey returns the key under which the hook's result is cached. It ignores tracking parameters in the query,
// although the hook receives them.
func (r *hookRequest) cacheKey() [sha256.Size]byte {
	var buf [1024]byte
	b := strconv.AppendBool(buf[:0], r.vetoUntil.IsZero())
	texts := r.keyFields()
	texts[7] = withoutTracking(r.Query)
	for _, s := range texts {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	return sha256.Sum256(b)
}

// hasCredentials reports whether the viewer presented a user name, password or token.
func (r *hookRequest) hasCredentials() bool { return r.User != "" || r.Password != "" || r.Token != "" }

// grant returns the grant for an approved request. It covers only the requested path.
func (r *hookRequest) grant() *Grant {
	path := cmp.Or(r.grantPath, "/"+r.Path)
	g := &Grant{scope: hookPathScope(path), Token: r.Token}
	if r.header != nil {
		g.scope = requestScope(path)
	}
	if r.Action == publishAction {
		g.scope, g.publish = PathPrefixes{}, g.scope
	}
	if r.Token != "" && r.header == nil { // a forward auth service would not look for the token in Weir's cookie
		g.Path = path
	}
	return g
}

// A hookPathScope is the path that a hook has approved. It covers the files below that path, but no other stream.
type hookPathScope string

func (h hookPathScope) Allows(path string) bool { return pathrule.IsUnder(path, string(h)) }

func (h hookPathScope) allowsStream(stream, _ string) bool { return stream == string(h) }

// An authHook delegates authorization to an external HTTP server, as MediaMTX's authHTTPAddress does.
type authHook struct {
	url           *url.URL // may contain credentials; must not be logged
	format        hookFormat
	client        *http.Client
	timeout       time.Duration
	failOpen      bool
	isForEncoders bool // viewers do not depend on it
	log           *zap.Logger
	seed          uuid.UUID // secret namespace of session IDs

	flight   singleflight.Group
	inFlight chan struct{} // semaphore for requests to the hook
	cache    *hookCache
	breaker  hookCircuitBreaker

	foreignRefusal                  atomic.Pointer[foreignRefusal] // the last one
	redirectWarning, verdictWarning rate.Sometimes
}

// newAuthHook returns the hook that o configures, or nil if there is none. It sends no request.
func newAuthHook(o *Options, log *zap.Logger) (*authHook, error) {
	if o.Hook == "" {
		return nil, nil
	}
	return newHookAt("-admission.hook", o.Hook, o, log)
}

// newPublishHook is newAuthHook for Options.PublishHook, which must be set.
func newPublishHook(o *Options, log *zap.Logger) (*authHook, error) {
	h, err := newHookAt("-admission.publish-hook", o.PublishHook, o, log)
	if err == nil {
		h.isForEncoders = true
	}
	return h, err
}

func newHookAt(flag, address string, o *Options, log *zap.Logger) (*authHook, error) {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		// err would reveal credentials in the URL
		return nil, errors.New(flag + ": must be an http or https URL with a host")
	}
	format := hookFormats[o.HookFormat]
	if format == formatForward && u.User != nil {
		return nil, errors.New(flag + ": must have no password with the format forward, since the service would take " +
			"it for the viewer's")
	}
	client := &http.Client{
		Transport: &http.Transport{ // ignores HTTP_PROXY, because requests contain passwords
			MaxIdleConnsPerHost:    maxHookConcurrency,
			IdleConnTimeout:        90 * time.Second,
			DisableCompression:     true,
			ForceAttemptHTTP2:      true,
			MaxResponseHeaderBytes: 16 << 10,
		},
	}
	return &authHook{
		url: u, format: format, client: client, timeout: o.HookTimeout, failOpen: o.HookFailOpen, log: log, seed: uuid.New(),
		inFlight: make(chan struct{}, maxHookConcurrency), cache: newHookCache(),
		breaker: hookCircuitBreaker{log: log, flag: flag, url: proxy.Redact(u), failed: make(chan struct{}, 1)},

		redirectWarning: rate.Sometimes{Interval: hookWarnInterval},
		verdictWarning:  rate.Sometimes{Interval: hookWarnInterval},
	}, nil
}

// run probes a hook that is down. It blocks until ctx is done and all requests in flight have finished, which takes at
// most twice the timeout. The hook must not be queried afterward.
func (h *authHook) run(ctx context.Context) {
	if h == nil {
		return
	}
	h.breaker.runProbes(ctx, h.isReachable)
	for range maxHookConcurrency {
		h.inFlight <- struct{}{}
	}
	h.client.CloseIdleConnections()
}

// isReachable reports whether the service itself responds to a GET that names no client, whatever it thinks of that.
func (h *authHook) isReachable(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.url.String(), nil)
	if err != nil {
		return false
	}
	res, err := h.roundTrip(req)
	if err != nil {
		return !isUnreachable(err)
	}
	res.Body.Close()
	return !isGatewayStatus(res.StatusCode)
}

// ready reports since when the hook has been failing. The error is proxy.DegradedError, unless the hook is down and
// viewers are being refused because of it.
func (h *authHook) ready() error {
	if h == nil {
		return nil
	}
	now := time.Now()
	if err := h.breaker.outageErr(now); err != nil && !h.failOpen && !h.isForEncoders {
		return err
	}
	return h.breaker.degradedErr()
}

// query returns the hook's decision. Errors are *proxy.Refusal. An anonymous viewer who is denied the past gets a
// challenge only if the live stream needs credentials too, since players send a password only after one.
func (h *authHook) query(ctx context.Context, q hookRequest) (*Grant, error) {
	if h.format == formatForward { // its verdict may depend on any header, or be for a single use
		return h.ask(&q).result()
	}
	g, err := h.queryCached(ctx, q)
	if err != nil && !q.hasCredentials() && proxy.Refused(err).Reason == proxy.Forbidden {
		q.UTC, q.Query = "", proxy.QueryFilter{"utc", "lutc", "duration"}.Strip(q.Query)
		_, liveErr := h.queryCached(ctx, q)
		err = cmp.Or(liveErr, err)
	}
	return g, err
}

// queryCached returns one decision, from the cache if possible. Identical concurrent queries share one request, which
// continues even if the viewer that started it disconnects.
func (h *authHook) queryCached(ctx context.Context, q hookRequest) (*Grant, error) {
	if q.size() > maxHookRequest {
		return nil, refuse(proxy.BadRequest, "request is too large for the auth hook")
	}
	sum := q.cacheKey()
	if a := h.cache.get(sum, time.Now()); a != nil {
		return a.result()
	}
	return h.queryShared(ctx, sum, q)
}

func (h *authHook) queryShared(ctx context.Context, sum [sha256.Size]byte, q hookRequest) (*Grant, error) {
	results := h.flight.DoChan(string(sum[:]), func() (a any, _ error) {
		defer proxy.Recover(h.log, proxy.ScopeAuth, func(error) { a = h.fallback(&q, false, "auth hook client panic") })
		return h.fetch(sum, &q), nil
	})
	select {
	case r := <-results:
		return r.Val.(*hookResult).result()
	case <-ctx.Done():
		return nil, refuseUnavailable("viewer disconnected during the auth hook request")
	}
}

// fetch sends one request to the hook and caches the result, unless it has been cached meanwhile.
func (h *authHook) fetch(sum [sha256.Size]byte, q *hookRequest) *hookResult {
	if a := h.cache.get(sum, time.Now()); a != nil {
		return a
	}
	a := h.ask(q)
	if !a.expires.IsZero() {
		h.cache.add(sum, q.toCache(a))
	}
	return a
}

// ask sends one request to the hook. Several viewers may be waiting for it, so it uses none of their contexts.
func (h *authHook) ask(q *hookRequest) *hookResult {
	if !h.acquire() {
		return h.fallback(q, h.breaker.isOpen(time.Now()), "too many concurrent auth hook requests")
	}
	defer func() { <-h.inFlight }()
	ctx, cancel := context.WithTimeout(context.Background(), h.timeout)
	defer cancel()
	if !q.vetoUntil.IsZero() {
		return h.askForVeto(ctx, q)
	}
	if !h.breaker.allowRequest(time.Now()) {
		return h.fallback(q, true, "auth hook is down; requests to it are paused")
	}
	a, err := h.send(ctx, q)
	if err != nil && h.format != formatMediaMTX && !isUnreachable(err) && !errors.Is(err, errGatewayStatus) {
		a, err = h.refuseUnreadable(err), nil
	}
	down := h.breaker.record(err, q.clientAddr, time.Now())
	if err != nil {
		return h.fallback(q, down || isUnreachable(err), "auth hook request failed")
	}
	return a
}

// refuseUnreadable returns the result for a response without a verdict. It is no outage, because the service may have
// meant to refuse, and enough such refusals would then admit everyone under Options.HookFailOpen.
func (h *authHook) refuseUnreadable(err error) *hookResult {
	h.verdictWarning.Do(func() {
		h.log.Warn("auth hook sent no readable verdict, which refuses the client; check -admission.hook-format",
			zap.String("url", h.breaker.url), zap.Error(err))
	})
	return &hookResult{refusal: refuseUnavailable("auth hook sent no readable verdict")}
}

// acquire waits until fewer than maxHookConcurrency auth hook requests are in flight. It returns false if that takes
// longer than the hook timeout. The request then gets a full timeout of its own, so that queuing does not count as a
// hook failure.
func (h *authHook) acquire() bool {
	select {
	case h.inFlight <- struct{}{}:
		return true
	default:
	}
	select {
	case h.inFlight <- struct{}{}:
		return true
	case <-time.After(h.timeout):
		return false
	}
}

// fallback returns the result for a viewer when the auth hook has made no decision. With Options.HookFailOpen it allows
// the viewer, but only while the hook is down. One failed request is not enough, because a viewer might craft a request
// that makes the hook fail. It never allows a publisher.
func (h *authHook) fallback(q *hookRequest, down bool, msg string) *hookResult {
	if h.failOpen && down && q.Action != publishAction {
		g := q.grant()
		g.isFailOpen = true
		return &hookResult{grant: g}
	}
	return &hookResult{refusal: refuseUnavailable(msg)}
}

func refuseUnavailable(msg string) *proxy.Refusal {
	r := refuse(proxy.AuthUnavailable, msg)
	r.RetryAfter = hookRetryAfter
	return r
}
