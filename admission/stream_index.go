package admission

import (
	"cmp"
	"hash/maphash"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
	"weir/proxy/declaration"
	"weir/proxy/playlist"
	"weir/proxy/roster"
)

const (
	// maxFolders and maxVariants bound the LRU tables of urlStreamIndex. An entry takes about 300 bytes, or 3 KiB with
	// paths of the maximum length.
	maxFolders  = 1 << 14
	maxVariants = 1 << 14
	// smallPlaylist is the size in bytes up to which every response is parsed. A larger playlist is parsed only when
	// declaration.Index samples it, which bounds the memory and the CPU time of all viewers together.
	smallPlaylist = 64 << 10
	// maxPlaylistEntries is how many folders, and how many variants, one playlist may add. It keeps one playlist from
	// evicting all others.
	maxPlaylistEntries = 128
	// renditionRate is the placeholder bitrate of an HLS alternative rendition, such as an audio track. The real
	// bitrate is included in the BANDWIDTH of the variants that use it (RFC 8216 §4.3.4.2).
	renditionRate proxy.BitRate = -1
)

// A urlStreamIndex groups the URLs of an HTTP origin into streams. A stream is the folder of its playlist, together
// with the subfolders that the playlist references for variants, renditions and segments. It is safe for concurrent
// use.
type urlStreamIndex struct {
	declared *declaration.Index
	seed     maphash.Seed
	recent   [1024]atomic.Uint64 // see isRepeated
	roster   *roster.Roster      // gets each new subfolder; may be nil

	mu       sync.Mutex
	folders  *simplelru.LRU[string, streamFolder]
	variants simplelru.LRUCache[string, proxy.BitRate] // keyed by the path of the variant playlist
}

// A streamFolder is a folder of an HTTP origin that belongs to a stream.
type streamFolder struct {
	stream   string        // the folder itself or an ancestor
	rate     proxy.BitRate // declared bitrate; 0 to inherit that of stream; or renditionRate
	playlist string        // path of the playlist that references the folder
}

func newStreamIndex() *urlStreamIndex {
	folders, _ := simplelru.NewLRU[string, streamFolder](maxFolders, nil) // fails only for size 0
	variants, _ := simplelru.NewLRU[string, proxy.BitRate](maxVariants, nil)
	return &urlStreamIndex{
		declared: declaration.NewIndex(), seed: maphash.MakeSeed(), folders: folders, variants: variants,
	}
}

// streamOf returns the stream that path belongs to. That is a folder, or path itself if it is a standalone file.
func (s *urlStreamIndex) streamOf(path string) (stream string, single bool) {
	if isStandalone(playlist.Of(path)) {
		return path, true
	}
	return s.folderStream(path), false
}

