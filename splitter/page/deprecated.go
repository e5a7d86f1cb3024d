// Package page renders some of the HTML pages for browsers.
//
// Deprecated: The pages are internal to the splitter. This package only keeps the names of earlier releases.
package page

import (
	"net/http"
	"strings"

	"weir/proxy/stream"
	"weir/splitter/internal/page"
)

// PlayerParams are the query parameters that the player page consumes itself, in lower case.
var PlayerParams = page.PlayerParams

// Player serves the player page for the live stream at path.
func Player(w http.ResponseWriter, r *http.Request, path string) {
	page.Serve(w, r, page.Player{Name: strings.TrimPrefix(path, "/")})
}

// A StreamListEntry is an entry of the stream list.
type StreamListEntry struct {
	Path  string // canonical path
	State string // such as "live" (or "up") and "failed: not found"; "" if idle
}

// Link returns the URL of the stream's player page, relative to the list.
func (s StreamListEntry) Link() string { return page.Card{Path: s.Path}.Link() }

// List serves a page with links to streams.
func List(w http.ResponseWriter, r *http.Request, streams []StreamListEntry) {
	serveList(w, r, streams, true)
}

// CompleteList is like List, for an edge without origins.
func CompleteList(w http.ResponseWriter, r *http.Request, streams []StreamListEntry) {
	serveList(w, r, streams, false)
}

func serveList(w http.ResponseWriter, r *http.Request, streams []StreamListEntry, hasOrigins bool) {
	list := page.CardList{Title: "Streams", HasOrigins: hasOrigins}
	for _, s := range streams {
		c := page.Card{Kind: page.VideoCard, Path: s.Path, Name: s.Path}
		if c.Status.State = stream.State(s.State); s.State == "up" || s.State == "live" {
			c.Status.State, c.Thumbnail = stream.Live, "snapshot.mp4"
		}
		list.Cards = append(list.Cards, c)
	}
	page.Serve(w, r, list)
}

// VODFile returns a player page for a VOD file at the relative URL file.
func VODFile(name, file string) (header http.Header, html []byte) { return VODPlaylist(name, file, "") }

// VODPlaylist is like VODFile for an HLS playlist of fMP4 segments. media is their MIME type with codecs.
func VODPlaylist(name, playlist, media string) (header http.Header, html []byte) {
	header = http.Header{}
	return header, page.Player{Name: name, File: playlist, Type: media}.Render(header)
}

// Film is the former name of VODFile.
//
// Deprecated: Use [VODFile].
func Film(name, file string) (header http.Header, html []byte) { return VODFile(name, file) }

// Segments is the former name of VODPlaylist.
//
// Deprecated: Use [VODPlaylist].
func Segments(name, playlist, media string) (header http.Header, html []byte) {
	return VODPlaylist(name, playlist, media)
}

// Own is the former name of PlayerParams.
//
// Deprecated: Use [PlayerParams].
var Own = PlayerParams

// Stream is the former name of StreamListEntry.
//
// Deprecated: Use [StreamListEntry].
type Stream = StreamListEntry
