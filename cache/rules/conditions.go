package rules

import (
	"net/http"
	"strings"
	"time"
)

// An outcome is what a request's conditions come to.
type preconditionResult uint8

const (
	proceed            preconditionResult = iota
	NotModified                           // 304
	PreconditionFailed                    // 412
)

// Conditions evaluates If-Match, If-None-Match, If-Modified-Since and
// If-Unmodified-Since of a GET or HEAD against a stored answer, in the order of
// RFC 9110 §13.2.2.
//
// They are about what would be a 2xx: of another status, proceed (RFC 9110
// §13.2.1). A cache need not heed If-Match and If-Unmodified-Since (RFC 9111
// §4.3.2): what is not fresh may fail them where the origin would not.
func EvaluatePreconditions(req, stored http.Header) preconditionResult {
	if lines := req["If-Match"]; len(lines) > 0 {
		if !isStar(lines) && !hasTag(lines, SingleValue(stored, "Etag"), StrongMatch) {
			return PreconditionFailed
		}
	} else if isModifiedAfter(req, stored) {
		return PreconditionFailed
	}
	if lines := req["If-None-Match"]; len(lines) > 0 {
		if isStar(lines) || hasTag(lines, SingleValue(stored, "Etag"), weakMatch) {
			return NotModified
		}
		return proceed
	}
	if isUnmodifiedSince(req, stored) {
		return NotModified
	}
	return proceed
}

// changedAfter reports whether If-Unmodified-Since fails (RFC 9110 §13.1.4).
func isModifiedAfter(req, stored http.Header) bool {
	since, ok := HeaderDate(req, "If-Unmodified-Since")
	if !ok {
		return false
	}
	changed, ok := HeaderDate(stored, "Last-Modified")
	return ok && changed.After(since)
}

// unchangedSince reports whether If-Modified-Since calls for a 304. What has no
// Last-Modified was made when it was sent (RFC 9111 §4.3.2).
func isUnmodifiedSince(req, stored http.Header) bool {
	since, ok := HeaderDate(req, "If-Modified-Since")
	if !ok {
		return false
	}
	name := "Last-Modified"
	if len(stored[name]) == 0 {
		name = "Date"
	}
	changed, ok := HeaderDate(stored, name)
	return ok && !changed.After(since)
}

// RangeHolds evaluates If-Range (RFC 9110 §13.1.5): whether the Range is to be
// heeded. It is if there is none.
func IfRangeMatches(req, stored http.Header) bool {
	if len(req["If-Range"]) == 0 {
		return true
	}
	given := strings.Trim(SingleValue(req, "If-Range"), " \t")
	if strings.HasPrefix(given, `"`) || strings.HasPrefix(given, "W/") {
		return StrongMatch(given, SingleValue(stored, "Etag"))
	}
	date, ok := parseHTTPDate(given)
	changed, strong := strongDate(stored)
	return ok && strong && date.Equal(changed)
}

// StrongValidator returns what an If-Range can be made of: a strong ETag, or a
// Last-Modified that is strong by RFC 9110 §8.8.2.2; "" for neither. Beside an
// ETag that is weak, a date is no use (RFC 9110 §13.1.5).
func StrongValidator(stored http.Header) string {
	if len(stored["Etag"]) > 0 {
		if etag := SingleValue(stored, "Etag"); StrongMatch(etag, etag) {
			return etag
		}
		return ""
	}
	if _, strong := strongDate(stored); strong {
		return SingleValue(stored, "Last-Modified")
	}
	return ""
}

// strongDate reads a Last-Modified. It is strong if it was a second ago when it
// was sent: the object cannot have changed twice in its second since.
func strongDate(stored http.Header) (changed time.Time, strong bool) {
	changed, ok := HeaderDate(stored, "Last-Modified")
	sent, dated := HeaderDate(stored, "Date")
	return changed, ok && dated && sent.Sub(changed) >= time.Second
}

// Validation returns the conditions that validate a stored answer (RFC 9111
// §4.3.1); nil if it has no validator.
func ConditionalHeader(stored http.Header) http.Header {
	var h http.Header
	if etag := SingleValue(stored, "Etag"); etag != "" {
		h = http.Header{"If-None-Match": {etag}}
	}
	if _, ok := HeaderDate(stored, "Last-Modified"); ok {
		if h == nil {
			h = http.Header{}
		}
		h["If-Modified-Since"] = []string{SingleValue(stored, "Last-Modified")}
	}
	return h
}