// folderStream returns the stream of the folder that contains path, even if path is a standalone file. Players may
// fetch a whole stream from one file with range requests.
func (s *urlStreamIndex) folderStream(path string) string {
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

// rate returns the bitrate that a playlist declares for the variant containing path, or else the highest bitrate of the
// stream. It returns 0 if the bitrate is unknown, and for an alternative rendition, whose bitrate is counted in its
// variants.
func (s *urlStreamIndex) rate(stream, path string) proxy.BitRate {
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

// folderRate returns the bitrate declared for a folder or its nearest ancestor in the stream. s.mu must be held.
func (s *urlStreamIndex) folderRate(folder string) proxy.BitRate {
	for {
		p, ok := s.folders.Get(folder)
		if !ok || p.rate != 0 || p.stream == folder {
			return p.rate
		}
		folder = p.stream
	}
}

// isRepeated reports whether it has recently been called with the same arguments. Compressed responses miss the fast
// path, so every cache hit would otherwise be decoded and parsed.
func (s *urlStreamIndex) isRepeated(path string, body []byte) bool {
	sum := maphash.String(s.seed, path) ^ maphash.Bytes(s.seed, body)
	return s.recent[sum%uint64(len(s.recent))].Swap(sum) == sum
}

// addPlaylist parses the playlist or manifest at path, and indexes the folders and variants that it references.
func (s *urlStreamIndex) addPlaylist(path string, text []byte) {
	path = strings.Clone(path) // do not pin the request in memory
	l := playlistReferences{
		folder: folderOf(path), folders: map[string]proxy.BitRate{}, variants: map[string]proxy.BitRate{},
	}
	if playlist.Of(path) == playlist.MPD {
		if d, err := playlist.ReadMPD(text); err == nil {
			l.addMPD(d)
		}
	} else if h, err := playlist.ReadHLS(text); err == nil {
		l.addHLS(h)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	own, _ := s.variants.Get(path) // path may itself be a variant playlist
	for folder, rate := range l.folders {
		if s.roster != nil && s.isNew(folder, l.folder) {
			s.roster.AnnounceFolder(roster.Folder{Path: folder, Stream: l.folder})
		}
		s.put(folder, streamFolder{l.folder, cmp.Or(rate, own), path})
	}
	for variant, rate := range l.variants {
		s.variants.Add(variant, rate)
	}
	if l.highest > 0 {
		s.put(l.folder, streamFolder{l.folder, l.highest, path})
	}
}

// put assigns a folder to a stream. If several playlists reference the folder, the stream with the shortest path wins,
// and then the playlist with the highest bitrate. The assignment therefore does not change with every playlist reload.
// s.mu must be held.
func (s *urlStreamIndex) put(folder string, p streamFolder) {
	old, _ := s.folders.Get(folder)
	switch {
	case s.isNew(folder, p.stream):
	case len(p.stream) > len(old.stream):
		return
	case old.playlist == "": // from another edge
	case p.rate == 0 || p.rate < old.rate && p.playlist != old.playlist:
		return
	}
	s.folders.Add(folder, p)
}

// isNew reports whether put would move a folder to stream. s.mu must be held.
func (s *urlStreamIndex) isNew(folder, stream string) bool {
	old, ok := s.folders.Peek(folder)
	return !ok || len(stream) < len(old.stream)
}

// addSubfolder adds a folder that another edge has found, and reports whether it is new.
func (s *urlStreamIndex) addSubfolder(f roster.Folder) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(f.Stream) >= len(f.Path) || !s.isNew(f.Path, f.Stream) { // the former could make folderStream loop
		return false
	}
	s.put(f.Path, streamFolder{stream: f.Stream})
	return true
}

// subfolders returns the folders that belong to the stream of another, the least recently used first.
func (s *urlStreamIndex) subfolders() (all []roster.Folder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, folder := range s.folders.Keys() {
		if p, _ := s.folders.Peek(folder); p.stream != folder {
			all = append(all, roster.Folder{Path: folder, Stream: p.stream})
		}
	}
	return all
}

// size returns the number of indexed folders and variants.
func (s *urlStreamIndex) size() (folders, variants int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.folders.Len(), s.variants.Len()
}

// isStandalone reports whether a file of kind k may be a complete download, such as movie.mp4 or an archive, and not
// part of an HLS or DASH stream. By default, viewer limits count each such file as a separate stream.
func isStandalone(k playlist.Kind) bool {
	return k == playlist.Numbered || k == playlist.Download || k == playlist.Archive
}

// folderOf returns the parent folder of path, without a trailing slash unless it is "/".
func folderOf(path string) string {
	if i := strings.LastIndexByte(path, '/'); i > 0 {
		return path[:i]
	}
	return "/"
}

// playlistReferences holds the folders and variant bitrates that one playlist references. Only URIs on this host and
// below the playlist's folder count, so that a playlist cannot claim the viewers of another stream.
type playlistReferences struct {
	folder   string                   // folder of the playlist
	folders  map[string]proxy.BitRate // referenced subfolders; at most maxPlaylistEntries, like variants
	variants map[string]proxy.BitRate // keyed by the path of the variant playlist
	highest  proxy.BitRate            // highest variant bitrate
}

// addHLS adds the variants, renditions and segments of an HLS playlist.
func (r *playlistReferences) addHLS(h *playlist.HLS) {
	for _, v := range h.Variants {
		if v.Rendition {
			r.add(v.URI, renditionRate)
		} else {
			r.add(v.URI, proxy.BitRate(v.Bandwidth))
		}
	}
	for _, s := range h.Segments {
		r.add(s.URI, 0)
	}
}

// addMPD adds the folders and bandwidth of a DASH manifest.
func (r *playlistReferences) addMPD(d *playlist.DASH) {
	r.highest = max(r.highest, proxy.BitRate(d.Bandwidth))
	for _, folder := range d.Folders {
		r.add(folder+"segment", 0)
	}
}

// add adds one URI with its declared bitrate.
func (r *playlistReferences) add(uri string, rate proxy.BitRate) {
	r.highest = max(r.highest, rate)
	if rate == 0 && !strings.Contains(uri, "/") {
		return // the common case: a segment in the playlist's own folder
	}
	path, ok := r.resolve(uri)
	if !ok {
		return
	}
	if rate != 0 {
		setMax(r.variants, path, rate)
	}
	if folder := folderOf(path); folder != r.folder {
		setMax(r.folders, folder, rate)
	}
}

// setMax raises m[key] to rate. It adds no key once m has maxPlaylistEntries.
func setMax(m map[string]proxy.BitRate, key string, rate proxy.BitRate) {
	old, ok := m[key]
	if !ok && len(m) < maxPlaylistEntries || ok && rate > old {
		m[key] = rate
	}
}

// resolve returns the canonical path of a URI, or false if it is on another host or outside the playlist's folder. URIs
// that contain ".." are rejected.
func (r *playlistReferences) resolve(uri string) (path string, ok bool) {
	if i := strings.IndexAny(uri, "?#"); i >= 0 {
		uri = uri[:i]
	}
	first, _, _ := strings.Cut(uri, "/")
	if uri == "" || strings.Contains(first, ":") || strings.HasPrefix(uri, "//") {
		return "", false
	}
	below := strings.TrimSuffix(r.folder, "/") + "/"
	path, err := proxy.CleanPath(uri)
	if err != nil {
		return "", false
	}
	if uri[0] != '/' {
		path = below + path[1:]
	}
	return path, len(path) > len(below) && strings.HasPrefix(path, below)
}
