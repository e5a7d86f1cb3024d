package origin

import (
	"net/http"
	"strings"

	"weir/proxy"
	"weir/proxy/playlist"
)

// Origins may have the same file each with a validator of its own: an ETag that is made of
// the inode, or another CDN's. Viewers who read it in pieces take them for those of two files then.
// So readers stay with the origin that they began with, and go on elsewhere only where
// the file is the same.

// maxMirrors bounds how many are remembered, about 100 bytes each.
const maxMirrors = 16384

// A reading is a stored file as its reader knows it.
type downloadKey struct {
	path string // as it is written
	tag  string // its validator, or its reader
}

// readingOf returns the reading that a request goes on with; ok is false if it begins one.
func downloadOf(req *http.Request) (r downloadKey, ok bool) {
	h := req.Header
	r.path = proxy.OriginalPath(req.URL)
	for _, name := range []string{"If-Range", "If-None-Match", "If-Modified-Since"} {
		if r.tag = h.Get(name); r.tag != "" {
			return r, true
		}
	}
	if from := h.Get("Range"); from == "" || strings.HasPrefix(from, "bytes=0-") {
		return r, false
	}
	r.tag = clientKey(req)
	return r, r.tag != ""
}

// reader is what a viewer who tells no validator is known by; "" for the edge itself.
func clientKey(req *http.Request) string {
	if a := proxy.ViewerFrom(req.Context()).Addr.Addr(); a.IsValid() {
		return a.String() + " " + req.UserAgent()
	}
	return ""
}

// mirror returns the name of the origin that a request's reading began with; "" if that is not
// known, or several have the very same file.
func (m *streamTracker) mirrorOf(req *http.Request) string {
	r, ok := downloadOf(req)
	if !ok {
		return ""
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	name, _ := m.mirrors.Get(m.downloadID(r))
	return name
}

func (m *streamTracker) downloadID(r downloadKey) uint64 {
	return m.id(resourceKey{path: r.path, query: r.tag})
}

// reads takes note of whose file a reader is given.
func (m *streamTracker) recordDownload(req *http.Request, res *http.Response, o *origin) {
	if req.Method != http.MethodGet || res.StatusCode != http.StatusOK && res.StatusCode != http.StatusPartialContent || res.ContentLength <= 0 {
		return
	}
	if res.StatusCode == http.StatusOK && playlist.Of(req.URL.Path).IsStreamResource() {
		return // nobody reads a segment in pieces, and there are so many that they would push out all else
	}
	path := proxy.OriginalPath(req.URL)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, is := range []string{res.Header.Get("Etag"), res.Header.Get("Last-Modified")} {
		id, name := m.downloadID(downloadKey{path, is}), o.name
		if old, ok := m.mirrors.Get(id); ok && old != name {
			name = "" // they have the same: any of them may go on
		}
		if is != "" {
			m.mirrors.Add(id, name)
		}
	}
	if by := clientKey(req); by != "" {
		m.mirrors.Add(m.downloadID(downloadKey{path, by}), o.name)
	}
}

// another reports whether an origin has another file than the one of which a piece is asked
// for, or none.
func isOtherVersion(req *http.Request, res *http.Response) bool {
	is := req.Header.Get("If-Range")
	if is == "" || req.Header.Get("Range") == "" {
		return false
	}
	switch res.StatusCode {
	case http.StatusNotFound, http.StatusGone, http.StatusRequestedRangeNotSatisfiable:
		return true
	case http.StatusOK, http.StatusPartialContent:
		name := "Last-Modified"
		if strings.HasPrefix(is, `"`) {
			name = "Etag"
		}
		has := res.Header.Get(name)
		return has != is && (has != "" || res.StatusCode == http.StatusOK)
	}
	return false
}
