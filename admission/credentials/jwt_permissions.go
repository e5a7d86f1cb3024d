package credentials

import (
	"encoding/json"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

// maxPermission is the maximum length of a permission's regular expression in bytes.
const maxPermission = 256

// mediaMTXPermissions holds the mediamtx_permissions claim of a JWT. read covers live streams and files; playback
// covers only recordings.
type mediaMTXPermissions struct{ read, playback, publish scopeUnion }

// publishAction is MediaMTX's name of the permission to publish, in a JWT and in a request to the auth hook.
const publishAction = "publish"

// A scopeIntersection covers the paths that both of its scopes cover.
type scopeIntersection [2]pathScope

func (s scopeIntersection) Allows(path string) bool { return s[0].Allows(path) && s[1].Allows(path) }

func (s scopeIntersection) allowsStream(stream, path string) bool {
	return s[0].allowsStream(stream, path) && s[1].allowsStream(stream, path)
}

// A scopeUnion covers the paths that any of its scopes covers.
type scopeUnion []pathScope

func (s scopeUnion) Allows(path string) bool {
	return slices.ContainsFunc(s, func(one pathScope) bool { return one.Allows(path) })
}

func (s scopeUnion) allowsStream(stream, path string) bool {
	return slices.ContainsFunc(s, func(one pathScope) bool { return one.allowsStream(stream, path) })
}

// allow reports whether the permissions cover v.Path. recorded is true if only the playback permission covers it, so
// that the content must be a recording and not live. Nil permissions allow everything.
func (p *mediaMTXPermissions) allow(v *proxy.Viewer) (ok, recorded bool) {
	if p == nil {
		return true, false
	}
	if path, is := playbackPath(v); is {
		return path != "" && p.playback.Allows(path), false
	}
	if v.Protocol != "http" {
		live := p.read.allowsStream(v.Path, v.Path)
		recorded = !live && p.playback.allowsStream(v.Path, v.Path)
		return live || recorded, recorded
	}
	if coversFile(p.read, v) {
		return true, false
	}
	recorded = p.playback.Allows(v.Path) && isRecordingFile(v.Path)
	return recorded, recorded
}

// playbackPath reports whether v is a request for MediaMTX's playback server, and returns the stream that its query
// names. The path is empty if it is invalid, and the request must then be refused.
func playbackPath(v *proxy.Viewer) (path string, is bool) {
	if v.Protocol != "http" || v.Path != "/get" && v.Path != "/list" {
		return "", false
	}
	query, _ := url.ParseQuery(v.Query) // ignore malformed pairs, as MediaMTX does
	names := query["path"]
	if len(names) == 0 {
		return "", false
	}
	path, _ = proxy.CleanPath((&url.URL{Path: names[0]}).EscapedPath())
	return path, true
}

// isRecordingFile reports whether path may be a single-file recording, as opposed to a playlist or segment. It may
// still be a live stream, which only the response header can show.
func isRecordingFile(path string) bool {
	return playlist.IsMediaFile(path) && !playlist.IsSegmentName(path) && !isStreamFile(path)
}

// parsePermissions parses an array of {action, path} objects, or a JSON string that contains one. Entries with other
// actions than read, playback and publish, or with invalid paths, allow nothing.
func parsePermissions(raw json.RawMessage) *mediaMTXPermissions {
	var text string
	if json.Unmarshal(raw, &text) == nil {
		raw = json.RawMessage(text)
	}
	allowed := &mediaMTXPermissions{}
	var list []struct{ Action, Path string }
	if json.Unmarshal(raw, &list) != nil {
		return allowed
	}
	for _, p := range list {
		s := parsePermission(p.Path)
		switch {
		case s == nil:
		case p.Action == "read":
			allowed.read = append(allowed.read, s)
		case p.Action == "playback":
			allowed.playback = append(allowed.playback, s)
		case p.Action == publishAction:
			allowed.publish = append(allowed.publish, s)
		}
	}
	return allowed
}

// parsePermission parses a MediaMTX permission path, which has no leading slash: empty for all paths, "~" followed by a
// regular expression, or a stream name. It returns nil if name is invalid.
func parsePermission(name string) pathScope {
	if name == "" {
		return PathPrefixes{"/"}
	}
	if expression, ok := strings.CutPrefix(name, "~"); ok {
		if len(expression) > maxPermission {
			return nil
		}
		if re, err := regexp.Compile(expression); err == nil {
			return streamRegexpScope{re}
		}
		return nil
	}
	clean, err := proxy.CleanPath(name)
	if err != nil || clean == "/" { // in MediaMTX, only the empty path means all paths
		return nil
	}
	return singleStreamScope(clean)
}

// A singleStreamScope is a scope that covers one stream, and the playlists and segments in its folder.
type singleStreamScope string

func (s singleStreamScope) Allows(p string) bool {
	return p == string(s) || path.Dir(p) == string(s) && isStreamFile(p)
}

func (s singleStreamScope) allowsStream(stream, _ string) bool { return stream == string(s) }

// A streamRegexpScope is a scope that covers the streams whose names match a regular expression, and their playlists
// and segments. Names are matched without the leading slash.
type streamRegexpScope struct{ *regexp.Regexp }

func (s streamRegexpScope) Allows(p string) bool {
	if s.MatchString(strings.TrimPrefix(p, "/")) {
		return true
	}
	dir := path.Dir(p)
	return isStreamFile(p) && dir != "/" && s.MatchString(strings.TrimPrefix(dir, "/"))
}

func (s streamRegexpScope) allowsStream(stream, _ string) bool {
	return s.MatchString(strings.TrimPrefix(stream, "/"))
}
