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
	"time"

	"github.com/google/uuid"
	"go.uber.org/zap"
	"golang.org/x/sync/singleflight"

	"weir/proxy"
)

const (
	// hookPlaces is how many questions are asked at once; others wait.
	maxHookConcurrency = 64
	// maxQuestion is what a question may have, in bytes.
	maxHookRequest = 32 << 10
	// hookRetryAfter is told to viewers about whom the hook could not be asked.
	hookRetryAfter = 5 * time.Second
)

// A question is what a hook is asked, in the fields of MediaMTX.
type hookRequest struct {
	IP        string `json:"ip"`
	User      string `json:"user"`
	Password  string `json:"password"`
	Token     string `json:"token"`
	Action    string `json:"action"`
	Path      string `json:"path"` // without a slash at its beginning
	Protocol  string `json:"protocol"`
	ID        string `json:"id"` // the session's; body sets it
	Query     string `json:"query"`
	UserAgent string `json:"userAgent"`

	clientAddr netip.Addr // whose question it is; hooks are told all of IP
	port       uint16     // theirs
	grantPath  string     // the path that a yes is for; "" for Path
}

// texts are what tells questions apart: what the hook decides by, and what its yes is for.
func (q *hookRequest) keyFields() [10]string {
	return [...]string{q.IP, q.User, q.Password, q.Token, q.Action, q.Path, q.Protocol, q.Query, q.UserAgent, q.grantPath}
}

func (q *hookRequest) size() (n int) {
	for _, s := range q.keyFields() {
		n += len(s)
	}
	return n
}

