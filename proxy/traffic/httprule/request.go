package httprule

import (
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// This file has the options that concern the viewer's request: credential and drop-request-header.

// SelectingParameters are the query parameters that are known not to be credentials. An origin may check any other.
var SelectingParameters = (Directive | Selector).Filter()

var uncheckedParameters = (Directive | Selector | Tracking).Filter()

// credentialWords are substrings of header names that suggest a credential.
var credentialWords = []string{
	"token", "auth", "key", "secret", "signature", "ticket", "password", "credential", "session", "account",
}

// SuggestsCredential reports whether the name of a header other than Cookie is that of a credential for the origin.
func SuggestsCredential(name string) bool {
	name = strings.ToLower(name)
	isInName := func(word string) bool { return strings.Contains(name, word) }
	return slices.ContainsFunc(credentialWords, isInName) && !strings.HasPrefix(name, "proxy-")
}

// IsExpiredLink reports whether a status refuses the credential of req, as the 410 of nginx's secure_link does. Without
// a credential, 410 means that the file is missing.
func IsExpiredLink(req *http.Request, status int) bool {
	if status != http.StatusGone {
		return false
	}
	for name := range req.Header {
		isPlayerID := name == "X-Playback-Session-Id" || name == "Cmcd-Session"
		isKnown := name == "Cookie" || name == "Weir-Checked" // the cache's mark for the option credential
		if isKnown || SuggestsCredential(name) && !isPlayerID {
			return true
		}
	}
	return uncheckedParameters.Strip(req.URL.RawQuery) != ""
}

// Credentials is the value of the option credential: what identifies a viewer, and does not select the media.
type Credentials struct {
	Parameters proxy.QueryFilter
	Cookies    []string
	Headers    []string // canonical

	values []string
}

// Set adds NAME, cookie:NAME or header:NAME.
func (c *Credentials) Set(value string) error {
	c.values = append(c.values, value)
	kind, name, hasKind := strings.Cut(value, ":")
	switch {
	case len(c.values) > 1 && slices.Contains(c.values, off):
		return errors.New("off cannot be combined with other values")
	case value == off:
	case !hasKind:
		c.Parameters = append(c.Parameters, value)
		return checkParameter(value)
	case !httpguts.ValidHeaderFieldName(name) || strings.Contains(name, "*"): // a cookie's name is a token too
		return errors.New("needs one name after the colon, without a value or a *")
	case strings.EqualFold(kind, "cookie"):
		c.Cookies = append(c.Cookies, name)
	case strings.EqualFold(kind, "header"):
		c.Headers = append(c.Headers, http.CanonicalHeaderKey(name))
		return checkRequestHeader(name)
	default:
		return errors.New("must be the NAME of a query parameter, cookie:NAME or header:NAME")
	}
	return nil
}

// Values returns the values as they were set.
func (c *Credentials) Values() []string { return c.values }

// AreIn reports whether a request has one of the credentials.
func (c *Credentials) AreIn(query string, h http.Header) bool {
	hasHeader := func(name string) bool { return h[name] != nil }
	hasCookie := func(name string) bool { return len((&http.Request{Header: h}).CookiesNamed(name)) > 0 }
	return c.Parameters.Strip(query) != query || slices.ContainsFunc(c.Headers, hasHeader) ||
		slices.ContainsFunc(c.Cookies, hasCookie)
}

// Credentials returns the declared credentials, or nil if there are none.
func (c Chain) Credentials() *Credentials {
	declared := &c.last(func(r *Rule) bool { return r.credentials.values != nil }).credentials
	if declared.values == nil || declared.values[0] == off {
		return nil
	}
	return declared
}

// edgeHeaders are the request headers that the edge sets, or needs to route and answer a request.
var edgeHeaders = namePatterns{
	pathrule.Glob("Host"), pathrule.Glob("Via"), pathrule.Glob("Range"), pathrule.Glob("If-Range"),
	pathrule.Glob("Expect"), pathrule.Glob("Forwarded"), pathrule.Glob("X-Forwarded-*"), pathrule.Glob("Weir-*"),
}

func checkRequestHeader(name string) error {
	if !httpguts.ValidHeaderFieldName(name) || strings.Contains(name, "*") {
		return errors.New("must be the name of one header; repeat the option for others")
	}
	name = http.CanonicalHeaderKey(name)
	if edgeHeaders.has(name) || slices.Contains(framingHeaders, name) {
		return errors.New("the edge sets or needs " + name + " itself")
	}
	return nil
}

// Drops reports whether drop-request-header removes a header.
func (c Chain) Drops(name string) bool {
	isName := func(dropped string) bool { return strings.EqualFold(dropped, name) }
	return slices.ContainsFunc(c, func(r *Rule) bool { return slices.ContainsFunc(r.dropped, isName) })
}

// DropHeaders applies drop-request-header to the header of an admitted request.
func (c Chain) DropHeaders(h http.Header) {
	for _, r := range c {
		for _, name := range r.dropped {
			h.Del(name)
		}
	}
}

// MethodOverrides returns the values of the headers and the parameter that web frameworks use in place of the method of
// req. Some servers treat underscores in a header's name as hyphens.
func MethodOverrides(req *http.Request) []string {
	all := req.URL.Query()["_method"]
	for name, values := range req.Header {
		switch strings.ReplaceAll(strings.ToLower(name), "_", "-") {
		case "x-http-method-override", "x-http-method", "x-method-override":
			all = append(all, values...)
		}
	}
	return all
}

// RedactTokens returns a path without JWTs, and without the value of any segment such as token=VALUE. Unlike
// proxy.RedactPath, it keeps those that may tell streams apart, such as channel=1.
func RedactTokens(path string) string {
	if strings.Contains(path, "eyJ") {
		path = bareJWT.ReplaceAllString(path, "…")
	}
	if !strings.Contains(path, "=") {
		return path
	}
	return pathParameter.ReplaceAllStringFunc(path, func(pair string) string {
		name, _, _ := strings.Cut(pair, "=")
		if tokenParameters.Has(pair) || SuggestsCredential(name) {
			return name + "=…"
		}
		return pair
	})
}

var (
	pathParameter   = regexp.MustCompile(`[^/;&~?=]+=[^/;&? ]*`)
	bareJWT         = regexp.MustCompile(`eyJ[\w-]+\.eyJ[\w-]+(\.[\w-]+)?`)
	tokenParameters = (Token | Session).Filter()
)
