package httprule

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/protocol/forward"
)

// An Editor applies response-header, hide-header and cors to the response to one request.
type Editor struct {
	Rules  Chain
	Site   string        // the request's Origin header
	Viewer *proxy.Viewer // after admission control; nil for a request that is refused before

	IsOpaque bool // the browser has sent OpaqueSite in place of Site, and expects that in the response
}

// OpaqueSite is the Origin header of a request that has been redirected from one foreign site to another.
const OpaqueSite = "null"

const (
	allowOrigin      = "Access-Control-Allow-Origin"
	allowCredentials = "Access-Control-Allow-Credentials"
)

// maxErrorTTL limits the lifetime that a rule gives an error, since the rule is meant for the files of its path.
const maxErrorTTL = time.Second

// Edit changes the header of a response. It does not write to the slices of h, which a cached object may share.
//
// Rules can change how long caches downstream keep a response, but not for whom: one that may be personal stays
// private, and a refusal is never stored.
func (e Editor) Edit(status int, h http.Header) {
	if e.IsOpaque {
		defer e.allowOpaqueSite(h)
	}
	if !e.editsCaching() {
		e.edit(h)
		return
	}
	isPersonal := cachecontrol.Has(h, "private") || h["Set-Cookie"] != nil ||
		e.hasCredentials() && !cachecontrol.Has(h, "public")
	isUnstorable := cachecontrol.Has(h, "no-store")
	e.edit(h)
	if isPersonal {
		cachecontrol.MarkPrivate(h)
	}
	switch {
	case isUnstorable && (isPersonal || status >= http.StatusBadRequest):
		cachecontrol.MarkPrivate(h) // removes the headers that only shared caches read
		h["Cache-Control"] = []string{"no-store"}
	case status >= http.StatusBadRequest:
		cachecontrol.Limit(h, maxErrorTTL)
	}
}

// allowOpaqueSite turns a permission for Site into one for OpaqueSite, which no shared cache may pass on.
func (e Editor) allowOpaqueSite(h http.Header) {
	if h.Get(allowOrigin) == e.Site {
		h.Set(allowOrigin, OpaqueSite)
		cachecontrol.MarkPrivate(h)
	}
}

func (e Editor) editsCaching() bool {
	return slices.ContainsFunc(e.Rules, func(r *Rule) bool { return r.editsCaching })
}

// hasCredentials reports whether the request has headers by which an origin may identify the viewer.
func (e Editor) hasCredentials() bool {
	if declared := e.Rules.Credentials(); declared != nil && len(declared.Headers) > 0 {
		return true
	}
	isSent := func(name, value string) bool { return value != "" && !e.Rules.Drops(name) }
	return e.Viewer != nil && (isSent("Authorization", e.Viewer.Authorization) || isSent("Cookie", e.Viewer.Cookie))
}

func (e Editor) edit(h http.Header) {
	if len(e.Rules) == 0 {
		return
	}
	if e.isGuardedPage() && h.Get("Referrer-Policy") == "no-referrer" {
		h.Set("Referrer-Policy", "strict-origin") // names the edge, but not the token in the page's URL
	}
	contentType, cookies, cors := h["Content-Type"], h["Set-Cookie"], e.cors()
	for name := range h {
		if canonical := http.CanonicalHeaderKey(name); e.Rules.replaces(canonical) || cors.replaces(canonical) {
			delete(h, name)
		}
	}
	for _, name := range []string{"Content-Type", "Date"} {
		if e.Rules.replaces(name) {
			h[name] = nil // keeps net/http from adding its own
		}
	}
	e.addFields(cors, func(name, value string) { h[name] = append(slices.Clip(h[name]), value) })
	if len(contentType) > 0 && strings.HasPrefix(contentType[0], "multipart/") { // its boundary frames the body
		h["Content-Type"] = contentType
	}
	if i := slices.IndexFunc(cookies, e.isTokenCookie); i >= 0 && e.Rules.replaces("Set-Cookie") {
		h["Set-Cookie"] = append(h["Set-Cookie"], cookies[i])
	}
}

