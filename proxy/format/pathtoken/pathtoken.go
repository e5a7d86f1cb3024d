// Package pathtoken reads and writes URLs whose first path segment carries a token, as in
// /token=TOKEN/vod/film/index.m3u8. Players resolve relative URIs against such a URL, so those inherit the token.
package pathtoken

import (
	"net/url"
	"strings"
)

// Prefix starts the segment.
const Prefix = "/token="

// Segment returns the escaped segment for a token, with its leading slash. It returns "" for no token.
func Segment(token string) string {
	if token == "" {
		return ""
	}
	return Prefix + url.PathEscape(token)
}

// Cut splits the token off an escaped path, which may have a query. Without a whole segment, it returns "" and target.
func Cut(target string) (token, rest string) {
	after, ok := strings.CutPrefix(target, Prefix)
	end := strings.IndexAny(after, "/?")
	if !ok || end <= 0 || after[end] != '/' {
		return "", target
	}
	token, err := url.PathUnescape(after[:end])
	if err != nil {
		return "", target
	}
	return token, after[end:]
}

// Insert adds a token to the path of u, after base. That is the escaped path that a reverse proxy removes, or "".
func Insert(u *url.URL, base, token string) {
	u.RawPath = base + Segment(token) + strings.TrimPrefix(u.EscapedPath(), base)
	u.Path, _ = url.PathUnescape(u.RawPath) // its parts are valid
}

// Remove returns a URL without any such segment. A reverse proxy's prefix may precede one.
func Remove(link string) string {
	for {
		before, after, ok := strings.Cut(link, Prefix)
		if !ok {
			return link
		}
		end := strings.IndexAny(after, "/?#")
		if end < 0 {
			return before
		}
		link = before + after[end:]
	}
}