// sum tells questions apart. What players and campaigns add to a query makes no
// other question, though the hook is told of it.
func (q *hookRequest) cacheKey() [sha256.Size]byte {
	var buf [1024]byte
	b := buf[:0]
	texts := q.keyFields()
	texts[7] = withoutTracking(q.Query)
	for _, s := range texts {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	return sha256.Sum256(b)
}

// shows reports whether the viewer showed any credentials.
func (q *hookRequest) hasCredentials() bool { return q.User != "" || q.Password != "" || q.Token != "" }

// grants is what a yes is good for: what was asked, and no other path.
func (q *hookRequest) grant() *Grant {
	path := cmp.Or(q.grantPath, "/"+q.Path)
	g := &Grant{scope: hookScope(path), Token: q.Token}
	if q.Token != "" {
		g.Path = path
	}
	return g
}

// A hookScope is the path that a hook has approved. It covers the files below that path, but no other stream.
type hookScope string

func (h hookScope) Allows(path string) bool { return PathPrefixes{string(h)}.Allows(path) }

func (h hookScope) allowsStream(stream, _ string) bool { return stream == string(h) }

// A hook is somebody over HTTP who knows who may come in.
type authHook struct {
	url      *url.URL // with credentials, never to be logged
	client   *http.Client
	timeout  time.Duration
	failOpen bool
	log      *zap.Logger
	seed     uuid.UUID // of what questions say is a session

	flight   singleflight.Group
	inFlight chan struct{} // one in it for each question that is being asked
	cache    *hookCache
	health   hookBreaker
}

// newHook asks nothing yet. It is nil if no hook is configured.
func newAuthHook(o *Options, log *zap.Logger) (*authHook, error) {
	if o.Hook == "" {
		return nil, nil
	}
	u, err := url.Parse(o.Hook)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("-admission.hook: not a URL of http or https with a host") // err would show credentials
	}
	client := &http.Client{
		Transport: &http.Transport{ // no proxy: passwords are in what is asked
			MaxIdleConnsPerHost:    maxHookConcurrency,
			IdleConnTimeout:        90 * time.Second,
			DisableCompression:     true,
			ForceAttemptHTTP2:      true,
			MaxResponseHeaderBytes: 16 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &authHook{
		url: u, client: client, timeout: o.HookTimeout, failOpen: o.HookOpen, log: log, seed: uuid.New(),
		inFlight: make(chan struct{}, maxHookConcurrency), cache: newHookCache(),
		health: hookBreaker{log: log, url: proxy.Redact(u)},
	}, nil
}

// run ends when ctx is done and, at most twice the hook's timeout later, no question
// is being asked any more; nobody is to ask after that.
func (h *authHook) run(ctx context.Context) {
	if h == nil {
		return
	}
	<-ctx.Done()
	for range maxHookConcurrency {
		h.inFlight <- struct{}{}
	}
	h.client.CloseIdleConnections()
}

// ready says since when the hook fails. That is Degraded, unless the hook is down
// and viewers are refused for it.
func (h *authHook) ready() error {
	if h == nil {
		return nil
	}
	now := time.Now()
	if err := h.health.outageErr(now); err != nil && !h.failOpen {
		return err
	}
	return h.health.degradedErr()
}

// ask is the hook's verdict, the remembered one if that is fresh. Equal questions
// are asked once; the asking ends with the hook's timeout, once there is a place to
// ask, and not with the viewer who happened to be the first. Its errors are *proxy.Refusal.
func (h *authHook) query(ctx context.Context, q hookRequest) (*Grant, error) {
	if q.size() > maxHookRequest {
		return nil, refuse(proxy.BadRequest, "more than the hook may be asked")
	}
	sum := q.cacheKey()
	if a := h.cache.get(sum, time.Now()); a != nil {
		return a.result()
	}
	return h.queryShared(ctx, sum, q)
}

func (h *authHook) queryShared(ctx context.Context, sum [sha256.Size]byte, q hookRequest) (*Grant, error) {
	results := h.flight.DoChan(string(sum[:]), func() (a any, _ error) {
		defer proxy.Recover(h.log, proxy.ScopeAuth, func(err error) { a = h.fallback(&q, false, err.Error()) })
		return h.fetch(sum, &q), nil
	})
	select {
	case r := <-results:
		return r.Val.(*hookResult).result()
	case <-ctx.Done():
		return nil, refuseUnavailable("viewer left while the hook was asked")
	}
}

// settle asks, unless the answer has come since somebody looked. It is for all who
// ask the same, so it ends with none of them.
func (h *authHook) fetch(sum [sha256.Size]byte, q *hookRequest) *hookResult {
	if a := h.cache.get(sum, time.Now()); a != nil {
		return a
	}
	if !h.acquire() {
		return h.fallback(q, h.health.outageErr(time.Now()) != nil, "too much to ask the hook at once")
	}
	defer func() { <-h.inFlight }()
	if !h.health.allowRequest(time.Now()) {
		return h.fallback(q, true, "the hook fails, and is not asked for a while")
	}
	ctx, cancel := context.WithTimeout(context.Background(), h.timeout)
	defer cancel()
	a, err := h.post(ctx, q)
	down := h.health.record(err, q.clientAddr, time.Now())
	if err != nil {
		return h.fallback(q, down || isUnreachable(err), "the hook has no answer")
	}
	h.cache.add(sum, a)
	return a
}

// enter takes a place, and waits for it as long as for an answer: that has its
// whole time then, and who takes too long is the hook.
func (h *authHook) acquire() bool {
	select {
	case h.inFlight <- struct{}{}:
		return true
	default:
	}
	limit := time.NewTimer(h.timeout)
	defer limit.Stop()
	select {
	case h.inFlight <- struct{}{}:
		return true
	case <-limit.C:
		return false
	}
}

// without is the answer when there is none of the hook. Viewers come in for it only
// while the hook is down: an error for one question may be of that viewer's making.
func (h *authHook) fallback(q *hookRequest, down bool, msg string) *hookResult {
	if h.failOpen && down {
		return &hookResult{grant: q.grant()}
	}
	return &hookResult{refusal: refuseUnavailable(msg)}
}

func refuseUnavailable(msg string) *proxy.Refusal {
	r := refuse(proxy.AuthUnavailable, msg)
	r.RetryAfter = hookRetryAfter
	return r
}
