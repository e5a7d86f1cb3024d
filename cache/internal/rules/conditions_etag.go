package rules

import (
	"net/http"
	"strings"
)

// isStar reports whether a header's value is "*".
func isStar(lines []string) bool { return len(lines) == 1 && strings.Trim(lines[0], " \t") == "*" }

// hasTag reports whether any entity tag in a header's lines matches etag.
func hasTag(lines []string, etag string, match func(a, b string) bool) bool {
	for _, line := range lines {
		for tag, rest := nextTag(line); tag != ""; tag, rest = nextTag(rest) {
			if match(tag, etag) {
				return true
			}
		}
	}
	return false
}

// nextTag splits the first entity tag, which may contain commas, off a list (RFC 9110 §8.8.3). tag is "" at the end of
// the list. An unquoted tag extends to the next comma: some origins omit the quotes, and clients echo what they
// received.
func nextTag(list string) (tag, rest string) {
	list = strings.TrimLeft(list, ", \t")
	quoted := strings.TrimPrefix(list, "W/")
	if strings.HasPrefix(quoted, `"`) {
		if end := strings.IndexByte(quoted[1:], '"'); end >= 0 {
			n := len(list) - len(quoted) + end + 2
			return list[:n], list[n:]
		}
	}
	tag, rest, _ = strings.Cut(list, ",")
	return strings.TrimRight(tag, " \t"), rest
}

// weakMatch implements the weak comparison of entity tags (RFC 9110 §8.8.3.2).
func weakMatch(a, b string) bool {
	return a != "" && strings.TrimPrefix(a, "W/") == strings.TrimPrefix(b, "W/")
}

// SameVersion reports whether the validators of a 304 response identify the stored response (RFC 9111 §4.3.4).
func SameVersion(update, stored http.Header) bool {
	if etag, old := update.Get("Etag"), stored.Get("Etag"); etag != "" && old != "" {
		return weakMatch(etag, old)
	}
	return !HeaderDiffers(update, stored, "Last-Modified")
}

// StrongMatch implements the strong comparison of entity tags (RFC 9110 §8.8.3.2). Unquoted tags never match.
func StrongMatch(a, b string) bool {
	return a == b && len(a) >= 2 && a[0] == '"' && strings.IndexByte(a[1:], '"') == len(a)-2
}

// HeaderDiffers reports whether a and b both have the named header, with different values.
func HeaderDiffers(a, b http.Header, name string) bool {
	return a.Get(name) != "" && b.Get(name) != "" && a.Get(name) != b.Get(name)
}

// isUnquoted reports whether the value of an ETag header lacks its quotes, and is not marked weak.
func isUnquoted(etag string) bool {
	return etag != "" && !strings.Contains(etag, `"`) && !strings.HasPrefix(etag, "W/")
}
