package credentials

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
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
)

// asking is the question that a hook is asked, as MediaMTX would.
func newHookRequest(v *proxy.Viewer, s *requestCredentials, query string) hookRequest {
	q := hookRequest{
		IP: v.Addr.Addr().String(), UserAgent: v.UserAgent, clientAddr: v.Addr.Addr(), port: v.Addr.Port(),
		User: s.user, Password: s.password, Token: s.token,
		Action: "read", Protocol: "rtsp", Path: v.Path, Query: query,
	}
	if v.Protocol == "http" {
		q.Protocol, q.Path = "hls", streamOfFile(v.Path)
		if user, password, _ := strings.Cut(s.token, ":"); s.tokenInHeader && strings.Count(s.token, ":") == 1 { // where a player has room for a bearer token only
			q.User, q.Password, q.Token = user, password, ""
		}
	}
	if path, is := playbackPath(v); is {
		q.Action, q.Protocol, q.Path, q.grantPath = "playback", "", path, v.Path
	}
	q.Path = strings.TrimPrefix(q.Path, "/")
	return q
}

// body is the question on the wire. A password is the token, too, if there is no other:
// players without a place for tokens show them so. JSON has no room for a path in another
// character set than UTF-8, which comes as it stands in a URL.
func (h *authHook) body(q hookRequest) ([]byte, error) {
	q.ID = h.sessionID(&q)
	if !utf8.ValidString(q.Path) {
		q.Path = (&url.URL{Path: q.Path}).EscapedPath()
	}
	if q.Token == "" {
		q.Token = q.Password
	}
	return json.Marshal(q)
}

// session names the session that a question is about. Over RTSP that is a connection, over
// HTTP all that one viewer asks for of one stream. The name is a hash with a seed that only
// this process knows: nobody can guess it, or read from it who the viewer is.
func (h *authHook) sessionID(q *hookRequest) string {
	parts := []string{q.IP, strconv.Itoa(int(q.port))}
	if q.Protocol != "rtsp" {
		parts = []string{q.IP, q.Path, q.UserAgent, q.User, q.Password, q.Token}
	}
	return uuid.NewHash(sha256.New(), h.seed, []byte(strings.Join(parts, "\n")), 4).String()
}

const (
	// hookYes and hookNo are how long answers are remembered, hookMaxYes the
	// longest that a hook may ask for.
	hookAllowTTL    = 30 * time.Second
	hookDenyTTL     = 2 * time.Second
	hookMaxAllowTTL = time.Hour
	// maxHookWord is the longest class or subject, in bytes.
	maxHookHeader = 256
	// maxHookBody is what is read of an answer, hookSays what is logged of it.
	maxHookBody       = 16 << 10
	maxLoggedHookBody = 200
)

// errUnanswered is wrapped by errors of questions that did not reach the hook, or
// not in time. All others, a connection that it closes among them, are what it
// says to this question.
var errUnreachable = errors.New("unanswered")

func isUnreachable(err error) bool { return errors.Is(err, errUnreachable) }

// post asks. Its errors mean that there is no answer, or none that can be
// understood, and have neither credentials nor the URL in them.
func (h *authHook) post(ctx context.Context, q *hookRequest) (*hookResult, error) {
	body, err := h.body(*q)
	if err != nil {
		return nil, err
	}
	var reached atomic.Bool
	trace := &httptrace.ClientTrace{
		GetConn: func(string) { reached.Store(false) }, // also when a kept one turns out dead
		GotConn: func(httptrace.GotConnInfo) { reached.Store(true) },
	}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodPost, h.url.String(), bytes.NewReader(body))
	if err != nil {
		return nil, withoutURL(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header["Idempotency-Key"] = []string{} // not sent: if an idle connection turns out dead, net/http asks on another
	res, err := h.client.Do(req)
	switch {
	case err != nil && (!reached.Load() || ctx.Err() != nil):
		return nil, fmt.Errorf("%w: %w", errUnreachable, withoutURL(err))
	case err != nil:
		return nil, withoutURL(err)
	}
	defer res.Body.Close()
	// The status is the answer; the body is for the log, and read so that the
	// connection can be kept.
	respBody, _ := io.ReadAll(io.LimitReader(res.Body, maxHookBody))
	switch class := res.StatusCode / 100; class {
	case 2:
		return parseHookAllow(res.Header, q)
	case 4:
		h.log.Debug("the hook says no", zap.String("path", q.Path), zap.Int("status", res.StatusCode), zap.String("body", q.redact(respBody)))
		return hookDenial(res.StatusCode, q), nil
	}
	return nil, fmt.Errorf("answers %d", res.StatusCode)
}

// hookAllows reads the headers of a yes. One that cannot be understood makes the
// whole answer one: a limit that is not seen would be none.
func parseHookAllow(header http.Header, q *hookRequest) (*hookResult, error) {
	g := q.grant()
	g.class, g.Subject = header.Get("X-Admit-Class"), header.Get("X-Admit-Subject")
	if len(g.class) > maxHookHeader || len(g.Subject) > maxHookHeader {
		return nil, errors.New("answers with a class or subject that is too long")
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
			return nil, fmt.Errorf("answers with %s that is not a number", n.name)
		}
		*n.to = int(v)
	}
	ttl := time.Duration(min(seconds, int(hookMaxAllowTTL/time.Second))) * time.Second
	return &hookResult{grant: g, expires: time.Now().Add(ttl)}, nil
}

func hookDenial(status int, q *hookRequest) *hookResult {
	reason := proxy.Forbidden
	if status == http.StatusUnauthorized || !q.hasCredentials() {
		reason = proxy.Unauthorized
	}
	return &hookResult{refusal: refuse(reason, "the hook says no"), expires: time.Now().Add(hookDenyTTL)}
}

// redact is what a hook said, for the log: a line of printable text, without the
// credentials, which it may have repeated.
func (q *hookRequest) redact(respBody []byte) string {
	if len(respBody) == maxHookBody {
		return "" // a secret could stand at the end, cut off and so not found
	}
	text := printable(string(respBody))
	for _, s := range q.secrets() {
		text = strings.ReplaceAll(text, s, "…")
	}
	return strings.ToValidUTF8(text[:min(len(text), maxLoggedHookBody)], "")
}

func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == unicode.ReplacementChar || !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, s)
}

// secrets are what may not be logged, as it is and as it stands in JSON, the
// longest first: one may be part of another. Values of the query are among them:
// hooks may have tokens of their own there.
func (q *hookRequest) secrets() []string {
	secrets := []string{q.Password, q.Token}
	for pair := range strings.SplitSeq(q.Query, "&") {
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
		secrets[i] = printable(s)
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	return slices.DeleteFunc(secrets, func(s string) bool { return s == "" })
}