// isGuardedPage reports whether the response is a player page whose own requests need a Referer.
func (e Editor) isGuardedPage() bool {
	return e.Viewer != nil && e.Viewer.Route.IsPage() && slices.ContainsFunc(e.Rules, (*Rule).checksSite)
}

// isTokenCookie reports whether a Set-Cookie value is that of admission control, without which segments are refused.
func (e Editor) isTokenCookie(value string) bool {
	name, _, _ := strings.Cut(value, "=")
	return e.Viewer != nil && e.Viewer.Taken != nil && name == e.Viewer.Taken.Cookie
}

// addFields calls add for each header line that the rules add.
func (e Editor) addFields(cors corsDecision, add func(name, value string)) {
	for i, r := range e.Rules {
		for _, f := range r.headers {
			if !e.Rules[i+1:].replaces(f.name) && !cors.replaces(f.name) {
				add(f.name, f.value)
			}
		}
	}
	if cors.allowed != "" {
		add(allowOrigin, cors.allowed)
	}
	if cors.isSet && cors.allowed != anySite {
		add("Vary", "Origin")
	}
}

// EditEncoded is Edit for an HTTP/1.1 header with canonical names, including its status line and its empty line. It
// overwrites header. For a successful response that is not personal, it allocates only if header has no room.
func (e Editor) EditEncoded(status int, header []byte) []byte {
	if len(e.Rules) == 0 {
		return header
	}
	h := proxy.EncodedHeader(header)
	if e.editsCaching() && e.needsSafeguards(status, h.Fields()) { // common with credentials, so h.Edit is too slow
		fields := http.Header{}
		forward.ParseFields(fields, string(h.Fields())) // a mode has encoded them
		e.Edit(status, fields)
		statusLine := h[:len(h)-len(h.Fields())-len("\r\n")]
		return append(forward.AppendFields(statusLine, fields), "\r\n"...)
	}
	cors := e.cors()
	h = e.deleteReplaced(h, cors)
	e.addFields(cors, func(name, value string) { h = h.Add(name, []byte(value)) })
	return h
}

// deleteReplaced removes the fields that the rules replace.
func (e Editor) deleteReplaced(h proxy.EncodedHeader, cors corsDecision) proxy.EncodedHeader {
	initials := initialOf(allowOrigin[0])
	for _, r := range e.Rules {
		initials |= r.initials
	}
	return h.DeleteFunc(func(field []byte) bool {
		if initials&initialOf(field[0]) == 0 {
			return false
		}
		name := string(field)
		return cors.replaces(name) || e.Rules.replaces(name)
	})
}

// needsSafeguards reports whether Edit may restrict the caching of a response with the given header lines.
func (e Editor) needsSafeguards(status int, lines []byte) bool {
	return status >= http.StatusBadRequest || e.hasCredentials() || cachecontrol.MayBePersonalEncoded(lines)
}

// A corsDecision is the effect of the option cors on one response.
type corsDecision struct {
	isSet   bool
	allowed string // the value of Access-Control-Allow-Origin; empty if the site may not read the response
}

func (e Editor) cors() corsDecision {
	switch sites := e.Rules.sites(); {
	case slices.Contains(sites, e.Site) && e.Site != anySite:
		return corsDecision{true, e.Site}
	case slices.Contains(sites, anySite):
		return corsDecision{true, anySite}
	default:
		return corsDecision{isSet: sites != nil}
	}
}

// replaces reports whether the decision overrides a header. Only a site that is listed by name may send credentials.
func (d corsDecision) replaces(name string) bool {
	isNamed := d.allowed != "" && d.allowed != anySite
	return d.isSet && (name == allowOrigin || name == allowCredentials && !isNamed)
}
