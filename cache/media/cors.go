package media

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"weir/cache/rules"
)

// Players on other sites' pages ask with an Origin. The edge answers for media
// by itself, the same for all: an answer for each site would be a variant for
// each site.
var (
	corsAny     = []string{"*"}
	corsExposed = []string{"Content-Length, Content-Range, Date, Age, Cache-Status"}
	corsMethods = []string{"GET, HEAD, OPTIONS"}
	corsMaxAge  = []string{"86400"}
)

// Expose lets pages of all sites read an answer.
func AllowCORS(h http.Header) {
	h["Access-Control-Allow-Origin"] = corsAny
	h["Access-Control-Expose-Headers"] = corsExposed
}

// Unsite takes out of an answer what it says to one site.
func StripCORS(h http.Header) {
	for name := range h {
		if strings.HasPrefix(name, "Access-Control-") {
			delete(h, name)
		}
	}
	names, all := rules.VaryOf(h)
	if i := slices.Index(names, "Origin"); i >= 0 && !all {
		names = slices.Delete(names, i, i+1)
		delete(h, "Vary")
		if len(names) > 0 {
			h["Vary"] = []string{strings.Join(names, ", ")}
		}
	}
}

// Preflight answers what a browser asks before it asks for media with fields of
// its own. It is false if the request is none.
func Preflight(w http.ResponseWriter, request http.Header) bool {
	if request["Origin"] == nil || request["Access-Control-Request-Method"] == nil {
		return false
	}
	h := w.Header()
	AllowCORS(h)
	h["Access-Control-Allow-Methods"] = corsMethods
	h["Access-Control-Max-Age"] = corsMaxAge
	if fields := request["Access-Control-Request-Headers"]; len(fields) == 1 && isHeaderNameList(fields[0]) {
		h["Access-Control-Allow-Headers"] = fields
		h["Vary"] = []string{"Access-Control-Request-Headers"}
	}
	w.WriteHeader(http.StatusNoContent)
	return true
}

// fieldNames reports whether a list has nothing but names of fields.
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

// Reflects reports whether an answer is for pages of one origin (WHATWG Fetch,
// CORS): such as forget to say that it varies by that.
func ReflectsOrigin(h http.Header) bool {
	v := h.Get("Access-Control-Allow-Origin")
	return v != "" && v != "*"
}
