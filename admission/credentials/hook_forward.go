package credentials

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"weir/proxy"
)

// A requestScope is the path of a request that a forward auth service has approved. It covers whatever is served there,
// and nothing below it.
type requestScope string

func (s requestScope) Allows(path string) bool { return path == string(s) }

func (s requestScope) allowsStream(_, path string) bool { return path == string(s) }

// queryForward is queryHook for the format forward, which asks about a request instead of a stream.
func (c *Authenticator) queryForward(
	ctx context.Context, v *proxy.Viewer, s *requestCredentials, query string,
) (*Grant, error) {
	request, ok := v.Request.(proxy.HeaderCloner)
	if !ok || v.Protocol != "http" {
		// Unauthorized, so that the client can still present one of Weir's own credentials.
		return nil, refuse(proxy.Unauthorized, "-admission.hook-format forward admits only HTTP clients")
	}
	header := forwardHeader(request.Clone(), v, query)
	if !canSend(header) || !httpguts.ValidHostHeader(v.Host) { // services join the host and the URI
		return nil, refuse(proxy.BadRequest, "request header is invalid or too large for the auth hook")
	}
	q := hookRequest{Token: s.token, clientAddr: v.Addr.Addr(), grantPath: v.Path, header: &header}
	if v.Publish {
		q.Action = publishAction
	}
	g, err := c.hookFor(v).query(ctx, q)
	if err == nil && g.relayed != nil {
		v.Approval = g.relayed
	}
	return g, err
}

// parseForwardAllow is parseHookAllow for the format forward. The proxies that such services are written for pass
// headers such as Remote-User from the approval to the origin, which therefore trusts them.
func parseForwardAllow(header http.Header, q *hookRequest) (*hookResult, error) {
	a, err := parseHookAllow(header, q)
	if err != nil {
		return nil, err
	}
	relayed := proxy.Approval{Cookies: header["Set-Cookie"]}
	for name := range header {
		if !isStandardHeader(name) {
			relayed.Headers = append(relayed.Headers, name)
		}
	}
	if relayed.Cookies != nil || relayed.Headers != nil {
		a.grant.relayed = &relayed
	}
	return a, nil
}

// standardHeaders may be in an approval, and say nothing about the viewer's identity there.
var standardHeaders = []string{
	"Authorization", "Cache-Control", "Connection", "Cookie", "Date", "Etag", "Expires", "Keep-Alive", "Last-Modified",
	"Origin", "Pragma", "Priority", "Range", "Referer", "Server", "Set-Cookie", "Te", "Trailer", "Upgrade", "User-Agent",
	"Vary", "Via",
}

var standardPrefixes = []string{"Accept", "Access-Control-", "Content-", "If-", "Sec-", "X-Admit-"}

func isStandardHeader(name string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.Contains(standardHeaders, name) || slices.ContainsFunc(standardPrefixes, hasPrefix)
}

// forwardHeader turns a copy of the header of v into that for the service. query is the original query.
func forwardHeader(h http.Header, v *proxy.Viewer, query string) http.Header {
	connection := h["Connection"]
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return isWithheld(name) || httpguts.HeaderValuesContainsToken(connection, name)
	})
	scheme, host, addr := "http", cmp.Or(v.Forwarded.Host, v.Host), v.Addr.Addr().String()
	if v.IsHTTPS() {
		scheme = "https"
	}
	uri := (&url.URL{Path: servedPath(v), RawQuery: query}).RequestURI()
	h.Set("X-Original-Uri", uri)
	h.Set("X-Original-Url", scheme+"://"+host+uri)
	h.Set("X-Original-Method", v.Method)
	h.Set("X-Forwarded-Method", v.Method)
	h.Set("X-Forwarded-Proto", scheme)
	h.Set("X-Forwarded-Host", host)
	h.Set("X-Forwarded-Uri", uri)
	h.Set("X-Forwarded-For", addr)
	h.Set("X-Real-Ip", addr)
	h.Set("User-Agent", v.UserAgent) // if it is empty, net/http sends none instead of its own
	if stream := streamOfRequest(v); stream != "" {
		h.Set(streamHeader, (&url.URL{Path: stream}).EscapedPath())
	}
	return h
}

// streamHeader names the stream that a URL may play. /live/paid.flv lies outside the prefix /live/paid/ of its other
// URLs.
const streamHeader = "Weir-Stream"

func streamOfRequest(v *proxy.Viewer) string {
	if v.Route.Exists {
		return v.Route.Stream
	}
	return cmp.Or(v.FlatStream, v.Route.Stream)
}

// withheldHeaders concern the viewer's connection or body, or describe the request as only a proxy may.
var withheldHeaders = []string{
	"Connection", "Content-Length", "Expect", "Forwarded", "Http2-Settings", "Keep-Alive", "Te", "Trailer",
	"Transfer-Encoding", "Upgrade", "X-Rewrite-Url",
}

var withheldPrefixes = []string{"Proxy-", "Weir-", "X-Forwarded-", "X-Original-"}

// isWithheld reports whether the service must not get a viewer's header. CGI and its successors read X_Real_IP as
// X-Real-IP, so names with an underscore are dropped, as nginx does.
func isWithheld(name string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return strings.ContainsAny(name, "_.") || slices.Contains(withheldHeaders, name) ||
		slices.ContainsFunc(withheldPrefixes, hasPrefix)
}

// servedPath returns the canonical path of an HTTP request. Viewer.Path lacks a trailing slash, and the suffix of an
// endpoint for publishers.
func servedPath(v *proxy.Viewer) string {
	if v.Route.Kind == proxy.RoutePublish {
		return v.Path + v.Route.Suffix
	}
	if target, _, _ := strings.Cut(v.Target, "?"); v.Path != "/" && strings.HasSuffix(target, "/") {
		return v.Path + "/"
	}
	return v.Path
}

// canSend reports whether a header is valid and within maxHookRequest. net/http fails on an invalid one before it
// connects, which would look like an unreachable service.
func canSend(h http.Header) bool {
	size := 0
	for name, values := range h {
		for _, value := range values {
			if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
				return false
			}
			size += len(name) + len(value)
		}
	}
	return size <= maxHookRequest
}

// forwardRefusal returns the refusal for a response with a 3xx or 4xx status. It reaches the viewer with what a browser
// needs to log in: the challenge, the Location, the page, and the cookies in which services keep the state of a login.
func forwardRefusal(res *http.Response, body []byte) *proxy.Refusal {
	r := refuse(proxy.Unauthorized, "auth hook denied the request")
	r.Status = res.StatusCode
	r.Location = res.Header.Get("Location")
	r.Cookies = res.Header.Values("Set-Cookie")
	isRedirect := res.StatusCode < http.StatusBadRequest && r.Location != ""
	if res.StatusCode == http.StatusUnauthorized {
		r.Challenges = res.Header.Values("WWW-Authenticate")
	} else if !isRedirect {
		r.Reason, r.Status = proxy.Forbidden, http.StatusForbidden
	}
	if len(body) > 0 && len(body) < maxHookBody {
		r.Page = &proxy.RefusalPage{
			Type: res.Header.Get("Content-Type"), Encoding: res.Header.Get("Content-Encoding"), Body: body,
		}
	}
	return r
}

// isRelayed reports whether r is a service's own.
func isRelayed(r *proxy.Refusal) bool { return r.Status != 0 }
