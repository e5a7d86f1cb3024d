package passthrough

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/format/sdp"
)

// maxLearnedURLs limits each list of base and control URLs that an origin can add to a stream.
const maxLearnedURLs = 64

var errURL = errors.New("URL does not belong to the stream")

// A urlMapper translates the URLs of one stream between the viewer and the origin.
//
// If both use the same path, the viewer's URLs pass through verbatim, because Digest authentication covers the request
// URL. Otherwise the viewer's path is replaced with the path and query of the link.
//
// It works on raw strings, because suffixes such as a trailing slash or an unusual escape must reach the origin exactly
// as it wrote them. It is safe for concurrent use.
type urlMapper struct {
	scheme, authority string // from the viewer's URL; empty if the viewer sends bare paths
	path              string // in canonical form
	rawPath           string // path with the viewer's escaping
	query             string // query of the viewer's first request

	originScheme string
	origin       string // scheme and authority of the origin
	originPath   string // escaped as in the link
	originClean  string // originPath in canonical form
	originQuery  string // includes the "?"; empty if the link has no query
	mapped       bool

	mu          sync.Mutex
	style       controlURLStyle
	prefixes    []string            // canonical paths that belong to the stream, including all subpaths
	bases       []string            // canonical parent paths; below them, only controls belong to the stream
	controls    []string            // relative control URLs, with a leading slash
	controlURLs []controlURLMapping // tracks that the viewer knows by an earlier origin's URLs
}

// A controlURLStyle is the way an origin combines a track's control URL with the stream's query.
type controlURLStyle int

const (
	queryFirst controlURLStyle = iota // /cam?channel=1/trackID=0
	trackFirst                        // /cam/trackID=0?channel=1
	noQuery                           // /cam/trackID=0
)

// newURLMapper returns a mapper between the viewer's request URL, whose canonical path is path, and the origin's URL
// link.
func newURLMapper(request, path string, link *url.URL) *urlMapper {
	u := &urlMapper{
		path:         path,
		originScheme: link.Scheme,
		origin:       (&url.URL{Scheme: link.Scheme, Host: link.Host}).String(),
		originPath:   link.EscapedPath(),
	}
	u.originClean = canonical(strings.TrimSuffix(u.originPath, "/"))
	if link.RawQuery != "" {
		u.originQuery = "?" + strings.ReplaceAll(link.RawQuery, " ", "%20")
	}
	u.mapped = link.User != nil || link.RawQuery != "" || u.originClean != path
	scheme, authority, rest, _ := splitURL(request)
	u.scheme, u.authority = scheme, authority
	head, _, query, ok := cutAfterPath(rest, path)
	if !ok {
		head = (&url.URL{Path: path}).EscapedPath()
	}
	u.rawPath = head
	query, _, _ = sdp.SplitTrack(strings.TrimPrefix(query, "?"))
	u.query = strings.TrimSuffix(query, "/")
	return u
}

// toOrigin translates the URL of a viewer's request for the origin. It returns a *proxy.Refusal if s is not an RTSP URL
// or lies outside the stream.
func (u *urlMapper) toOrigin(s string) (string, error) {
	if s == "*" {
		return s, nil
	}
	if origin, ok := u.aliasToOrigin(s); ok {
		return origin, nil
	}
	scheme, authority, rest, ok := splitURL(s)
	path, err := proxy.CleanPath(pathOf(rest))
	if err != nil || !ok && !strings.HasPrefix(s, "/") || !u.contains(path) {
		return "", &proxy.Refusal{Reason: proxy.BadRequest, Err: errURL}
	}
	out := u.origin + u.restToOrigin(rest, path)
	if !u.mapped && authority != "" {
		if !strings.EqualFold(scheme, u.originScheme) {
			scheme = u.originScheme
		}
		out = scheme + "://" + authority + rest
	}
	if hasIllegalChars(s + out) {
		return "", &proxy.Refusal{Reason: proxy.BadRequest, Err: errURL}
	}
	return out, nil
}

// hasIllegalChars reports whether url contains spaces or control characters, which would break a request line or
// header.
func hasIllegalChars(url string) bool {
	return strings.ContainsFunc(url, func(r rune) bool { return r <= ' ' || r == 0x7f })
}

