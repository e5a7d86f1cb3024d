package hls

import (
	"bytes"
	"html"
	"regexp"
	"strings"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
)

// playerQuery returns the query that the URIs in a file need for v, or "" if they are right as they are. The playlists
// of a feed have no credential, because other viewers and edges read them too.
func (s *server) playerQuery(v *proxy.Viewer, k live.StreamKey, name string) string {
	if !k.HasCredential() || v.Peer || !isPlaylist(name) {
		return ""
	}
	return s.Feeds.CredentialOf(v, k).Key().OriginQuery()
}

// encodeFor is gzipCache.encode with the result of playerQuery.
func (c *gzipCache) encodeFor(a *hls.Response, name, acceptEncoding, query string) encodedResponse {
	if query == "" {
		return c.encode(a, name, acceptEncoding)
	}
	return new(gzipPlaylistHistory).encode(withQuery(a, name, query), acceptEncoding)
}

var segmentTemplate = regexp.MustCompile(`( (?:initialization|media)="[^"?]*)[^"]*`)

// withQuery returns a copy of a playlist or MPD in which all URIs have the given query.
func withQuery(a *hls.Response, name, query string) *hls.Response {
	query = "?" + strings.ReplaceAll(query, `"`, "%22")
	text, own := bytes.Join(a.Pieces, nil), *a
	if name == manifestName {
		escaped := strings.ReplaceAll(html.EscapeString(query), "$", "$$$$") // for the template, and for ReplaceAll
		own.Pieces = [][]byte{segmentTemplate.ReplaceAll(text, []byte("${1}"+escaped))}
		return &own
	}
	b := make([]byte, 0, 2*len(text))
	for line := range bytes.Lines(text) {
		start, end := findURI(line)
		file, _, _ := bytes.Cut(line[start:end], []byte("?"))
		b = append(b, line[:start+len(file)]...)
		if len(file) > 0 {
			b = append(b, query...)
		}
		b = append(b, line[end:]...)
	}
	own.Pieces = [][]byte{b}
	return &own
}

// findURI returns the position of the URI in a line of a playlist, or zeros. It skips those of a source's date ranges,
// which lead to other servers.
func findURI(line []byte) (start, end int) {
	if line[0] != '#' {
		return 0, len(bytes.TrimSpace(line))
	}
	_, rest, _ := bytes.Cut(line, []byte(`URI="`))
	size := bytes.IndexByte(rest, '"')
	if size < 0 || !bytes.HasPrefix(rest, []byte(hls.Prefix)) {
		return 0, 0
	}
	start = len(line) - len(rest)
	return start, start + size
}
