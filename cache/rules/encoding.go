package rules

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"slices"
	"strings"

	"weir/proxy/playlist"
)

// Fixed reports whether nobody on the way may change how an answer is written (RFC 9110
// §7.7).
func HasNoTransform(h http.Header) bool {
	for _, line := range h["Cache-Control"] {
		if strings.Contains(strings.ToLower(line), "no-transform") {
			return true
		}
	}
	return false
}

// Legible reports whether the edge can read a Content-Encoding.
func CanDecode(coding string) bool {
	return IsIdentity(coding) || strings.EqualFold(coding, "gzip") || strings.EqualFold(coding, "x-gzip")
}

// PlainCoding reports whether a Content-Encoding is none.
func IsIdentity(coding string) bool { return coding == "" || strings.EqualFold(coding, "identity") }

// Decoded returns the text of a body; not ok if it is of an unknown coding, broken, or
// too long.
func Decode(body []byte, coding string) (text []byte, ok bool) {
	if IsIdentity(coding) || !CanDecode(coding) {
		return body, CanDecode(coding)
	}
	z, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, false
	}
	text, err = io.ReadAll(io.LimitReader(z, playlist.MaxSize+1))
	return text, err == nil && len(text) <= playlist.MaxSize
}

// Weaken makes an ETag one of the same text in another coding (RFC 9110 §8.8.1).
func WeakenETag(h http.Header) {
	if etag := SingleValue(h, "Etag"); strings.HasPrefix(etag, `"`) {
		h["Etag"] = []string{"W/" + etag}
	}
}

// VariesByCoding says that others may get another coding.
func AddVaryAcceptEncoding(h http.Header) {
	if names, _ := VaryOf(h); !slices.Contains(names, "Accept-Encoding") {
		h["Vary"] = append(slices.Clip(h["Vary"]), "Accept-Encoding")
	}
}
