package rules

import (
	"net/http"
	"strings"
	"time"
)

// A preconditionResult is the result of evaluating a request's conditional headers.
type preconditionResult uint8

const (
	proceed            preconditionResult = iota
	NotModified                           // 304
	PreconditionFailed                    // 412
)

// EvaluatePreconditions evaluates If-Match, If-None-Match, If-Modified-Since and If-Unmodified-Since of a GET or HEAD
// request against a stored response, in the order of RFC 9110 §13.2.2.
//
// Call it only for 2xx responses (RFC 9110 §13.2.1). A cache need not evaluate If-Match and If-Unmodified-Since (RFC
// 9111 §4.3.2): an outdated copy can fail them where the origin would not.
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

// isModifiedAfter reports whether If-Unmodified-Since fails (RFC 9110 §13.1.4).
func isModifiedAfter(req, stored http.Header) bool {
	since, ok := HeaderDate(req, "If-Unmodified-Since")
	if !ok {
		return false
	}
	changed, ok := HeaderDate(stored, "Last-Modified")
	return ok && changed.After(since)
}

// isUnmodifiedSince reports whether If-Modified-Since calls for a 304. Without Last-Modified, it uses the Date header
// (RFC 9111 §4.3.2).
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

// IfRangeMatches reports whether the Range header applies, because If-Range is absent or matches the stored response
// (RFC 9110 §13.1.5).
func IfRangeMatches(req, stored http.Header) bool {
	if len(req["If-Range"]) == 0 {
		return true
	}
	given := strings.Trim(SingleValue(req, "If-Range"), " \t")
	if strings.HasPrefix(given, `"`) || strings.HasPrefix(given, "W/") {
		return StrongMatch(given, SingleValue(stored, "Etag"))
	}
	if isUnquoted(given) && given == SingleValue(stored, "Etag") {
		return StrongValidator(stored) != ""
	}
	date, ok := parseHTTPDate(given)
	changed, strong := strongDate(stored)
	return ok && strong && date.Equal(changed)
}

// StrongValidator returns a value for If-Range: a strong ETag, or a Last-Modified date that is strong by RFC 9110
// §8.8.2.2. It returns "" if there is neither. A date must not be used if there is a weak ETag (RFC 9110 §13.1.5).
// An unquoted ETag, as from Azure Blob Storage, is no entity tag, and counts as absent.
func StrongValidator(stored http.Header) string {
	if etag := SingleValue(stored, "Etag"); len(stored["Etag"]) > 0 && !isUnquoted(etag) {
		if StrongMatch(etag, etag) {
			return etag
		}
		return ""
	}
	if _, strong := strongDate(stored); strong {
		return SingleValue(stored, "Last-Modified")
	}
	return ""
}

// strongDate parses Last-Modified. The date is strong if it is at least a second before Date, because the file then
// cannot have changed again within the same second.
func strongDate(stored http.Header) (changed time.Time, strong bool) {
	changed, ok := HeaderDate(stored, "Last-Modified")
	sent, dated := HeaderDate(stored, "Date")
	return changed, ok && dated && sent.Sub(changed) >= time.Second
}

// ConditionalHeader returns the request headers that revalidate a stored response (RFC 9111 §4.3.1), or nil if it has
// no validator.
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
