// Package manifesturi replaces the URIs in HLS playlists and DASH MPDs, and leaves all other bytes as they are.
package manifesturi

import (
	"bytes"
	"strings"
)

// ReplaceInHLS returns whole lines of a playlist (RFC 8216) with each URI replaced.
func ReplaceInHLS(playlist []byte, replace func(uri string) string) []byte {
	var b bytes.Buffer
	b.Grow(len(playlist) + len(playlist)/2)
	for line := range strings.Lines(string(playlist)) {
		text := strings.TrimRight(line, "\r\n")
		b.WriteString(replaceInLine(text, replace))
		b.WriteString(line[len(text):])
	}
	return b.Bytes()
}

func replaceInLine(line string, replace func(string) string) string {
	attribute := "URI"
	switch {
	case line == "", strings.HasPrefix(line, "\ufeff#"):
		return line
	case line[0] != '#':
		return replace(line)
	case !strings.HasPrefix(line, "#EXT"):
		return line
	case strings.HasPrefix(line, "#EXT-X-CONTENT-STEERING:"):
		attribute = "SERVER-URI"
	}
	begin := attributeIndex(line, attribute)
	if begin < 0 {
		return line
	}
	length := strings.IndexByte(line[begin:], '"')
	if length < 0 {
		return line
	}
	return line[:begin] + replace(line[begin:begin+length]) + line[begin+length:]
}

// attributeIndex returns the offset of the quoted value of an attribute in a playlist tag (RFC 8216 §4.2), or -1.
func attributeIndex(line, name string) int {
	quoted := false
	for i := range len(line) {
		switch {
		case line[i] == '"':
			quoted = !quoted
		case quoted || line[i] != ':' && line[i] != ',':
		case strings.HasPrefix(strings.TrimLeft(line[i+1:], " "), name+`="`):
			return i + 1 + strings.Index(line[i+1:], `"`) + 1
		}
	}
	return -1
}

// MayNameHost reports whether a player could resolve uri to another host than that of its base URL.
func MayNameHost(uri string) bool {
	hasVariable := strings.Contains(uri, "{$")
	return hasVariable || strings.HasPrefix(uri, "//") || strings.ContainsFunc(uri, isUnsafeInURI) || hasScheme(uri)
}

// hasScheme reports whether uri may begin with a scheme (RFC 3986 §3.1). Any colon in the first segment counts.
func hasScheme(uri string) bool {
	i := strings.IndexAny(uri, ":/?#")
	return i >= 0 && uri[i] == ':'
}

// isUnsafeInURI reports whether some players drop r or treat it as a slash, which could turn a path into a host name.
func isUnsafeInURI(r rune) bool { return r <= ' ' || r == '\\' }
