package credentials

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// newHookRequest builds the request that MediaMTX would send for v, with what nginx-rtmp and SRS need besides.
func (c *Authenticator) newHookRequest(v *proxy.Viewer, s *requestCredentials, query string) hookRequest {
	q := hookRequest{
		IP: v.Addr.Addr().String(), UserAgent: v.UserAgent, clientAddr: v.Addr.Addr(), port: v.Addr.Port(),
		User: s.user, Password: s.password, Token: s.token,
		Action: "read", Protocol: v.Protocol, Path: v.Path, Query: query, UTC: pastStart(v),
	}
	if v.Protocol == "http" {
		q.Protocol, q.Path = "hls", cmp.Or(v.FlatStream, streamOfFile(v.Path))
		// "Bearer user:password", for players that can only send a token
		if user, password, _ := strings.Cut(s.token, ":"); s.tokenInHeader && strings.Count(s.token, ":") == 1 {
			q.User, q.Password, q.Token = user, password, ""
		}
	}
	if path, is := playbackPath(v); is {
		q.Action, q.Protocol, q.Path, q.grantPath = "playback", "", path, v.Path
	}
	if v.Publish {
		q.Action, q.Protocol, q.Path, q.grantPath = publishAction, v.Protocol, v.Path, ""
	}
	if kind := v.Route.Kind; kind == proxy.RouteWebRTC || kind == proxy.RoutePublish {
		q.Protocol = "webrtc"
	}
	q.Path = strings.TrimPrefix(q.Path, "/")
	if c.hookFormat != formatMediaMTX {
		q.host = cmp.Or(v.Forwarded.Host, v.Host)
		q.Query = q.queryWithCredentials(c.tokenParams)
	}
	return q
}

// newRequest encodes q in the hook's format. A path that is not valid UTF-8 is percent-encoded, since JSON cannot
// represent it.
func (h *authHook) newRequest(ctx context.Context, q hookRequest) (*http.Request, error) {
	if h.format == formatForward {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.url.String(), nil)
		if err == nil {
			req.Header = *q.header
		}
		return req, err
	}
	q.ID = h.sessionID(&q)
	if !utf8.ValidString(q.Path) {
		q.Path = (&url.URL{Path: q.Path}).EscapedPath()
	}
	req, err := h.newGetOrPost(ctx, &q)
	if user := h.url.User; user != nil && err == nil {
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
	return req, err
}

func (h *authHook) newGetOrPost(ctx context.Context, q *hookRequest) (*http.Request, error) {
	if h.format == formatNginxRTMPGet {
		u := *h.url
		u.RawQuery = strings.TrimPrefix(u.RawQuery+"&"+q.nginxForm(u.Query()), "&")
		return http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	}
	contentType, body := q.encode(h.format)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.url.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", contentType)
	req.Header["Idempotency-Key"] = []string{} // not sent, but lets net/http retry after a dead idle connection
	return req, nil
}

// sessionID returns the id field of a hook request. It is constant for an RTSP connection, or for one viewer's HTTP
// requests for one stream. It is a hash with a per-process secret, so it can be neither guessed nor traced to a viewer.
func (h *authHook) sessionID(q *hookRequest) string {
	parts := []string{q.IP, strconv.Itoa(int(q.port))}
	if q.Protocol == "hls" || q.Protocol == "" {
		parts = []string{q.IP, q.Path, q.UserAgent, q.User, q.Password, q.Token}
	}
	return uuid.NewHash(sha256.New(), h.seed, []byte(strings.Join(parts, "\n")), 4).String()
}

const (
	// How long hook results are cached. The hook can change the TTL of an approval with X-Admit-TTL, up to
	// hookMaxAllowTTL.
	hookAllowTTL    = 30 * time.Second
	hookDenyTTL     = 2 * time.Second
	hookMaxAllowTTL = time.Hour
	// maxHookHeader is the maximum length of X-Admit-Class and X-Admit-Subject in bytes.
	maxHookHeader = 256
	// Up to maxHookBody bytes of a hook response are read, and up to maxLoggedHookBody are logged.
	maxHookBody       = 64 << 10
	maxLoggedHookBody = 200
)

