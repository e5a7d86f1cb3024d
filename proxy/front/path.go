package front

import (
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"weir/proxy"
)

// cleanPath returns the path that viewers are checked by, and the one that is
// asked for: origins tell a folder from a file by the slash at its end.
func cleanPath(escaped string) (viewer, asked string, err error) {
	if isCanonical(escaped) {
		return strings.TrimSuffix(escaped, "/"), escaped, nil
	}
	asked, err = proxy.CleanHTTPPath(escaped)
	if viewer = asked; viewer != "/" {
		viewer = strings.TrimSuffix(viewer, "/")
	}
	return viewer, asked, err
}

// guarded is how a viewer's path goes upstream (proxy.RawPath) once the gate has let them in.
// Some servers take what follows two slashes at the beginning for the name of a host: who has
// shown credentials for one path would get another one by them.
func upstreamPath(raw, path string, v *proxy.Viewer) string {
	if !needsSlashGuard(v, raw) {
		return raw
	}
	return proxy.RawPath(&url.URL{RawPath: "/" + leadingSlashes.ReplaceAllString(raw, "")}, path)
}

func needsSlashGuard(v *proxy.Viewer, raw string) bool {
	return v.Taken != nil && len(leadingSlashes.FindString(raw)) > 1
}

// firstSlashes are those before the first name of a path, encoded ones too.
var leadingSlashes = regexp.MustCompile(`^(/|%2[Ff])+`)

// canonical reports at a glance that proxy.CleanPath would change nothing but
// the slash at the end; false is no answer.
func isCanonical(path string) bool {
	if len(path) < 2 || len(path) > 1024 || path[0] != '/' {
		return false
	}
	start := true // of a segment
	for i := 1; i < len(path); i++ {
		switch x := path[i]; {
		case byteClasses[x]&inSegment != 0 || x == '.' && !start:
			start = false
		case x == '/' && !start:
			start = true
		default:
			return false
		}
	}
	return true
}

// misread reports whether a path is refused only for how its letters are written. In other
// character sets than UTF-8 a name may look like an attack, which is held against nobody.
func isLegacyEncoding(path string) bool {
	if utf8.ValidString(path) {
		return false
	}
	_, err := proxy.CleanPath((&url.URL{Path: maskNonASCII(path)}).EscapedPath())
	return err == nil
}

// spelled is a path with an x for each letter that is not ASCII. The second byte of one may be a
// backslash, as in Shift JIS, but never a slash or a dot.
func maskNonASCII(path string) string {
	b := make([]byte, 0, len(path))
	for i := 0; i < len(path); i++ {
		if path[i] < utf8.RuneSelf {
			b = append(b, path[i])
			continue
		}
		b = append(b, 'x')
		if i+1 < len(path) && path[i+1] >= '@' {
			i++
		}
	}
	return string(b)
}
