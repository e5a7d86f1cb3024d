package hls

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"strings"
	"sync"
	"sync/atomic"

	"weir/proxy/traffic/manifest"
	"weir/splitter/internal/format/hls"
)

// A gzipCache holds the compressed playlists of one feed. Apple's HLS authoring specification requires gzip (§10.1).
type gzipCache struct {
	playlists sync.Map // *gzipPlaylistHistory by name; only those that exist get an entry
}

// isPlaylist reports whether a name such as "/index.m3u8" is that of a playlist or the MPD.
func isPlaylist(name string) bool { return strings.HasSuffix(name, ".m3u8") || name == manifestName }

// playlist returns the compressed versions of a playlist.
func (c *gzipCache) playlist(name string) *gzipPlaylistHistory {
	versions, ok := c.playlists.Load(name)
	if !ok {
		versions, _ = c.playlists.LoadOrStore(strings.Clone(name), &gzipPlaylistHistory{})
	}
	return versions.(*gzipPlaylistHistory)
}

// gzipPlaylistHistory holds the last few versions of a playlist, each compressed once for all players. One would not be
// enough: a peerSegmentProvider answers different blocking reloads with different versions.
type gzipPlaylistHistory struct {
	mu     sync.Mutex // held to add a version
	added  int
	recent [4]atomic.Pointer[gzippedPlaylist]
}

// A gzippedPlaylist is a text in gzip format (RFC 1952), to which more text can be appended.
type gzippedPlaylist struct {
	text  []byte
	crc   uint32   // of text
	open  []byte   // the gzip header and the compressed text, without a final block
	whole [][]byte // open and its end, as one piece
}

// end returns the rest of the gzip stream: a final stored block with tail, which must be under 64 KiB (RFC 1951
// §3.2.4), and the trailer.
func (p *gzippedPlaylist) end(tail []byte) []byte {
	le := binary.LittleEndian
	b := append(le.AppendUint16(le.AppendUint16([]byte{1}, uint16(len(tail))), ^uint16(len(tail))), tail...)
	b = le.AppendUint32(b, crc32.Update(p.crc, crc32.IEEETable, tail))
	return le.AppendUint32(b, uint32(len(p.text)+len(tail)))
}

// compress returns text in gzip format.
func (v *gzipPlaylistHistory) compress(text []byte) *gzippedPlaylist {
	if p := v.find(text); p != nil {
		return p
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.find(text)
	if p == nil {
		p = &gzippedPlaylist{text: text, crc: crc32.ChecksumIEEE(text), open: startGzip(text)}
		p.whole = [][]byte{append(p.open, p.end(nil)...)}
		v.recent[v.added%len(v.recent)].Store(p)
		v.added++
	}
	return p
}

// find returns the compressed form of text, or nil. The comparison is cheap: players share one buffer per playlist
// version, and bytes.Equal does not scan identical buffers.
func (v *gzipPlaylistHistory) find(text []byte) *gzippedPlaylist {
	for i := range v.recent {
		if p := v.recent[i].Load(); p != nil && bytes.Equal(p.text, text) {
			return p
		}
	}
	return nil
}

// gzipWriters are pooled because each takes a megabyte. At BestSpeed, Reset does not have to clear that memory.
var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
	return w
}}

// startGzip returns a gzip stream of text that stops at a byte boundary, before its final block.
func startGzip(text []byte) []byte {
	w := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(w)
	var b bytes.Buffer
	w.Reset(&b)
	w.Write(text) //nolint:errcheck // a bytes.Buffer never fails
	w.Flush()     //nolint:errcheck // a bytes.Buffer never fails
	return b.Bytes()
}

// An encodedResponse is a response in the content coding that one request accepts.
type encodedResponse struct {
	hls.Response
	varies  bool // by Accept-Encoding
	gzipped bool
}

// encode compresses the response a if name is a playlist and the Accept-Encoding header allows gzip. Otherwise it
// returns a uncompressed.
func (c *gzipCache) encode(a *hls.Response, name, acceptEncoding string) encodedResponse {
	if !isPlaylist(name) {
		return encodedResponse{Response: *a}
	}
	return c.playlist(name).encode(a, acceptEncoding)
}

// encode compresses a version of the playlist if the Accept-Encoding header allows gzip.
func (v *gzipPlaylistHistory) encode(a *hls.Response, acceptEncoding string) encodedResponse {
	e := encodedResponse{Response: *a, varies: true, gzipped: manifest.AcceptsGzip(acceptEncoding)}
	if !e.gzipped {
		return e
	}
	p := v.compress(a.Pieces[0])
	e.Pieces = p.whole
	if len(a.Pieces) > 1 { // the DASH manifest ends with the time of the request
		e.Pieces = [][]byte{p.open, p.end(a.Pieces[1])}
	}
	return e
}
