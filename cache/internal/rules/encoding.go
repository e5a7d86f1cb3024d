package rules

import (
	"net/http"
	"slices"
	"strings"
)

// HasNoTransform reports whether Cache-Control forbids proxies to transform the content (RFC 9110 §7.7).
func HasNoTransform(h http.Header) bool {
	return slices.ContainsFunc(h["Cache-Control"], func(line string) bool {
		return strings.Contains(strings.ToLower(line), "no-transform")
	})
}

// IsIdentity reports whether a Content-Encoding value means no encoding.
func IsIdentity(coding string) bool { return coding == "" || strings.EqualFold(coding, "identity") }

// WeakenETag makes a strong ETag weak, as required when the content encoding changes (RFC 9110 §8.8.1).
func WeakenETag(h http.Header) {
	if etag := SingleValue(h, "Etag"); strings.HasPrefix(etag, `"`) {
		h["Etag"] = []string{"W/" + etag}
	}
}

// AddVaryAcceptEncoding adds Accept-Encoding to the Vary header unless it is already listed.
func AddVaryAcceptEncoding(h http.Header) {
	if names, _ := VaryOf(h); !slices.Contains(names, "Accept-Encoding") {
		h["Vary"] = append(slices.Clip(h["Vary"]), "Accept-Encoding")
	}
}
