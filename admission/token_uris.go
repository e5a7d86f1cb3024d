package admission

import (
	"strings"

	"weir/admission/credentials"
	"weir/proxy"
)

// needsTokenInURIs reports whether a cookie may not carry the token of g from the manifest that v requests to the files
// that it lists. A cookie for /hls/cam is not sent for /hls/cam-1.ts, and a forward auth service does not read it.
func needsTokenInURIs(v *proxy.Viewer, g *credentials.Grant) bool {
	return v.FlatStream != "" || g.IsForManifest() || g.IsPerRequest()
}

// reliesOnCookie reports whether the cookie carries the token of g from the manifest that v requests to its files.
func (m *middleware) reliesOnCookie(v *proxy.Viewer, g *credentials.Grant) bool {
	if m.cookie == "" || !fitsCookie(m.cookie, g.Token) {
		return false
	}
	return !needsTokenInURIs(v, g) && !hasAmbiguousEscapes(v, g.Path)
}

// Weir's ts.m3u8 is for televisions and set-top boxes, many of which keep no cookies. The files that it lists therefore
// get the token beside the cookie. They are known by their names, since an upper tier may have made them, and an
// origin's playlist may be called ts.m3u8 too.

// mayBeTVPlaylist reports whether a path may be that of ts.m3u8, of rewind.ts.m3u8, or of one of their playlists.
func mayBeTVPlaylist(path string) bool {
	return strings.HasSuffix(path, "/ts.m3u8") || strings.HasSuffix(path, ".ts.m3u8")
}

// isTVFile reports whether a path or URI names a playlist or segment that Weir's ts.m3u8 may list. A segment's name has
// those of two files and a counter, between dots.
func isTVFile(uri string) bool {
	name, _, _ := strings.Cut(uri, "?")
	name = name[strings.LastIndexByte(name, '/')+1:]
	if !strings.HasPrefix(name, "weir_") && !strings.HasPrefix(name, "film_") {
		return false
	}
	isSegment := strings.HasSuffix(name, ".ts") && strings.Count(name, ".") == 3
	return isSegment || strings.HasSuffix(name, ".vtt") || mayBeTVPlaylist(name)
}

// hasQueryToken reports whether the token that has authorized v came in its query.
func hasQueryToken(v *proxy.Viewer) bool {
	g, ok := v.Grant.(*credentials.Grant)
	if !ok || g == nil || g.Token == "" || v.Taken == nil {
		return false
	}
	return hasInQuery(v, v.Taken.Parameters, g.Token)
}