// restToOrigin translates the path and query of a viewer's URL.
func (u *urlMapper) restToOrigin(rest, path string) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, tail, query, ok := cutAfterPath(rest, u.path)
	if !u.mapped || !ok || u.isLearned(path) {
		return rest
	}
	if u.originQuery == "" {
		return joinPath(u.originPath, tail) + query
	}
	after, ok := strings.CutPrefix(query, "?"+u.query)
	if !ok || after != "" && after[0] != '/' {
		after = trackSuffix(query)
	}
	tail += after
	switch {
	case tail == "" || u.style == queryFirst:
		return u.originPath + u.originQuery + tail
	case u.style == trackFirst:
		return joinPath(u.originPath, tail) + u.originQuery
	default:
		return joinPath(u.originPath, tail)
	}
}

// toViewer translates an absolute RTSP URL from the origin for the viewer, and returns any other text unchanged. It
// replaces every authority with the edge's, because origins behind NAT advertise private addresses.
func (u *urlMapper) toViewer(s string) string {
	_, _, rest, ok := splitURL(s)
	if !ok {
		return s
	}
	if viewer, ok := u.aliasToViewer(s); ok {
		return viewer
	}
	if u.mapped {
		rest = u.restToViewer(rest)
	}
	if u.authority != "" {
		return u.scheme + "://" + u.authority + rest
	}
	if !strings.HasPrefix(rest, "/") {
		rest = "/" + rest
	}
	return rest
}

// restToViewer translates the path and query of an origin's URL. It removes the link's query, which may contain a
// password.
func (u *urlMapper) restToViewer(rest string) string {
	_, tail, query, ok := cutAfterPath(rest, u.originClean)
	switch {
	case !ok && u.originQuery == "":
		return rest
	case !ok:
		return pathOf(rest) + trackSuffix(rest[len(pathOf(rest)):])
	case u.originQuery == "":
		return joinPath(u.rawPath, tail) + query
	}
	after, same := strings.CutPrefix(query, u.originQuery)
	if same = same && (after == "" || after[0] == '/'); !same {
		after = trackSuffix(query)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case tail == "" && after != "":
		u.style = queryFirst
	case tail != "" && same:
		u.style = trackFirst
	case tail != "" && query == "":
		u.style = noQuery
	}
	return joinPath(u.rawPath, tail+after)
}

// contains reports whether a canonical path belongs to the stream: it is the stream's path, lies below it, or was
// learned from the origin.
func (u *urlMapper) contains(path string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return pathrule.IsUnder(path, u.path) || u.isLearned(path) || slices.Contains(u.bases, path)
}

// owns reports whether a request without a session refers to this stream: p is the stream's path or was learned from
// the origin. Unlike contains, it rejects other subpaths, which are separate streams that admission control has not
// authorized.
func (u *urlMapper) owns(p string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if p == u.path || u.isLearned(p) || slices.Contains(u.bases, p) {
		return true
	}
	return slices.ContainsFunc(u.controls, func(c string) bool { return pathrule.IsUnder(p, joinPath(u.path, c)) })
}

// isLearned reports whether path lies under a base or control URL that the origin announced outside the stream's own
// path. u.mu must be held.
func (u *urlMapper) isLearned(path string) bool {
	if slices.ContainsFunc(u.prefixes, func(p string) bool { return pathrule.IsUnder(path, p) }) {
		return true
	}
	for _, base := range u.bases {
		if slices.ContainsFunc(u.controls, func(c string) bool { return pathrule.IsUnder(path, joinPath(base, c)) }) {
			return true
		}
	}
	return false
}

// learn records a base or control URL from the origin, so that requests for it count as part of the stream. If the URL
// is a parent of the stream's path, other paths below it do not count, because some servers use their root as the base.
func (u *urlMapper) learn(originURL string) {
	_, _, rest, ok := splitURL(originURL)
	path, err := proxy.CleanPath(pathOf(rest))
	if err != nil || !ok && !strings.HasPrefix(rest, "/") || pathrule.IsUnder(path, u.originClean) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if pathrule.IsUnder(u.originClean, path) {
		u.bases = appendLearned(u.bases, path)
		return
	}
	u.prefixes = appendLearned(u.prefixes, path)
	if stream, _, ok := sdp.SplitTrack(path); ok { // proxy.RequestTarget strips the track in the same way
		u.bases = appendLearned(u.bases, canonical(stream))
	}
}

