package sharing

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/cache/internal/check"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/verdict"
)

const (
	// EdgePrefix starts the name of every edge in Via and Cache-Status.
	EdgePrefix = "weir-"
	// VerdictParameter gives a lower edge the seconds that are left of a verdict, in Cache-Status.
	VerdictParameter = "; verdict="
	// CheckParameter likewise has those of the check of the viewer itself.
	CheckParameter = "; check="
	// PermittedParameter says to a peer that the origin has permitted sharing the response.
	PermittedParameter = "; permitted"
)

// lastCache returns the last member of Cache-Status.
func lastCache(h http.Header) string {
	members := strings.Join(h["Cache-Status"], ",")
	return strings.TrimSpace(members[strings.LastIndexByte(members, ',')+1:])
}

// IsFromEdge reports whether a response has come through another edge.
func IsFromEdge(h http.Header) bool { return strings.HasPrefix(lastCache(h), EdgePrefix) }

// HasVerdict reports whether the response to a fill shows when the origin has accepted its credentials.
func HasVerdict(h http.Header) bool {
	return !IsFromEdge(h) || strings.Contains(lastCache(h), VerdictParameter)
}

// AcceptedAt returns the time of the verdict in a response that has just arrived. It is older if it comes from the
// cache of another edge.
func AcceptedAt(h http.Header) time.Time {
	return time.Now().Add(timeLeft(h, VerdictParameter, verdict.TTL) - verdict.TTL)
}

// HasCheck reports whether the edge that has sent a response has had the origin judge its viewer.
func HasCheck(h http.Header) bool { return strings.Contains(lastCache(h), CheckParameter) }

// IsPermitted reports whether the edge that has sent a response has the origin's permission to share it.
func IsPermitted(h http.Header) bool { return strings.Contains(lastCache(h), PermittedParameter) }

// IsFillOfTier reports whether req comes from a lower tier, and names no viewer. A peer passes that on with the tier's
// address, so that only the User-Agent still shows it.
func IsFillOfTier(req *http.Request) bool {
	isAnonymous := req.Header["X-Forwarded-For"] == nil && cachecontrol.IsFromLowerTier(req.Header)
	return isAnonymous || (req.UserAgent() == UserAgent && proxy.ViewerFrom(req.Context()).Peer)
}

// TermOf returns until when the acceptance in the response to r, which has the header h, stands.
func (r *Request) TermOf(h http.Header) check.Term {
	return check.Term{
		Viewer: time.Now().Add(timeLeft(h, CheckParameter, check.ViewerTTL)), Anyone: AcceptedAt(h).Add(verdict.TTL),
		IsOfEdge: r.isTiersFill,
	}
}

// timeLeft returns the value of a parameter of Cache-Status, which is at most ttl, or ttl if there is none.
func timeLeft(h http.Header, parameter string, ttl time.Duration) time.Duration {
	_, value, _ := strings.Cut(lastCache(h), parameter)
	value, _, _ = strings.Cut(value, ";")
	seconds, err := strconv.ParseUint(value, 10, 16)
	if err != nil {
		return ttl
	}
	return min(ttl, time.Duration(seconds)*time.Second)
}
