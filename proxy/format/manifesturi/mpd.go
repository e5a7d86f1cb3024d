package manifesturi

import (
	"html"
	"regexp"
	"strings"
)

// A Base says what a relative URI is resolved against (ISO/IEC 23009-1 §5.6). If several apply, the greatest counts.
type Base uint8

// The bases.
const (
	Page     Base = iota // for Location: the URL of the manifest, but in Video.js that of the web page
	Document             // the URL of the manifest
	SameHost             // a BaseURL on the host of the manifest
	Foreign              // a BaseURL that may be on another host
)

// The first submatch of these is a URL or a URL template, between two delimiters.
var (
	baseURL       = regexp.MustCompile(`<BaseURL(?:\s+[\w:]+="[^"]*")*\s*(>[^<]*<)/BaseURL>`)
	location      = regexp.MustCompile(`<Location(?:\s[^>]*)?(>[^<]*<)/Location>`)
	patchLocation = regexp.MustCompile(`<PatchLocation(?:\s[^>]*)?(>[^<]*<)/`)
	patchedURL    = regexp.MustCompile(`<(?:add|replace)\s[^>]*` + patchedNode + `[^>]*(>[^<]+<)/`)
	urlAttribute  = regexp.MustCompile(`\s(?:media|initialization|sourceURL|index|xlink:href)\s*=\s*("[^"]*"|'[^']*')`)
)

// patchedNode matches the end of a selector for a URL in an MPD patch (RFC 5261 §4.1).
const patchedNode = `(?:(?:Location|BaseURL)(?:\[\d+\])?(?:/text\(\))?|@(?:media|initialization|sourceURL|index))["']`

// levels are the start tags of the nested elements that can have a BaseURL. It precedes the elements of the next level.
var levels = []string{"<Period", "<AdaptationSet", "<Representation"}

// ReplaceInMPD returns an MPD with each URL and URL template replaced. base is the one that applies in the result.
func ReplaceInMPD(mpd []byte, replace func(uri string, base Base) string) []byte {
	text := replaceMatches(string(mpd), location, Page, replace)
	text = replaceMatches(text, patchLocation, Document, replace)
	text, _ = replaceInElement(text, levels, Document, replace)
	return []byte(text)
}

// DropLocation returns an MPD without its Location element, if it has only one and isRedundant accepts its URL.
func DropLocation(mpd []byte, isRedundant func(uri string) bool) []byte {
	all := location.FindAllSubmatch(mpd, 2)
	if len(all) == 1 && isRedundant(decode(string(all[0][1]))) {
		return location.ReplaceAll(mpd, nil)
	}
	return mpd
}

// IsPatch reports whether a name or media type is that of an MPD patch (ISO/IEC 23009-1 §5.15).
func IsPatch(path, mediaType string) bool {
	return strings.HasSuffix(path, ".mpp") || strings.HasPrefix(mediaType, "application/dash-patch+xml")
}

// ReplaceInPatch is ReplaceInMPD for an MPD patch. Its URLs are resolved against the MPD, which it does not name, so
// their base is at least SameHost.
func ReplaceInPatch(patch []byte, replace func(uri string, base Base) string) []byte {
	inMPD := func(uri string, base Base) string { return replace(uri, max(base, SameHost)) }
	return ReplaceInMPD([]byte(replaceMatches(string(patch), patchedURL, SameHost, replace)), inMPD)
}

// replaceInElement also returns the greatest Base within the element, because a BaseURL applies to inherited templates.
func replaceInElement(text string, below []string, base Base, replace func(string, Base) string) (string, Base) {
	tag, parts := "", []string{text}
	if len(below) > 0 {
		tag, parts = below[0], strings.Split(text, below[0])
	}
	parts[0] = replaceMatches(parts[0], baseURL, base, replace)
	base = max(base, BaseOf(parts[0]))
	greatest := base
	for i := 1; i < len(parts); i++ {
		var within Base
		parts[i], within = replaceInElement(parts[i], below[1:], base, replace)
		greatest = max(greatest, within)
	}
	parts[0] = replaceMatches(parts[0], urlAttribute, greatest, replace)
	return strings.Join(parts, tag), greatest
}

// BaseOf returns the greatest Base that a piece of an MPD sets. XML that could hide a host counts as Foreign.
func BaseOf(text string) Base {
	matches := baseURL.FindAllStringSubmatch(text, -1)
	hasUnmatched := strings.Count(text, "BaseURL") != 2*len(matches)
	if hasUnmatched || strings.Contains(text, "xml:base") || strings.Contains(text, "<!DOCTYPE") {
		return Foreign
	}
	base := Document
	for _, m := range matches {
		if MayNameHost(decode(m[1])) {
			return Foreign
		}
		base = SameHost
	}
	return base
}

func replaceMatches(text string, pattern *regexp.Regexp, base Base, replace func(string, Base) string) string {
	var b strings.Builder
	copied := 0
	for _, m := range pattern.FindAllStringSubmatchIndex(text, -1) {
		old := decode(text[m[2]:m[3]])
		if uri := replace(old, base); uri != old {
			b.WriteString(text[copied : m[2]+1])
			b.WriteString(html.EscapeString(uri))
			copied = m[3] - 1
		}
	}
	return b.String() + text[copied:]
}

// decode returns the URL between the first and the last byte of delimited.
func decode(delimited string) string {
	return html.UnescapeString(strings.TrimSpace(delimited[1 : len(delimited)-1]))
}
