// Package rules says what HTTP allows a shared cache: what may be stored and for how long (RFC 9111, fresh*.go; for
// playlists see package media), what conditions and ranges ask for (RFC 9110, conditions*.go, ranges*.go), and what
// header fields say of an answer (fields*.go). All are functions of requests and answers: nothing is remembered here.
package rules

import (
	"cmp"
	"net/http"
	"strings"
	"time"
)

// A Verdict is what may be done with an answer.
type Verdict struct {
	Store  bool          // it may be stored
	Why    noStoreReason // why not
	Shared bool          // explicitly for everybody (public, s-maxage): also when asked for with a cookie

	Fresh     time.Duration // freshness lifetime; 0 is stored, but stale at once
	Explicit  bool          // the origin said so; else it is a heuristic, or nothing
	NoCache   bool          // to be validated before each use
	Must      bool          // must-revalidate and its like: never served stale
	Immutable bool          // RFC 8246: a viewer's plain reload does not ask the origin
	SWR, SIE  time.Duration // stale-while-revalidate, stale-if-error (RFC 5861); -1 if not said
	Brief     bool          // it is for those who have asked at the same time, and for nobody later
}

// An obstacle is why an answer is not stored.
type noStoreReason string

// The obstacles there are.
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
	LacksLifetime   noStoreReason = "no lifetime" // the only one that the rules for media take away
	KeyOrLicence    noStoreReason = "key or licence"
	BlockedError    noStoreReason = "error of a blocking request"
	LacksLength     noStoreReason = "no length"
	NeverEnds       noStoreReason = "endless"
	HasCookie       noStoreReason = "cookie"
	SetsCookie      noStoreReason = "set-cookie"
	LacksMemory     noStoreReason = "no memory"
)

// Judge applies RFC 9111 §3 and §4.2, RFC 9213 and RFC 5861 to the answer to a GET
// (of a 206, to the object it is a piece of). All but Store and Why is right
// whether or not it may be stored.
func Evaluate(req *http.Request, status int, h http.Header, responseTime time.Time) Verdict {
	statusReason := checkStatus(status, h)
	if status == http.StatusPartialContent {
		status = http.StatusOK
	}
	p := cacheControlOf(h)
	v := Verdict{
		Shared:    p.isPublic(),
		NoCache:   p.noCache,
		Must:      p.must || p.sMaxAge >= 0, // s-maxage implies proxy-revalidate: RFC 9111 §5.2.2.10
		Immutable: p.immutable,
		SWR:       p.swr,
		SIE:       p.sie,
	}
	v.Fresh, v.Explicit = lifetime(&p, status, h, responseTime)
	v.Why = cmp.Or(statusReason, checkDirectives(&p, req, status, h), checkLifetime(&v, &p, status, h))
	v.Store = v.Why == NoObstacle
	return v
}

// Shares reports whether an answer is explicitly for everybody, as Verdict.Shared has it.
func IsPublic(h http.Header) bool {
	p := cacheControlOf(h)
	return p.isPublic()
}

func (p *cacheControl) isPublic() bool { return p.public || p.sMaxAge >= 0 }

// unfit says why an answer cannot stand for the object whatever its fields say.
func checkStatus(status int, h http.Header) noStoreReason {
	switch status {
	case http.StatusNotModified, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable,
		http.StatusExpectationFailed: // about the request's own conditions
		return wrongStatus
	case http.StatusIMUsed: // a difference to something else (RFC 3229)
		return wrongStatus
	case http.StatusProxyAuthRequired: // for one hop
		return wrongStatus
	case http.StatusPreconditionRequired, http.StatusTooManyRequests,
		http.StatusRequestHeaderFieldsTooLarge, http.StatusNetworkAuthenticationRequired: // RFC 6585: must not be stored
		return wrongStatus
	case http.StatusPartialContent:
		if strings.HasPrefix(strings.ToLower(h.Get("Content-Type")), "multipart/byteranges") {
			return multipartRanges // its type is not that of the object
		}
	}
	if status < 200 || status > 599 {
		return wrongStatus
	}
	return NoObstacle
}

// forbidden says which rule of RFC 9111 §3 keeps an answer from being stored.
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

// lifeless returns LacksLifetime for what would be of no use: never fresh, and
// not to be validated either.
func checkLifetime(v *Verdict, p *cacheControl, status int, h http.Header) noStoreReason {
	if v.Explicit || v.Fresh > 0 || allowsHeuristic(p, status) && ConditionalHeader(h) != nil {
		return NoObstacle
	}
	return LacksLifetime
}

// guessable reports whether an answer may be stored without a lifetime: by its
// status, or because it is said to be cacheable (RFC 9111 §4.2.2).
func allowsHeuristic(p *cacheControl, status int) bool {
	return IsHeuristicallyCacheable(status) || p.public && isUnderstood(status)
}

// Heuristic reports whether a status is heuristically cacheable (RFC 9110 §15.1).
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

// understood reports whether the cache knows all that a status means for caching:
// those of RFC 9110 §15 (RFC 9111 §3).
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
