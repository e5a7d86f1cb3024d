package admission

import (
	"path"
	"strings"

	"weir/admission/credentials"
	"weir/proxy"
)

// needsTokenInURIs reports whether a cookie may not carry the token of g from the manifest that v requests to the files
// that it lists. A cookie for /hls/cam is not sent for /hls/cam-1.ts, and a forward auth service does not read it.
func needsTokenInURIs(v *proxy.Viewer, g *credentials.Grant) bool {
	return v.FlatStream != "" || g.IsForManifest() || g.IsPerRequest() || isTVPlaylist(v)
}

// Weir's ts.m3u8 is for televisions and set-top boxes, many of which keep no cookies. Its playlists therefore carry
// their token on, even if other playlists rely on the cookie.

const (
	tvIndexName   = "ts.m3u8"
	ownFilePrefix = "weir_" // of the files that the splitter's playlists list, also at an upper tier
)

// isTVPlaylist reports whether v requests ts.m3u8 or one of its playlists. The stream may not have been opened yet.
func isTVPlaylist(v *proxy.Viewer) bool {
	name := path.Base(v.Path)
	return name == tvIndexName || (strings.HasSuffix(name, "."+tvIndexName) && isOwnFile(v))
}

// isTVFile is like isTVPlaylist, and includes the segments.
func isTVFile(v *proxy.Viewer) bool {
	isSegment := strings.HasSuffix(v.Path, ".ts") || strings.HasSuffix(v.Path, ".vtt")
	return v.Protocol == "http" && ((isSegment && isOwnFile(v)) || isTVPlaylist(v))
}

func isOwnFile(v *proxy.Viewer) bool {
	isPackaged := v.Route.Kind == proxy.RouteSegmented || v.Route.Kind == proxy.RouteVOD
	return isPackaged && (v.Route.Exists || strings.HasPrefix(path.Base(v.Path), ownFilePrefix))
}

// hasQueryToken reports whether the token that has authorized v came in its query.
func hasQueryToken(v *proxy.Viewer) bool {
	g, ok := v.Grant.(*credentials.Grant)
	if !ok || g == nil || g.Token == "" || v.Taken == nil {
		return false
	}
	return hasInQuery(v, v.Taken.Parameters, g.Token)
}
