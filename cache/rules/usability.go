package rules

import (
	"net/http"
	"strings"
	"time"

	"github.com/pquerna/cachecontrol/cacheobject"
)

// A Usability is how an object may be used that was found for a request.
type Usability uint8

const (
	MustValidate         Usability = iota // only after the origin has validated it
	StaleWhileRevalidate                  // at once, while it is validated in the background (RFC 5861 §3)
	Usable                                // at once
)

// Usability says how an object of this age may be used (RFC 9111 §4.2, §5.2.1.1-4).
func (v *Verdict) Usability(age time.Duration, d Directives) Usability {
	fresh := age < v.Fresh
	if fresh && v.Immutable && d.MaxAge == 0 { // a reload: RFC 8246 §2. With no-cache the viewer insists (§2.1)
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
	case age-v.Fresh < v.SWR && d.MaxAge < 0: // viewers who name a max-age want nothing stale: RFC 9111 §5.2.1.1
		return StaleWhileRevalidate
	case d.MaxStale >= 0 && age-v.Fresh <= d.MaxStale:
		return Usable
	}
	return MustValidate
}

// OnError says whether an object of this age may be used although it is spent,
// because the origin cannot be reached (gone) or answers 500, 502, 503 or 504
// (RFC 9111 §4.2.4, RFC 5861 §4).
//
// What a viewer asks for is a preference (RFC 9111 §5.2.1) and does not stand in
// the way: an old picture is better than none.
func (v *Verdict) CanServeOnError(age time.Duration, gone bool) bool {
	switch {
	case v.NoCache:
		return false
	case age < v.Fresh: // spent for this viewer only
		return true
	case v.Must:
		return false
	case v.SIE >= 0:
		return age-v.Fresh < v.SIE
	}
	return gone
}

// Directives are a request's (RFC 9111 §5.2.1). Durations are -1 if not said.
type Directives struct {
	NoStore, NoCache, OnlyIfCached bool
	MaxAge, MinFresh, MaxStale     time.Duration
}

// DirectivesOf reads a request's Cache-Control, or its Pragma if there is none.
func DirectivesOf(h http.Header) Directives {
	d := Directives{MaxAge: -1, MinFresh: -1, MaxStale: -1}
	lines := h["Cache-Control"]
	if len(lines) == 0 {
		if pragma := h["Pragma"]; len(pragma) > 0 {
			d.scanKeywords(strings.Join(pragma, ", "))
			d.NoStore, d.OnlyIfCached = false, false // Pragma knows no-cache only: RFC 9111 §5.4
		}
		return d
	}
	header := strings.Join(lines, ", ")
	d.scanKeywords(header)
	given, err := parseDirectives(header, cacheobject.ParseRequestCacheControl)
	if err != nil {
		return d // what cannot be read limits nothing
	}
	d.MaxAge, d.MinFresh, d.MaxStale = seconds(given.MaxAge), seconds(given.MinFresh), seconds(given.MaxStale)
	if given.MaxStaleSet {
		d.MaxStale = forever // however stale
	}
	return d
}

// skim finds what has no argument; see policy.skim.
func (d *Directives) scanKeywords(header string) {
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
