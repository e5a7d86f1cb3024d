package origin

import (
	"io"
	"net/http"
	"path"

	"weir/proxy/playlist"
)

// streamKey names what must come from one origin while it lives: origins cut
// live streams on their own, and a viewer who alternates between them sees
// MEDIA-SEQUENCE go back. Playlists and segments have the key of their folder,
// endless HTTP that of its path, all else none, so that load decides.
//
// A playlist by any other name is known by what was read of it (isPlaylist).
//
// Where numbered media is no segment, a folder of films has one origin, bounded by that
// origin's load.
func (m *streamTracker) streamKey(p string) string {
	switch k := playlist.Of(p); {
	case playlist.Endless(p):
		return p
	case k.Lists(), k.Listed(), k == playlist.Numbered, m.isPlaylist(p):
		return path.Dir(p)
	}
	return ""
}

// isPlaylist reports whether a path is a playlist of HLS: by its name, or because it was one when
// it was last read.
func (m *streamTracker) isPlaylist(p string) bool {
	if k := playlist.Of(p); k == playlist.Playlist || !playlist.MayList(p) {
		return k == playlist.Playlist
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.playlists.Get(m.id(resourceKey{path: p}))
	return ok
}

// sniff looks at the beginning of an answer that may be a playlist though its name does not say so.
func (m *streamTracker) sniff(p string, res *http.Response) {
	if res.StatusCode == http.StatusOK && playlist.MayList(p) && !playlist.Of(p).Lists() {
		res.Body = &sniffedBody{ReadCloser: res.Body, m: m, path: p}
	}
}

// A sniffedBody is a body whose first line may make its path a playlist.
type sniffedBody struct {
	io.ReadCloser
	m    *streamTracker
	path string
	seen bool
}

func (s *sniffedBody) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	if !s.seen && n > 0 {
		s.seen = true
		if playlist.IsHLS(b[:n]) {
			s.m.mu.Lock()
			s.m.playlists.Add(s.m.id(resourceKey{path: s.path}), struct{}{})
			s.m.mu.Unlock()
		}
	}
	return n, err
}
