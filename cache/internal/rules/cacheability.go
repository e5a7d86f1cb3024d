// Package rules implements the HTTP semantics of a shared cache: storability and freshness (RFC 9111), conditional and
// range requests (RFC 9110), and header handling. It is stateless. Package media adds the rules for HLS and DASH.
package rules

import (
	"cmp"
	"net/http"
	"strings"
	"time"
)

// Cacheability describes whether a response may be stored, and how long it may be reused. It is
// stored on disk as JSON, so its field names are part of the file format.
type Cacheability struct {
	Store  bool          // the response may be stored
	Why    noStoreReason // the reason if Store is false
	Shared bool          // public or s-maxage: shareable even if the request had a cookie

	Fresh     time.Duration // freshness lifetime; with 0, the response is stale immediately
	Explicit  bool          // the origin set the lifetime; otherwise it is heuristic
	NoCache   bool          // revalidate before every use
	Must      bool          // never serve stale (must-revalidate, proxy-revalidate, s-maxage)
	Immutable bool          // a normal reload does not revalidate (RFC 8246)
	SWR, SIE  time.Duration // stale-while-revalidate and stale-if-error (RFC 5861); -1 if absent
	Brief     bool          // shared only among the requests that wait for its fill
}

// A noStoreReason says why a response is not stored.
type noStoreReason string

// The reasons not to store a response. Their values appear in files on disk.
const (
	NoObstacle      noStoreReason = ""
	wrongStatus     noStoreReason = "status"
	multipartRanges noStoreReason = "multipart"
	requestNoStore  noStoreReason = "request no-store"
	notUnderstood   noStoreReason = "must-understand"
	responseNoStore noStoreReason = "no-store"
	responsePrivate noStoreReason = "private"
	authorized      noStoreReason = "authorization"
	varyAll         noStoreReason = "vary *"
	LacksLifetime   noStoreReason = "no lifetime" // the only reason that the media rules override
	KeyOrLicence    noStoreReason = "key or licence"
	BlockedError    noStoreReason = "error of a blocking request"
	LacksLength     noStoreReason = "no length"
	NeverEnds       noStoreReason = "endless"
	HasCookie       noStoreReason = "cookie"
	SetsCookie      noStoreReason = "set-cookie"
	LacksMemory     noStoreReason = "no memory"
)

// Evaluate returns the cacheability of a response to a GET request under RFC 9111 §3 and §4.2, RFC 9213 and RFC 5861.
// For a 206, it describes the whole object. All fields are set even if the response may not be stored.
func Evaluate(req *http.Request, status int, h http.Header, responseTime time.Time) Cacheability {
	statusReason := checkStatus(status, h)
	if status == http.StatusPartialContent {
		status = http.StatusOK
	}
	p := cacheControlOf(h)
	v := Cacheability{
		Shared:    p.isPublic(),
		NoCache:   p.noCache,
		Must:      p.must || p.sMaxAge >= 0, // s-maxage implies proxy-revalidate (RFC 9111 §5.2.2.10)
		Immutable: p.immutable,
		SWR:       p.swr,
		SIE:       p.sie,
	}
	v.Fresh, v.Explicit = lifetime(&p, status, h, responseTime)
	v.Why = cmp.Or(statusReason, checkDirectives(&p, req, status, h), checkLifetime(&v, &p, status, h))
	v.Store = v.Why == NoObstacle
	return v
}

// HasLifetime reports whether the response, as Evaluate has found it, lets a shared cache serve it for some time.
func (v *Cacheability) HasLifetime() bool { return v.Store && v.Explicit && v.Fresh > 0 && !v.NoCache }

// IsPublic reports whether a response has the public or s-maxage directive.
func IsPublic(h http.Header) bool {
	p := cacheControlOf(h)
	return p.isPublic()
}

func (p *cacheControl) isPublic() bool { return p.public || p.sMaxAge >= 0 }

// checkStatus rejects the responses that do not represent the resource, whatever their caching headers say.
func checkStatus(status int, h http.Header) noStoreReason {
	switch status {
	case http.StatusNotModified, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable,
		http.StatusExpectationFailed: // depends on the request's own headers
		return wrongStatus
	case http.StatusIMUsed: // a delta against another version (RFC 3229)
		return wrongStatus
	case http.StatusProxyAuthRequired: // hop-by-hop
		return wrongStatus
	case http.StatusPreconditionRequired, http.StatusTooManyRequests,
		// must not be stored (RFC 6585)
		http.StatusRequestHeaderFieldsTooLarge, http.StatusNetworkAuthenticationRequired:
		return wrongStatus
	case http.StatusPartialContent:
		if strings.HasPrefix(strings.ToLower(h.Get("Content-Type")), "multipart/byteranges") {
			return multipartRanges // its Content-Type is not that of the object
		}
	}
	if status < 200 || status > 599 {
		return wrongStatus
	}
	return NoObstacle
}

// checkDirectives returns the rule of RFC 9111 §3 that forbids storing a response, if any.
func checkDirectives(p *cacheControl, req *http.Request, status int, h http.Header) noStoreReason {
	switch {
	case DirectivesOf(req.Header).NoStore:
		return requestNoStore
	case p.mustUnderstand && !isUnderstood(status):
		return notUnderstood
	case p.noStore && !p.mustUnderstand: // RFC 9111 §5.2.2.3
		return responseNoStore
	case p.private:
		return responsePrivate
	case len(req.Header["Authorization"]) > 0 && !p.public && !p.mustRevalidate && p.sMaxAge < 0: // RFC 9111 §3.5
		return authorized
	}
	if _, all := VaryOf(h); all {
		return varyAll
	}
	return NoObstacle
}

// checkLifetime returns LacksLifetime for a response that could never be reused, because it has neither a lifetime nor
// a validator.
func checkLifetime(v *Cacheability, p *cacheControl, status int, h http.Header) noStoreReason {
	if v.Explicit || v.Fresh > 0 || allowsHeuristic(p, status) && ConditionalHeader(h) != nil {
		return NoObstacle
	}
	return LacksLifetime
}

// allowsHeuristic reports whether a response may be stored without an explicit lifetime, because of its status code or
// the public directive (RFC 9111 §4.2.2).
func allowsHeuristic(p *cacheControl, status int) bool {
	return IsHeuristicallyCacheable(status) || p.public && isUnderstood(status)
}

// IsHeuristicallyCacheable reports whether a status code is cacheable by default (RFC 9110 §15.1).
func IsHeuristicallyCacheable(status int) bool {
	switch status {
	case http.StatusOK, http.StatusNonAuthoritativeInfo, http.StatusNoContent,
		http.StatusMultipleChoices, http.StatusMovedPermanently, http.StatusPermanentRedirect,
		http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusGone, http.StatusRequestURITooLong,
		http.StatusNotImplemented:
		return true
	}
	return false
}

// isUnderstood reports whether the cache knows the caching requirements of a status code (RFC 9111 §3), which is true
// for those of RFC 9110 §15.
func isUnderstood(status int) bool {
	switch {
	case status >= 200 && status <= 205,
		status >= 300 && status <= 303, status == 307, status == 308,
		status >= 400 && status <= 417, status == 421, status == 422, status == 426,
		status >= 500 && status <= 505:
		return true
	}
	return false
}
