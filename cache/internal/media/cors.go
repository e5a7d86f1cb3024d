package media

import (
	"maps"
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"weir/cache/internal/rules"
)

// The edge sets the CORS headers of media responses itself; see package cors. Storing the origin server's
// headers would create a cache variant per embedding site.
var (
	corsAny     = []string{"*"}
	corsExposed = []string{"Content-Length, Content-Range, Date, Age, Cache-Status"}
	corsMethods = []string{"GET, HEAD, OPTIONS"}
	corsMaxAge  = []string{"86400"}
)

// AllowCORS sets the headers that let pages from any origin read a response.
func AllowCORS(h http.Header) {
	h["Access-Control-Allow-Origin"] = corsAny
	h["Access-Control-Expose-Headers"] = corsExposed
}

// StripCORS removes the CORS headers from a response, and Origin from its Vary header.
func StripCORS(h http.Header) {
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "Access-Control-") })
	names, all := rules.VaryOf(h)
	if i := slices.Index(names, "Origin"); i >= 0 && !all {
		names = slices.Delete(names, i, i+1)
		delete(h, "Vary")
		if len(names) > 0 {
			h["Vary"] = []string{strings.Join(names, ", ")}
		}
	}
}

// SetPreflightHeaders sets the headers that allow what a CORS preflight request asks for, for all sites.
func SetPreflightHeaders(h, request http.Header) {
	AllowCORS(h)
	h["Access-Control-Allow-Methods"] = corsMethods
	h["Access-Control-Max-Age"] = corsMaxAge
	if fields := request["Access-Control-Request-Headers"]; len(fields) == 1 && isHeaderNameList(fields[0]) {
		h["Access-Control-Allow-Headers"] = fields
		h["Vary"] = []string{"Access-Control-Request-Headers"}
	}
}

// isHeaderNameList reports whether list is a comma-separated list of plain header names.
func isHeaderNameList(list string) bool {
	for name := range strings.SplitSeq(list, ",") {
		name = textproto.TrimString(name)
		if name == "" || strings.ContainsFunc(name, func(r rune) bool {
			return r != '-' && r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
		}) {
			return false
		}
	}
	return true
}

// ReflectsOrigin reports whether a response allows one specific CORS origin (WHATWG Fetch). Such responses often lack
// Vary: Origin.
func ReflectsOrigin(h http.Header) bool {
	v := h.Get("Access-Control-Allow-Origin")
	return v != "" && v != "*"
}
