package admission

import (
	"math"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/format/manifesturi"
)

// A tokenNeed describes a URI of a manifest, as far as that decides which viewers need their token in it. It is the
// same for all viewers, so templates can hold it.
type tokenNeed struct {
	scheme, host string // of an absolute URL, as written; the scheme may be empty
	climb        int    // how many folders a relative URI goes up, or toRoot
	isForTV      bool   // see isTVFile
}

// A tokenAudience is a viewer for which URIs get a token.
type tokenAudience struct {
	*proxy.Viewer
	hasCookie bool // it carries the token to all but the files for televisions
}

// toRoot is the climb of a URI that begins with a slash.
const toRoot = math.MaxInt32

// maxHost is the most bytes that the host and port of an edge can have.
const maxHost = 260

// needOf describes a URI. ok is false if it gets no token, because it is not clear which host a player would ask.
func needOf(uri string) (n tokenNeed, ok bool) {
	if uri == "" {
		return n, false
	}
	if !manifesturi.MayNameHost(uri) {
		return tokenNeed{climb: climbOf(uri), isForTV: isTVFile(uri)}, true
	}
	scheme, rest, _ := strings.Cut(uri, "//")
	host, path, hasPath := strings.Cut(rest, "/")
	scheme = strings.ToLower(scheme)
	isHTTP := scheme == "" || scheme == "http:" || scheme == "https:"
	isPlain := hasPath && !manifesturi.MayNameHost("./"+host+"/"+path)
	return tokenNeed{scheme: strings.TrimSuffix(scheme, ":"), host: host}, isHTTP && isPlain && isHostLength(host)
}

func isHostLength(host string) bool { return host != "" && len(host) <= maxHost }

// climbOf returns tokenNeed.climb. Browsers also take %2e for a dot (URL Standard §4.1).
func climbOf(uri string) (climb int) {
	if strings.HasPrefix(uri, "/") {
		return toRoot
	}
	if !strings.Contains(uri, "..") && !strings.Contains(uri, "%") {
		return 0
	}
	path, _, _ := strings.Cut(uri, "?")
	level := 0
	for segment := range strings.SplitSeq(strings.ReplaceAll(strings.ToLower(path), "%2e", "."), "/") {
		switch segment {
		case ".", "":
		case "..":
			level--
		default:
			level++
		}
		climb = max(climb, -level)
	}
	return climb
}

// below returns the need of a URI that is resolved against a base URL.
func (n tokenNeed) below(base tokenNeed) tokenNeed {
	switch {
	case n.host != "":
		return n
	case base.host != "":
		return base
	}
	n.climb = int(min(int64(n.climb)+int64(base.climb), toRoot))
	return n
}

// isFor reports whether a player that has requested the manifest as v would request the URI at this edge, and without
// its token.
func (n tokenNeed) isFor(v tokenAudience) bool {
	switch {
	case v.hasCookie:
		return n.isForTV
	case n.host != "":
		return v.IsOwnOrigin(n.scheme, n.host)
	case v.PathToken == "": // players drop the query when they resolve a URI
		return true
	case n.climb == 0:
		return false
	}
	path, _, _ := strings.Cut(v.Target, "?")
	return n.climb >= strings.Count(path, "/")
}

// replaceURIs replaces the URIs that may need a token, in a playlist (RFC 8216) or an MPD (ISO/IEC 23009-1 §5.3.9).
func replaceURIs(text []byte, isMPD bool, replace func(uri string, n tokenNeed) string) []byte {
	var base tokenNeed
	inBase := func(uri string) string {
		if n, ok := needOf(uri); ok {
			return replace(uri, n.below(base))
		}
		return uri
	}
	if !isMPD {
		return manifesturi.ReplaceInHLS(text, inBase)
	}
	base, ok := baseOfMPD(text)
	if !ok {
		return text
	}
	return manifesturi.ReplaceInMPD(text, func(uri string, _ manifesturi.Base) string {
		if isFolder(uri) { // its query would not be inherited
			return uri
		}
		return inBase(uri)
	})
}

func isFolder(uri string) bool { return strings.HasSuffix(uri, "/") }

// baseOfMPD returns the need that the BaseURLs of an MPD give all its URIs, as if each applied to all. ok is false if
// they may name more than one host.
func baseOfMPD(mpd []byte) (base tokenNeed, ok bool) {
	switch manifesturi.BaseOf(string(mpd)) {
	case manifesturi.Document:
		return base, true
	case manifesturi.SameHost:
		manifesturi.ReplaceInMPD(mpd, func(uri string, _ manifesturi.Base) string {
			if n, ok := needOf(uri); ok && isFolder(uri) {
				base = n.below(base)
			}
			return uri
		})
		return base, true
	}
	rest := manifesturi.ReplaceInMPD(mpd, func(uri string, _ manifesturi.Base) string {
		n, ok := needOf(uri)
		if !ok || n.host == "" || (base.host != "" && n != base) {
			return uri
		}
		base = n
		return "/"
	})
	return base, manifesturi.BaseOf(string(rest)) != manifesturi.Foreign
}

// maxNeeds bounds the result of needsOf.
const maxNeeds = 8

// needsOf returns the distinct needs of a manifest's URIs that a token in the path or a cookie may not meet. If there
// are too many, one that a token in the path never meets stands in for the rest.
func needsOf(text []byte, isMPD bool) (all []tokenNeed) {
	replaceURIs(text, isMPD, func(uri string, n tokenNeed) string {
		if len(all) >= maxNeeds {
			n = tokenNeed{climb: toRoot, isForTV: n.isForTV}
		}
		if n != (tokenNeed{}) && !slices.Contains(all, n) {
			all = append(all, n.clone())
		}
		return uri
	})
	return all
}

// clone returns n without references to its manifest.
func (n tokenNeed) clone() tokenNeed {
	n.scheme, n.host = strings.Clone(n.scheme), strings.Clone(n.host)
	return n
}
