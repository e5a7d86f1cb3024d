package rules

import (
	"maps"
	"net/http"
	"net/textproto"
	"slices"
	"strings"
)

// unstoredHeaders are the hop-by-hop headers (RFC 9110 §7.6.1, RFC 9111 §3.1) and those that are generated for each
// response.
var unstoredHeaders = []string{
	"Connection", "Proxy-Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
	"Proxy-Authenticate", "Proxy-Authentication-Info", "Proxy-Authorization",
	"Age", "Content-Length", "Content-Range",
}

// protectedHeaders are kept even if Connection lists them, which RFC 9110 §7.6.1 forbids. The cache needs them to
// identify and validate the response.
var protectedHeaders = []string{
	"Accept-Ranges", "Cache-Control", "Cdn-Cache-Control", "Date", "Etag", "Expires", "Last-Modified", "Location",
	"Vary", "Via",
}

// Storable returns a copy of the response headers without Age, Content-Length, Content-Range and the hop-by-hop headers
// (RFC 9111 §3.1).
func Storable(h http.Header) http.Header {
	kept := h.Clone()
	if kept == nil {
		kept = http.Header{}
	}
	Strip(kept)
	return kept
}

// Strip is like Storable, but modifies h in place.
func Strip(h http.Header) {
	for name := range Members(h["Connection"]) {
		name = textproto.CanonicalMIMEHeaderKey(name)
		if !slices.Contains(protectedHeaders, name) && !strings.HasPrefix(name, "Content-") {
			delete(h, name)
		}
	}
	for _, name := range unstoredHeaders {
		delete(h, name)
	}
}

// Freshened returns the headers of a stored response updated from a 304 (RFC 9111 §3.2). It keeps Content-Encoding,
// which describes the stored bytes.
func Freshened(stored, update http.Header) http.Header {
	fresh, updated := Storable(stored), Storable(update)
	delete(updated, "Content-Encoding")
	maps.Copy(fresh, updated)
	return fresh
}

// Members yields the non-empty members of a comma-separated header (RFC 9110 §5.6.1). It does not handle quoted
// strings.
func Members(lines []string) func(yield func(string) bool) {
	return func(yield func(string) bool) {
		for _, line := range lines {
			for member := range strings.SplitSeq(line, ",") {
				if member = textproto.TrimString(member); member != "" && !yield(member) {
					return
				}
			}
		}
	}
}

// TagsOf returns the purge tags in Surrogate-Key and Cache-Tag, sorted and without duplicates.
func TagsOf(h http.Header) []string {
	tags := slices.Collect(Members(h["Cache-Tag"]))
	for _, line := range h["Surrogate-Key"] {
		tags = append(tags, strings.Fields(line)...)
	}
	slices.Sort(tags)
	return slices.Compact(tags)
}
