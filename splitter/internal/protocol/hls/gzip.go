package hls

import (
	"bytes"
	"compress/gzip"
	"strings"
	"sync"
	"sync/atomic"

	"weir/splitter/hls"
)

// A gzipCache holds the compressed playlists of one feed. Apple's HLS authoring specification requires gzip (§10.1).
// The DASH manifest is not compressed, because it contains the time of the request.
type gzipCache struct{ index, plainIndex, lowLatency, standard gzipPlaylistHistory }

// playlist returns the compressed versions of the playlist called name, such as "/index.m3u8", or nil if name is not a
// playlist.
func (c *gzipCache) playlist(name string) *gzipPlaylistHistory {
	switch name {
	case indexName:
		return &c.index
	case plainName:
		return &c.plainIndex
	case "/" + hls.LowLatencyPlaylist:
		return &c.lowLatency
	case "/" + hls.StandardPlaylist:
		return &c.standard
	}
	return nil
}

// gzipPlaylistHistory holds the last few versions of a playlist, each compressed once for all players. One would not be
// enough: a peerBackend answers different blocking reloads with different versions.
type gzipPlaylistHistory struct {
	mu     sync.Mutex // held to add a version
	added  int
	recent [4]atomic.Pointer[gzippedPlaylist]
}

type gzippedPlaylist struct {
	text    []byte
	gzipped [][]byte // one piece
}

// compress returns text in gzip format.
func (v *gzipPlaylistHistory) compress(text []byte) [][]byte {
	if b := v.find(text); b != nil {
		return b
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	b := v.find(text)
	if b == nil {
		b = [][]byte{gzipBytes(text)}
		v.recent[v.added%len(v.recent)].Store(&gzippedPlaylist{text, b})
		v.added++
	}
	return b
}

// find returns the compressed form of text, or nil. The comparison is cheap: players share one buffer per playlist
// version, and bytes.Equal does not scan identical buffers.
func (v *gzipPlaylistHistory) find(text []byte) [][]byte {
	for i := range v.recent {
		if x := v.recent[i].Load(); x != nil && bytes.Equal(x.text, text) {
			return x.gzipped
		}
	}
	return nil
}

// gzipWriters are pooled because each takes a megabyte. At BestSpeed, Reset does not have to clear that memory.
var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
	return w
}}

func gzipBytes(text []byte) []byte {
	w := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(w)
	var b bytes.Buffer
	w.Reset(&b)
	w.Write(text) //nolint:errcheck // a bytes.Buffer never fails
	w.Close()     //nolint:errcheck // a bytes.Buffer never fails
	return b.Bytes()
}

// acceptsGzip reports whether an Accept-Encoding header allows gzip (RFC 9110 §12.5.3).
func acceptsGzip(header string) (accepts bool) {
	for member := range strings.SplitSeq(header, ",") {
		coding, weight, hasWeight := strings.Cut(member, ";")
		_, q, _ := strings.Cut(weight, "=")
		allowed := !hasWeight || strings.Trim(q, "0. \t") != ""
		switch coding = strings.TrimSpace(coding); {
		case strings.EqualFold(coding, "gzip"):
			return allowed
		case coding == "*":
			accepts = allowed
		}
	}
	return accepts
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
	versions := c.playlist(name)
	e := encodedResponse{Response: *a, varies: versions != nil}
	if e.gzipped = e.varies && acceptsGzip(acceptEncoding); e.gzipped {
		e.Pieces = versions.compress(a.Pieces[0]) // a playlist is one piece
	}
	return e
}
