package admission

import (
	"strings"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
	"weir/proxy/playlist"
)

const (
	// maxFolders and maxVariants bound what is remembered of playlists: some 300 bytes
	// each, 3 KiB where paths are as long as they may be. What was of no use for
	// longest goes first.
	maxFolders  = 1 << 14
	maxVariants = 1 << 14
	// maxPlaylist is the longest playlist that is learned from, in bytes.
	maxPlaylist = 64 << 10
	// maxParts is how many folders, and how many variants, one playlist may bring:
	// it must not push all others out.
	maxPlaylistEntries = 128
	// ofVariants is the rate of a rendition: a variant's BANDWIDTH covers those that
	// are played with it (RFC 8216 §4.3.4.2).
	renditionRate proxy.BitRate = -1
)

// Streams know what belongs together over HTTP. A stream is the folder of its
// playlist, and takes in the folders below it that the playlist names: those of
// variants and renditions, and of segments. It may be used by any number of
// goroutines at once.
type streamIndex struct {
	mu       sync.Mutex
	folders  *simplelru.LRU[string, folderEntry]
	variants *simplelru.LRU[string, proxy.BitRate] // by the path of their playlist
}

// A part is where a folder belongs.
type folderEntry struct {
	stream   string        // a folder above it, or the same
	rate     proxy.BitRate // declared for what is in it; 0 for that of stream, or ofVariants
	playlist string        // the playlist that says so
}

// newStreams returns empty tables.
func newStreamIndex() *streamIndex {
	folders, _ := simplelru.NewLRU[string, folderEntry](maxFolders, nil)     // fails for no size only
	variants, _ := simplelru.NewLRU[string, proxy.BitRate](maxVariants, nil) // the same
	return &streamIndex{folders: folders, variants: variants}
}

// of returns the stream that a path is part of: a folder, or the path itself if
// it is single, which is to say a download by itself.
func (s *streamIndex) streamOf(path string) (stream string, single bool) {
	if isStandalone(playlist.Of(path)) {
		return path, true
	}
	return s.folderStream(path), false
}

// around returns the stream of the folder in which path is, for what is single
// too: a player takes a whole stream out of one file, by ranges.
func (s *streamIndex) folderStream(path string) string {
	folder := folderOf(path)
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		p, ok := s.folders.Get(folder)
		if !ok || p.stream == folder {
			return folder
		}
		folder = p.stream
	}
}

// rate returns what a playlist declares for a path of a stream: the rate of the
// variant that it is part of, else the highest of the stream. It is 0 if nothing
// is known, and for renditions, which variants include.
func (s *streamIndex) rate(stream, path string) proxy.BitRate {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.variants.Get(path); ok {
		return max(r, 0)
	}
	r := s.folderRate(folderOf(path))
	if r == 0 {
		r = s.folderRate(stream)
	}
	return max(r, 0)
}

// rateOf is what is declared for a folder, or above it. mu is held.
func (s *streamIndex) folderRate(folder string) proxy.BitRate {
	for {
		p, ok := s.folders.Get(folder)
		if !ok || p.rate != 0 || p.stream == folder {
			return p.rate
		}
		folder = p.stream
	}
}

// learn takes in what a playlist names; see lesson.
func (s *streamIndex) addPlaylist(path string, text []byte) {
	if len(text) > maxPlaylist {
		return
	}
	path = strings.Clone(path) // part of a request otherwise
	l := playlistInfo{folder: folderOf(path), folders: map[string]proxy.BitRate{}, variants: map[string]proxy.BitRate{}}
	if playlist.Of(path) == playlist.MPD {
		if d, err := playlist.ReadMPD(text); err == nil {
			l.addMPD(d)
		}
	} else if h, err := playlist.ReadHLS(text); err == nil {
		l.addHLS(h)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	own, _ := s.variants.Get(path) // path may be the playlist of a variant itself
	for folder, rate := range l.folders {
		if rate == 0 {
			rate = own
		}
		s.put(folder, folderEntry{l.folder, rate, path})
	}
	for variant, rate := range l.variants {
		s.variants.Add(variant, rate)
	}
	if l.highest > 0 {
		s.put(l.folder, folderEntry{l.folder, l.highest, path})
	}
}

// put keeps the outermost stream that claims a folder, and of several playlists
// in that stream the one that declares most: they would else take turns. mu is
// held.
func (s *streamIndex) put(folder string, p folderEntry) {
	old, ok := s.folders.Get(folder)
	switch {
	case !ok || len(p.stream) < len(old.stream):
	case len(p.stream) > len(old.stream):
		return
	case p.rate == 0 || p.rate < old.rate && p.playlist != old.playlist:
		return
	}
	s.folders.Add(folder, p)
}

// size is how many folders and variants are known, of maxFolders and maxVariants.
func (s *streamIndex) size() (folders, variants int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.folders.Len(), s.variants.Len()
}

// isSingle reports whether a file is watched by itself, unless its viewer watches the stream of its
// folder.
func isStandalone(k playlist.Kind) bool {
	return k == playlist.Numbered || k == playlist.Download || k == playlist.Archive
}

// folderOf returns the folder that a path is in, without a slash at its end; "/"
// is its own.
func folderOf(path string) string {
	if i := strings.LastIndexByte(path, '/'); i > 0 {
		return path[:i]
	}
	return "/"
}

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
