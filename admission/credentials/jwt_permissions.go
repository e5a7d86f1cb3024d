package credentials

import (
	"encoding/json"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/playlist"
)

// maxPermission is the longest regular expression of a permission, in bytes.
const maxPermission = 256

// permissions are what MediaMTX's claim allows. read opens live streams, and any file that
// may belong to one; playback opens recordings only.
type mediaMTXPermissions struct{ read, playback scopeUnion }

// scopes allow what any one of them allows.
type scopeUnion []pathScope

func (s scopeUnion) Allows(path string) bool {
	for _, one := range s {
		if one.Allows(path) {
			return true
		}
	}
	return false
}

func (s scopeUnion) allowsStream(stream, path string) bool {
	return slices.ContainsFunc(s, func(one pathScope) bool { return one.allowsStream(stream, path) })
}

// allow reports whether a viewer may have what they ask for, and whether only if it turns
// out to be a recording. Nil permissions allow all.
func (p *mediaMTXPermissions) allow(v *proxy.Viewer) (ok, recorded bool) {
	if p == nil {
		return true, false
	}
	if path, is := playbackPath(v); is {
		return path != "" && p.playback.Allows(path), false
	}
	if v.Protocol == "rtsp" {
		live := p.read.allowsStream(v.Path, v.Path)
		recorded = !live && p.playback.allowsStream(v.Path, v.Path)
		return live || recorded, recorded
	}
	if p.read.Allows(v.Path) {
		return true, false
	}
	recorded = p.playback.Allows(v.Path) && isRecordingFile(v.Path)
	return recorded, recorded
}

// archived is the path whose recordings a request wants from MediaMTX's playback server;
// is reports whether it is such a request. The path is "" if it is one that proxy.CleanPath
// refuses: nobody may have that.
func playbackPath(v *proxy.Viewer) (path string, is bool) {
	if v.Protocol != "http" || v.Path != "/get" && v.Path != "/list" {
		return "", false
	}
	query, _ := url.ParseQuery(v.Query) // as that server does, which ignores what is malformed
	names := query["path"]
	if len(names) == 0 {
		return "", false
	}
	path, _ = proxy.CleanPath((&url.URL{Path: names[0]}).EscapedPath())
	return path, true
}

// whole reports whether a path may be a recording in one file: it is no playlist, and no
// piece of a stream. Whether it has an end, the answer tells.
func isRecordingFile(path string) bool {
	return playlist.IsMediaFile(path) && !playlist.IsSegmentName(path) && !isStreamFile(path)
}

// parsePermissions reads an array of {action, path}, or a string of JSON with
// one. What cannot be read allows nothing: other actions than to watch, a path
// or an expression that is not one.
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
		}
	}
	return allowed
}

// parsePermission reads a path as MediaMTX writes it, without the slash at its
// beginning: "" for all, "~" and a regular expression, or the name of a stream.
func parsePermission(name string) pathScope {
	if name == "" {
		return PathPrefixes{"/"}
	}
	if expression, ok := strings.CutPrefix(name, "~"); ok {
		if len(expression) > maxPermission {
			return nil
		}
		if re, err := regexp.Compile(expression); err == nil {
			return streamPattern{re}
		}
		return nil
	}
	clean, err := proxy.CleanPath(name)
	if err != nil || clean == "/" { // MediaMTX says "all" in one way only
		return nil
	}
	return streamName(clean)
}

// A named stream is that path, and the files of its HLS.
type streamName string

func (n streamName) Allows(p string) bool {
	return p == string(n) || path.Dir(p) == string(n) && isStreamFile(p)
}

func (n streamName) allowsStream(stream, _ string) bool { return stream == string(n) }

// matching are the streams whose names without the first slash match, and the
// files of their HLS.
type streamPattern struct{ *regexp.Regexp }

func (m streamPattern) Allows(p string) bool {
	if m.MatchString(strings.TrimPrefix(p, "/")) {
		return true
	}
	dir := path.Dir(p)
	return isStreamFile(p) && dir != "/" && m.MatchString(strings.TrimPrefix(dir, "/"))
}

func (m streamPattern) allowsStream(stream, _ string) bool {
	return m.MatchString(strings.TrimPrefix(stream, "/"))
}
