// Package media has what players of HLS and DASH need of a cache beyond HTTP's rules: what a file is to them (Class), how
// long a playlist is fresh (Verdict), what one says (Playlist), and what belongs to a stream, how far it has come and
// when its names are used again (Streams).
package media

import (
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"weir/proxy/playlist"
)

// A Class is what an object is to a player.
type Class uint8

const (
	Other Class = iota
	Multivariant
	LivePlaylist
	VODPlaylist
	LiveMPD
	StaticMPD
	Segment       // parts, init segments and whole media files, too
	EncryptionKey // keys and licences
)

// Guess is the class of a path, by its name, before there is an answer. Any
// playlist is a LivePlaylist, any MPD a LiveMPD.
func ClassOfPath(name string) Class { return OfKind(playlist.Of(name)) }

// OfKind is the class of a file by what its name says.
func OfKind(k playlist.Kind) Class {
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

// Classify is the class of an answer: by Content-Type, else by name. What it says
// of playlists is right only after Parse.
func Classify(name string, h http.Header) Class {
	byName := ClassOfPath(name)
	if byName == EncryptionKey {
		return EncryptionKey // no Content-Type of a key is believed: what is stored by mistake is given to everybody
	}
	full, _, err := mime.ParseMediaType(h.Get("Content-Type"))
	if err != nil && full == "" {
		return byName
	}
	if k := playlist.OfType(full); k != playlist.Unknown {
		return OfKind(k)
	}
	// Types that say nothing (application/octet-stream, binary/octet-stream,
	// text/plain) or something wrong: system tables call .ts a translation of Qt.
	return byName
}

// Blocking reads _HLS_msn and _HLS_part; ok is false if a query is not that of a
// blocking request. skip is the value of _HLS_skip. part is -1 if it is not said.
func ParseBlockingReload(query string) (msn int64, part int, skip string, ok bool) {
	if !strings.Contains(query, "_HLS_") { // nearly all of them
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

var classNames = map[Class]string{Other: "other", Multivariant: "multivariant playlist", LivePlaylist: "live playlist", VODPlaylist: "playlist",
	LiveMPD: "live MPD", StaticMPD: "MPD", Segment: "segment", EncryptionKey: "key"}

// String names a class for operators.
func (c Class) String() string { return classNames[c] }

// Lists reports whether a class is of what tells players what to load.
func (cl Class) IsManifest() bool { return cl >= Multivariant && cl <= StaticMPD }

// Endless reports whether an answer without a length is of a type that has no end:
// pictures of a camera, events.
func IsContinuous(h http.Header) bool {
	full, _, _ := mime.ParseMediaType(h.Get("Content-Type"))
	return full == "multipart/x-mixed-replace" || full == "text/event-stream"
}