// absoluteControl makes an SDP control attribute an absolute URL if it starts with the stream's path at the origin, and
// returns any other unchanged. Players get such a control wrong. ffmpeg appends it to the base URL, which repeats the
// path. Players that follow RFC 3986 would request the origin's path instead of the edge's.
func (u *urlMapper) absoluteControl(control string) string {
	isInStream := strings.HasPrefix(control, "/") && pathrule.IsUnder(canonical(pathOf(control)), u.originClean)
	if isInStream && u.originClean != "/" {
		return u.origin + control
	}
	return control
}

// learnControl records an absolute or relative control URL from the SDP.
func (u *urlMapper) learnControl(control string) {
	_, _, rest, absolute := splitURL(control)
	path, err := proxy.CleanPath(pathOf(rest))
	if err != nil || control == "*" {
		return
	}
	if absolute || strings.HasPrefix(control, "/") {
		if !pathrule.IsUnder(path, u.originClean) {
			u.learn(control)
			return
		}
		path = strings.TrimPrefix(path, strings.TrimSuffix(u.originClean, "/"))
	}
	if path == "" || path == "/" {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.controls = appendLearned(u.controls, path)
}

func appendLearned(list []string, s string) []string {
	if slices.Contains(list, s) || len(list) == maxLearnedURLs {
		return list
	}
	return append(list, s)
}

// splitURL splits an absolute RTSP URL. authority excludes any credentials, and rest is the verbatim remainder. For any
// other text, ok is false and rest is all of s.
func splitURL(s string) (scheme, authority, rest string, ok bool) {
	scheme, after, found := strings.Cut(s, "://")
	ok = found && slices.ContainsFunc([]string{"rtsp", "rtsps", "rtspu"}, func(k string) bool {
		return strings.EqualFold(k, scheme)
	})
	if !ok {
		return "", "", s, false
	}
	i := strings.IndexAny(after, "/?#")
	if i < 0 {
		i = len(after)
	}
	return scheme, after[strings.LastIndexByte(after[:i], '@')+1 : i], after[i:], true
}

// cutAfterPath splits rest, a path and query, after the prefix whose canonical form is path.
func cutAfterPath(rest, path string) (head, tail, query string, ok bool) {
	escaped := pathOf(rest)
	n := headLen(escaped, path)
	if canonical(escaped[:n]) != path {
		return "", "", "", false
	}
	return escaped[:n], escaped[n:], rest[len(escaped):], true
}

// headLen returns the length of the prefix of escaped that has as many segments as path. Segments that CleanPath drops
// are not counted.
func headLen(escaped, path string) (n int) {
	for want := countSegments(path); want > 0 && n < len(escaped); {
		segment, _, _ := strings.Cut(escaped[n+1:], "/")
		end := n + 1 + len(segment)
		want -= countSegments(escaped[n:end])
		n = end
	}
	return n
}

func countSegments(path string) (n int) {
	for s := range strings.SplitSeq(path, "/") {
		if s != "" && s != "." && !strings.EqualFold(s, "%2e") {
			n++
		}
	}
	return n
}

// pathOf returns rest without its query and fragment.
func pathOf(rest string) string {
	if i := strings.IndexAny(rest, "?#"); i >= 0 {
		return rest[:i]
	}
	return rest
}

// canonical is like proxy.CleanPath, but returns an invalid path unchanged, because configured URLs may be unusual.
func canonical(escaped string) string {
	if p, err := proxy.CleanPath(escaped); err == nil {
		return p
	}
	return escaped
}

// joinPath appends tail to path without doubling the slash between them.
func joinPath(path, tail string) string {
	if strings.HasPrefix(tail, "/") {
		path = strings.TrimSuffix(path, "/")
	}
	return path + tail
}

// trackSuffix returns the track suffix or trailing slash that a player has appended to a query, or "".
func trackSuffix(query string) string {
	rest, _, _ := sdp.SplitTrack(query)
	if rest == query && strings.HasSuffix(query, "/") {
		return "/"
	}
	return query[len(rest):]
}
