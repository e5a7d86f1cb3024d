package rules

import (
	"net/http"
	"slices"
	"strings"

	"weir/proxy/traffic/manifest"
)

// HasNoTransform reports whether Cache-Control forbids proxies to transform the content (RFC 9110 §7.7).
func HasNoTransform(h http.Header) bool {
	return slices.ContainsFunc(h["Cache-Control"], func(line string) bool {
		return strings.Contains(strings.ToLower(line), "no-transform")
	})
}

// CanDecode reports whether Decode supports a Content-Encoding.
func CanDecode(coding string) bool { return manifest.CanDecode(coding) }

// IsIdentity reports whether a Content-Encoding value means no encoding.
func IsIdentity(coding string) bool { return coding == "" || strings.EqualFold(coding, "identity") }

// Decode decodes a playlist body. ok is false if the encoding is unsupported, the data is corrupt, or the text
// exceeds playlist.MaxSize.
func Decode(body []byte, coding string) (text []byte, ok bool) { return manifest.Decode(body, coding) }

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