// errUnreachable marks a request that could not reach the hook or timed out. Any other failure, including a closed
// connection, may have been caused by the request's content.
var errUnreachable = errors.New("unanswered")

func isUnreachable(err error) bool { return errors.Is(err, errUnreachable) }

// errGatewayStatus marks a response with which a proxy in front of the service reports that as down.
var errGatewayStatus = errors.New("HTTP status")

func isGatewayStatus(code int) bool {
	return code >= http.StatusBadGateway && code <= http.StatusGatewayTimeout
}

// send sends one request to the hook. An error means that no valid decision was received. It contains neither
// credentials nor the URL.
func (h *authHook) send(ctx context.Context, q *hookRequest) (*hookResult, error) {
	req, err := h.newRequest(ctx, *q)
	if err != nil {
		return nil, withoutURL(err)
	}
	res, err := h.roundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxHookBody))
	if err != nil {
		body = nil
	}
	return h.readVerdict(res, body, q)
}

// roundTrip marks the errors of a connection or a timeout with errUnreachable.
func (h *authHook) roundTrip(req *http.Request) (*http.Response, error) {
	var reached atomic.Bool
	ctx := httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		GetConn: func(string) { reached.Store(false) }, // called again if an idle connection turns out to be dead
		GotConn: func(httptrace.GotConnInfo) { reached.Store(true) },
	})
	// Client.Do would fail on a redirect with an invalid Location, and quote that in its error.
	res, err := h.client.Transport.RoundTrip(req.WithContext(ctx))
	if err != nil && (!reached.Load() || ctx.Err() != nil) {
		return nil, fmt.Errorf("%w: %w", errUnreachable, withoutURL(err))
	}
	return res, withoutURL(err)
}

// readVerdict returns the decision in a response, or an error if there is none.
func (h *authHook) readVerdict(res *http.Response, body []byte, q *hookRequest) (*hookResult, error) {
	class := res.StatusCode / 100
	isDenial := class == 3 || class == 4
	switch {
	case isDenial && h.format == formatForward:
		return &hookResult{refusal: forwardRefusal(res, body)}, nil
	case class == 3:
		h.warnOfRedirect(res)
		return hookDenial(res.StatusCode, q), nil
	case isDenial, h.format == formatSRS && isSRSDenial(body):
		h.logDenial(res.StatusCode, body, q)
		return hookDenial(res.StatusCode, q), nil
	case isGatewayStatus(res.StatusCode):
		return nil, fmt.Errorf("%w %d", errGatewayStatus, res.StatusCode)
	case class != 2:
		return nil, fmt.Errorf("HTTP status %d", res.StatusCode)
	case h.format == formatSRS && !isSRSApproval(res.StatusCode, body):
		return nil, fmt.Errorf("HTTP status %d: an approval needs status 200 or 201 and the code 0", res.StatusCode)
	case h.format == formatMediaMTX:
		if what := foreignRefusalIn(res.Header, body); what != "" {
			h.foreignRefusal.Store(&foreignRefusal{what, time.Now()})
			return hookDenial(res.StatusCode, q), nil
		}
	case h.format == formatForward:
		return parseForwardAllow(res.Header, q)
	}
	return parseHookAllow(res.Header, q)
}

func (h *authHook) logDenial(status int, body []byte, q *hookRequest) {
	logged := q.Path
	if q.Action == publishAction { // the last element may be a stream key
		logged = path.Join(path.Dir(logged), "…")
	}
	h.log.Debug("auth hook denied the request", zap.String("path", logged), zap.Int("status", status),
		zap.String("body", q.redact(body)))
}

// warnOfRedirect warns of a refusal with a 3xx status, since a hook URL that merely redirects to HTTPS refuses all
// clients. The rest of the target may hold a token or a stream key.
func (h *authHook) warnOfRedirect(res *http.Response) {
	h.redirectWarning.Do(func() {
		target := zap.Skip()
		if u, err := h.url.Parse(res.Header.Get("Location")); err == nil && u.Host != "" {
			target = zap.String("target", u.Scheme+"://"+u.Host)
		}
		h.log.Warn("auth hook sent a redirect, which refuses the client; if the service has moved, set its new URL",
			zap.Int("status", res.StatusCode), target)
	})
}

