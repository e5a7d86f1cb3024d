package sharing

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/proxy/policy/verdict"
)

const (
	// EdgePrefix starts the name of every edge in Via and Cache-Status.
	EdgePrefix = "weir-"
	// VerdictParameter gives a lower edge the seconds that are left of a verdict, in Cache-Status.
	VerdictParameter = "; verdict="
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
	_, value, ok := strings.Cut(lastCache(h), VerdictParameter)
	if !ok {
		return time.Now()
	}
	value, _, _ = strings.Cut(value, ";")
	seconds, err := strconv.ParseUint(value, 10, 16)
	if err != nil {
		return time.Now()
	}
	return time.Now().Add(min(0, time.Duration(seconds)*time.Second-verdict.TTL))
}
