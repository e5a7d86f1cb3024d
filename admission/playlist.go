package admission

import (
	"strings"

	"weir/proxy"
	"weir/proxy/playlist"
)

// A lesson is what one playlist says about the stream that it is part of. Only
// what is below the playlist's folder counts: nobody is to draw the viewers of
// other streams to his own, and other hosts are none of ours.
type playlistInfo struct {
	folder   string                   // the playlist's
	folders  map[string]proxy.BitRate // below it; at most maxParts, as are variants
	variants map[string]proxy.BitRate // by the path of their playlist
	highest  proxy.BitRate            // of all variants
}

// hls learns from a playlist of HLS: variants, renditions, or the segments of one that is a media
// playlist.
func (l *playlistInfo) addHLS(h *playlist.HLS) {
	for _, v := range h.Variants {
		if v.Rendition {
			l.add(v.URI, renditionRate)
		} else {
			l.add(v.URI, proxy.BitRate(v.Bandwidth))
		}
	}
	for _, s := range h.Segments {
		l.add(s.URI, 0)
	}
}

// mpd learns from an MPD.
func (l *playlistInfo) addMPD(d *playlist.DASH) {
	l.highest = max(l.highest, proxy.BitRate(d.Bandwidth))
	for _, folder := range d.Folders {
		l.add(folder+"segment", 0)
	}
}

// add takes in one URI, and the rate that is declared for it.
func (l *playlistInfo) add(uri string, rate proxy.BitRate) {
	l.highest = max(l.highest, rate)
	if rate == 0 && !strings.Contains(uri, "/") {
		return // a segment beside its playlist, as nearly all are
	}
	path, ok := l.resolve(uri)
	if !ok {
		return
	}
	if rate != 0 {
		setMax(l.variants, path, rate)
	}
	if folder := folderOf(path); folder != l.folder {
		setMax(l.folders, folder, rate)
	}
}

// raise leaves m alone if it has enough already.
func setMax(m map[string]proxy.BitRate, key string, rate proxy.BitRate) {
	old, ok := m[key]
	if !ok && len(m) < maxPlaylistEntries || ok && rate > old {
		m[key] = rate
	}
}

// resolve returns the canonical path that a URI means; false for other hosts and
// for what is not below the playlist's folder. ".." is not followed: CleanPath
// takes none.
func (l *playlistInfo) resolve(uri string) (path string, ok bool) {
	if i := strings.IndexAny(uri, "?#"); i >= 0 {
		uri = uri[:i]
	}
	first, _, _ := strings.Cut(uri, "/")
	if uri == "" || strings.Contains(first, ":") || strings.HasPrefix(uri, "//") {
		return "", false
	}
	below := strings.TrimSuffix(l.folder, "/") + "/"
	path, err := proxy.CleanPath(uri)
	if err != nil {
		return "", false
	}
	if uri[0] != '/' {
		path = below + path[1:]
	}
	return path, len(path) > len(below) && strings.HasPrefix(path, below)
}
