package credentials

import (
	"net/url"
	"path"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

// The scope of a stream token has one path on each line, in which # stands for a number. Each opens a stream, or a file
// and those below it. An origin's files may have any names, so a manifest passes on tokens for those that it lists.

// RedirectToken returns the token with which v plays at another edge, or "". That of a user opens only the requested
// stream, which is known once a mode has taken the request.
func (g *Grant) RedirectToken(v *proxy.Viewer) string {
	if g.issueToken == nil || g.stream != "" {
		return g.Token
	}
	scope := redirectScope(v)
	if scope == "" || scope == "/" {
		return ""
	}
	return g.issueToken(scope)
}

// redirectScope returns what v needs in order to play at another edge, or "" if it requests no stream.
func redirectScope(v *proxy.Viewer) string {
	hasOwnFolder := strings.HasPrefix(v.Route.Suffix, "/") || manifest.IsUnnamed(v.Path)
	switch {
	case v.Route.Kind == proxy.RouteChannelList, v.Route.Kind == proxy.RouteFolderList:
		return ""
	case v.Route.Exists && v.Route.Kind != proxy.RouteVOD:
		return v.Route.Stream
	case v.Protocol != "http" || !playlist.Of(v.Path).IsManifest():
		return v.Path
	case hasOwnFolder && path.Dir(v.Path) != "/":
		return v.Path + "\n" + path.Dir(v.Path)
	}
	name := manifest.TrimExt(v.Path) // the other edge may serve NAME.m3u8 as the stream NAME
	return v.Path + "\n" + name + "\n" + name + "-#.ts"
}

func (g *Grant) hasInScope(stream string) bool {
	return slices.Contains(strings.Split(g.stream, "\n"), stream)
}

func (g *Grant) opensFile(file string) bool {
	return slices.ContainsFunc(strings.Split(g.stream, "\n"), func(pattern string) bool {
		before, after, isNumbered := strings.Cut(pattern, "#")
		rest, hasPrefix := strings.CutPrefix(file, before)
		number, hasSuffix := strings.CutSuffix(rest, after)
		isMatch := isNumbered && hasPrefix && hasSuffix
		return isMatch && strings.Trim(number, "0123456789") == "" || pathrule.IsUnder(file, pattern)
	})
}

// IsForManifest reports whether g is that of a stream token for an origin's manifest, whose URIs need TokenFor.
func (g *Grant) IsForManifest() bool {
	first, _, _ := strings.Cut(g.stream, "\n")
	return playlist.Of(first).IsManifest()
}

// TokenFor returns the token for URIs of the manifest at a path, if g IsForManifest.
func (g *Grant) TokenFor(name string, uris ...string) string {
	var scope []string
	for _, uri := range uris {
		if u, err := (&url.URL{Path: name}).Parse(uri); err == nil && uri != "" {
			scope = append(scope, u.Path)
		}
	}
	if !slices.ContainsFunc(scope, func(file string) bool { return !g.opensFile(file) }) {
		return g.Token
	}
	slices.Sort(scope[1:]) // a manifest stays first
	return g.issueToken(strings.Join(slices.Compact(scope), "\n"))
}

// TokenForMPD returns the token for all URIs of an MPD, which depend on its BaseURLs.
func (g *Grant) TokenForMPD(name string, text []byte) string {
	if !g.IsForManifest() {
		return g.Token
	}
	d, err := playlist.ReadMPD(text)
	if err != nil {
		return g.Token
	}
	uris := []string{url.PathEscape(path.Base(name))} // its Location
	for _, t := range d.Tracks {
		uris = append(uris, t.Init, t.Expand("%23"))
		for _, uri := range t.Segments {
			if before, after := search.CutNumber(uri); len(t.Segments) > 1 {
				uri = before + "%23" + after
			}
			uris = append(uris, uri)
		}
	}
	return g.TokenFor(name, uris...)
}
