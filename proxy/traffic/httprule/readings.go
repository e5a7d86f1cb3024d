package httprule

import (
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"weir/proxy/config/pathrule"
)

// Origins get a path as the viewer wrote it, and may take it for another file than the canonical path names. Each
// such path is a reading. The options that refuse requests judge them all.

// maxReadings bounds the work for one path. A path with more readings is refused.
const maxReadings = 32

// maxExtensions bounds the extensions that are removed from a stream's name. Each server of a chain may remove one.
const maxExtensions = 4

// StreamOf returns NAME for a path such as NAME.flv, which is an output of that stream here and at many origins, and
// otherwise "". It stands in for a proxy.Resolver where there is no splitter.
func StreamOf(p string) string {
	ext := path.Ext(p)
	stream := strings.TrimSuffix(p, ext)
	if !slices.Contains(outputExtensions, strings.ToLower(ext)) || strings.HasSuffix(stream, "/") {
		return ""
	}
	return stream
}

var outputExtensions = []string{".m3u8", ".flv", ".ts", ".m3u", ".aac", ".mp3", ".opus"}

// streamOfSegment returns NAME for a path such as NAME-12.ts, as nginx-rtmp and SRS name segments, and otherwise "". A
// rule for NAME-12 shows that this is a stream of its own.
func (s *Set) streamOfSegment(p string) string {
	ext := path.Ext(p)
	numbered := strings.TrimSuffix(p, ext)
	stream, isNumbered := strings.CutSuffix(strings.TrimRight(numbered, "0123456789"), "-")
	if !isNumbered || !slices.Contains(segmentExtensions, strings.ToLower(ext)) {
		return ""
	}
	if _, isStream := s.answering.Get(pathrule.Prefix(numbered)); isStream || strings.HasSuffix(stream, "/") {
		return ""
	}
	return stream
}

// segmentExtensions include that of the keys, which are numbered like segments.
var segmentExtensions = []string{".ts", ".m4s", ".m4v", ".m4a", ".key"}

// rewrites are what some servers do to a decoded path. A chain of servers may do several, in any order.
var rewrites = []func(string) string{
	decode,
	func(p string) string { return cutSegments(p, ";") }, // servlet containers
	func(p string) string { return cutAt(p, ";") },
	func(p string) string { return cutAt(p, "?#\x00") }, // a proxy that passes the decoded path on
	asOnWindows,
	withoutHost,
}

// readingsOf returns the readings of a path, or nil if there are too many. escaped is the path as received, or empty.
// buf is an empty slice with room for the one reading of a plain path.
func readingsOf(buf []string, canonical, escaped string) []string {
	if HasOneReading(canonical, escaped) {
		return append(buf, canonical)
	}
	all := []string{canonical}
	add := func(p string) {
		if p != "" && !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	add(decode(escaped))
	add(decode(cutSegments(escaped, ";"))) // a parameter may have an encoded slash
	add(decode(slashKeeper.Replace(escaped)))
	for i := 0; i < len(all); i++ {
		if len(all) > maxReadings {
			return nil
		}
		for _, rewrite := range rewrites {
			add(rewrite(all[i]))
		}
	}
	for i, p := range all {
		all[i] = path.Clean("/" + p)
	}
	return all
}

// HasOneReading reports whether every origin takes a path for the same file. escaped is the path as received.
func HasOneReading(canonical, escaped string) bool { return isPlain(canonical) && isPlain(escaped) }

// isPlain reports whether no rewrite changes p.
func isPlain(p string) bool {
	hasFinalDot := strings.HasSuffix(p, ".") || strings.Contains(p, "./")
	return !hasFinalDot && !strings.ContainsAny(p, "%;?#: ") && !strings.HasPrefix(p, "//")
}

var (
	spaceRemover = strings.NewReplacer(" ", "", "\t", "", "\r", "", "\n", "")
	slashKeeper  = strings.NewReplacer("%2F", "%252F", "%2f", "%252f")
	escape       = regexp.MustCompile(`%([uU]00)?[[:xdigit:]]{2}`) // IIS has the longer form
)

// decode is a percent-decoder that leaves invalid escapes as they are.
func decode(p string) string {
	return escape.ReplaceAllStringFunc(p, func(s string) string {
		b, _ := url.PathUnescape("%" + s[len(s)-2:]) // it has two hex digits
		return b
	})
}

func cutAt(s, delimiters string) string {
	if i := strings.IndexAny(s, delimiters); i >= 0 {
		return s[:i]
	}
	return s
}

func cutSegments(p, delimiters string) string {
	segments := strings.Split(p, "/")
	for i, s := range segments {
		segments[i] = cutAt(s, delimiters)
	}
	return strings.Join(segments, "/")
}

// ignoredByWindows matches the end of a name that has dots, spaces, or an NTFS stream as in a.txt::$DATA.
var ignoredByWindows = regexp.MustCompile(`([^./])(?:[. ]+|::?\$[^/]*)(/|$)`)

func asOnWindows(p string) string {
	return ignoredByWindows.ReplaceAllString(strings.ReplaceAll(p, `\`, "/"), "$1$2")
}

// withoutHost reads //a/b as the path /b at the host a.
func withoutHost(p string) string {
	if !strings.HasPrefix(p, "//") {
		return p
	}
	_, rest, _ := strings.Cut(strings.TrimLeft(p, "/"), "/")
	return "/" + rest
}

// fold returns the same text for paths that differ only in case, in Unicode form, or as for S3 in a + for a space.
func fold(p string) string {
	if strings.ContainsFunc(p, func(r rune) bool { return r > '~' }) {
		p = strings.ToUpper(norm.NFC.String(p)) // some letters, such as the long s, meet only in upper case
	}
	return strings.ReplaceAll(strings.ToLower(p), "+", " ")
}
