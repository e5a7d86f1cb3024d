package admission

import (
	"html"
	"regexp"
	"strings"
)

// carryMPD is carry for a manifest of DASH (ISO/IEC 23009-1 §5.3.9). One that may resolve its URIs against another host is left
// alone as a whole.
func addTokenToMPD(manifest []byte, name, token string) []byte {
	text := string(manifest)
	for _, elsewhere := range []string{"BaseURL", "xml:base", "<!DOCTYPE"} {
		if strings.Contains(text, elsewhere) {
			return manifest
		}
	}
	return []byte(mpdURI.ReplaceAllStringFunc(text, func(attribute string) string {
		begin := strings.IndexAny(attribute, `"'`) + 1
		uri := html.UnescapeString(attribute[begin : len(attribute)-1])
		return attribute[:begin] + html.EscapeString(withToken(uri, name, token)) + attribute[len(attribute)-1:]
	}))
}

// mpdURI is an attribute that names files.
var mpdURI = regexp.MustCompile(`\s(?:media|initialization|sourceURL|index)\s*=\s*(?:"[^"]*"|'[^']*')`)
