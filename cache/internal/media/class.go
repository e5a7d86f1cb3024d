// Package media has the caching rules for HLS and DASH that go beyond HTTP. It classifies files (FileClass), chooses
// their lifetimes (AdjustVerdict), summarizes playlists and MPDs (PlaylistSummary), and tracks each stream's segments,
// progress and restarts (StreamTracker).
package media

import (
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"weir/proxy/format/playlist"
)

// A FileClass is the role of a file in HLS or DASH playback.
type FileClass uint8

const (
	Other FileClass = iota
	Multivariant
	LivePlaylist
	VODPlaylist
	LiveMPD
	StaticMPD
	Segment       // also partial segments, init segments and whole media files
	EncryptionKey // keys and DRM licenses
)

// ClassOfPath guesses the class of a file from its name. It assumes that playlists and MPDs are live.
func ClassOfPath(name string) FileClass { return OfKind(playlist.Of(name)) }

// OfKind converts a playlist.Kind to a FileClass.
func OfKind(k playlist.Kind) FileClass {
	switch k {
	case playlist.Playlist:
		return LivePlaylist
	case playlist.MPD:
		return LiveMPD
	case playlist.Segment, playlist.Part, playlist.Init, playlist.Caption, playlist.Numbered, playlist.Download:
		return Segment
	case playlist.Key:
		return EncryptionKey
	}
	return Other
}

// Classify returns the class of a response from its Content-Type, or else from its name. Only Parse can distinguish
// live, VOD and multivariant playlists.
func Classify(name string, h http.Header) FileClass {
	byName := ClassOfPath(name)
	if byName == EncryptionKey {
		return EncryptionKey // the name wins, because a key cached by mistake would be served to every viewer
	}
	full, _, err := mime.ParseMediaType(h.Get("Content-Type"))
	if err != nil && full == "" {
		return byName
	}
	if k := playlist.OfType(full); k != playlist.Unknown {
		return OfKind(k)
	}
	// The type is generic (application/octet-stream, binary/octet-stream, text/plain) or wrong: system MIME tables map
	// .ts to Qt translation files.
	return byName
}

// ParseBlockingReload parses the LL-HLS directives _HLS_msn, _HLS_part and _HLS_skip. ok is false if the query is not a
// blocking playlist reload. part is -1 if absent.
func ParseBlockingReload(query string) (msn int64, part int, skip string, ok bool) {
	if !strings.Contains(query, "_HLS_") { // the common case
		return 0, -1, "", false
	}
	q, err := url.ParseQuery(query)
	skip = q.Get("_HLS_skip")
	if err != nil || !q.Has("_HLS_msn") {
		return 0, -1, skip, false
	}
	n, err := strconv.ParseUint(q.Get("_HLS_msn"), 10, 53)
	if err != nil {
		return 0, -1, skip, false
	}
	if !q.Has("_HLS_part") {
		return int64(n), -1, skip, true
	}
	p, err := strconv.ParseUint(q.Get("_HLS_part"), 10, 31)
	if err != nil {
		return 0, -1, skip, false
	}
	return int64(n), int(p), skip, true
}

var classNames = map[FileClass]string{Other: "other", Multivariant: "multivariant playlist",
	LivePlaylist: "live playlist", VODPlaylist: "playlist",
	LiveMPD: "live MPD", StaticMPD: "MPD", Segment: "segment", EncryptionKey: "key"}

// String returns the name of the class in the admin API.
func (c FileClass) String() string { return classNames[c] }

// IsManifest reports whether the class is an HLS playlist or a DASH MPD.
func (cl FileClass) IsManifest() bool { return cl >= Multivariant && cl <= StaticMPD }

// IsContinuous reports whether the Content-Type is that of a stream that never ends: MJPEG or server-sent events.
func IsContinuous(h http.Header) bool {
	full, _, _ := mime.ParseMediaType(h.Get("Content-Type"))
	return full == "multipart/x-mixed-replace" || full == "text/event-stream"
}