// foreignRefusalTTL is how long a foreignRefusal keeps its alert.
const foreignRefusalTTL = 10 * time.Minute

// A foreignRefusal is the refusal of a verdict or a token that seems to be meant for another server.
type foreignRefusal struct {
	what string
	at   time.Time
}

// alerts reports a service that seems to have been written for another format.
func (h *authHook) alerts() []alert.Alert {
	last := h.foreignRefusal.Load()
	if last == nil || time.Since(last.at) >= foreignRefusalTTL {
		return nil
	}
	return []alert.Alert{{
		Kind: alert.HookFormat, Subject: h.breaker.flag, NeedsLog: true,
		Message: h.breaker.flag + " has refused a client in a 2xx response, as services for SRS and Icecast do; set " +
			"-admission.hook-format srs, or make it refuse with 403 and approve with no error code",
		Error: "the response has " + last.what,
	}}
}

// parseHookAllow parses the X-Admit-* headers of an approval. An invalid header fails the whole response, because
// ignoring it would remove a limit.
func parseHookAllow(header http.Header, q *hookRequest) (*hookResult, error) {
	g := q.grant()
	g.class, g.Subject = header.Get("X-Admit-Class"), header.Get("X-Admit-Subject")
	if len(g.class) > maxHookHeader || len(g.Subject) > maxHookHeader {
		return nil, errors.New("X-Admit-Class or X-Admit-Subject is too long")
	}
	seconds := int(hookAllowTTL / time.Second)
	for _, n := range []struct {
		name string
		to   *int
	}{{"X-Admit-Max-Sessions", &g.Max}, {"X-Admit-TTL", &seconds}} {
		text := header.Get(n.name)
		if text == "" {
			continue
		}
		v, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return nil, fmt.Errorf("response header %s is not a number", n.name)
		}
		*n.to = int(v)
	}
	ttl := time.Duration(min(seconds, int(hookMaxAllowTTL/time.Second))) * time.Second
	g.approvedUntil = time.Now().Add(ttl)
	return &hookResult{grant: g, expires: g.approvedUntil}, nil
}

func hookDenial(status int, q *hookRequest) *hookResult {
	reason := proxy.Forbidden
	needsLogin := !q.hasCredentials() && q.UTC == "" // for the past, see authHook.query
	if status == http.StatusUnauthorized || needsLogin {
		reason = proxy.Unauthorized
	}
	return &hookResult{refusal: refuse(reason, "auth hook denied the request"), expires: time.Now().Add(hookDenyTTL)}
}

// redact returns a hook response body as one printable line for the log, without any credentials that it echoes.
func (r *hookRequest) redact(respBody []byte) string {
	if len(respBody) == maxHookBody {
		return "" // a secret cut off at the end would not be matched
	}
	text := keepPrintable(string(respBody))
	for _, s := range r.secrets() {
		text = strings.ReplaceAll(text, s, "…")
	}
	return strings.ToValidUTF8(text[:min(len(text), maxLoggedHookBody)], "")
}

func keepPrintable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == unicode.ReplacementChar || !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, s)
}

// secrets returns the strings that must not be logged, raw and JSON-escaped. The longest come first, since one may
// contain another. All query values are included, because a hook may use its own token parameters.
func (r *hookRequest) secrets() []string {
	secrets := []string{r.Password, r.Token}
	for pair := range strings.SplitSeq(r.Query, "&") {
		_, value, _ := strings.Cut(pair, "=")
		secrets = append(secrets, value)
		if plain, err := url.QueryUnescape(value); err == nil {
			secrets = append(secrets, plain)
		}
	}
	for _, s := range secrets {
		if b, err := json.Marshal(s); err == nil {
			secrets = append(secrets, string(b[1:len(b)-1]))
		}
	}
	for i, s := range secrets {
		secrets[i] = keepPrintable(s)
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	return slices.DeleteFunc(secrets, func(s string) bool { return s == "" })
}
