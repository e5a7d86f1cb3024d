package rules

import (
	"net/http"
	"strings"
	"time"

	"github.com/pquerna/cachecontrol/cacheobject"
)

// A ReusePolicy says whether a cached response may be served with or without revalidation.
type ReusePolicy uint8

const (
	MustValidate         ReusePolicy = iota // serve only after revalidation
	StaleWhileRevalidate                    // serve now, and revalidate in the background (RFC 5861 §3)
	Usable                                  // serve now
)

// Usability returns how a response of the given age may be used for a request with directives d (RFC 9111 §4.2,
// §5.2.1.1-4).
func (v *Cacheability) Usability(age time.Duration, d RequestDirectives) ReusePolicy {
	fresh := age < v.Fresh
	// a normal reload (RFC 8246 §2); no-cache still forces revalidation (§2.1)
	if fresh && v.Immutable && d.MaxAge == 0 {
		d.MaxAge = -1
	}
	switch {
	case v.NoCache, d.NoCache:
		return MustValidate
	case d.MaxAge >= 0 && age > d.MaxAge, d.MinFresh >= 0 && v.Fresh-age < d.MinFresh:
		return MustValidate
	case fresh:
		return Usable
	case v.Must:
		return MustValidate
	case age-v.Fresh < v.SWR && d.MaxAge < 0: // a request with max-age accepts no stale response (RFC 9111 §5.2.1.1)
		return StaleWhileRevalidate
	case d.MaxStale >= 0 && age-v.Fresh <= d.MaxStale:
		return Usable
	}
	return MustValidate
}

// CanServeOnError reports whether a response of the given age may be served after its revalidation failed (RFC 9111
// §4.2.4, RFC 5861 §4). gone is true if the origin was unreachable, and false if it returned a 5xx status.
//
// It ignores the request's directives, which are only preferences (RFC 9111 §5.2.1).
func (v *Cacheability) CanServeOnError(age time.Duration, gone bool) bool {
	switch {
	case v.NoCache:
		return false
	case age < v.Fresh: // fresh; only the request's directives forced the revalidation
		return true
	case v.Must:
		return false
	case v.SIE >= 0:
		return age-v.Fresh < v.SIE
	}
	return gone
}

// RequestDirectives are the Cache-Control directives of a request (RFC 9111 §5.2.1). Absent durations are -1.
type RequestDirectives struct {
	NoStore, NoCache, OnlyIfCached bool
	MaxAge, MinFresh, MaxStale     time.Duration
}

// DirectivesOf parses the Cache-Control header of a request, or Pragma if there is none.
func DirectivesOf(h http.Header) RequestDirectives {
	d := RequestDirectives{MaxAge: -1, MinFresh: -1, MaxStale: -1}
	lines := h["Cache-Control"]
	if len(lines) == 0 {
		if pragma := h["Pragma"]; len(pragma) > 0 {
			d.scanKeywords(strings.Join(pragma, ", "))
			d.NoStore, d.OnlyIfCached = false, false // Pragma defines only no-cache (RFC 9111 §5.4)
		}
		return d
	}
	header := strings.Join(lines, ", ")
	d.scanKeywords(header)
	given, err := parseDirectives(header, cacheobject.ParseRequestCacheControl)
	if err != nil {
		return d // ignore the durations of a malformed header
	}
	d.MaxAge, d.MinFresh, d.MaxStale = seconds(given.MaxAge), seconds(given.MinFresh), seconds(given.MaxStale)
	if given.MaxStaleSet {
		d.MaxStale = forever // max-stale without a value accepts any staleness
	}
	return d
}

// scanKeywords finds the directives that have no argument, even in a malformed header.
func (d *RequestDirectives) scanKeywords(header string) {
	for word := range strings.FieldsFuncSeq(stripQuoted(strings.ToLower(header)), isDelimiter) {
		switch word {
		case "no-store":
			d.NoStore = true
		case "no-cache":
			d.NoCache = true
		case "only-if-cached":
			d.OnlyIfCached = true
		}
	}
}
