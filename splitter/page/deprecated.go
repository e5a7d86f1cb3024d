package page

import "net/http"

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
