// Package download keeps the bytes of a file consistent across origins: it routes the ranges of a download to one
// mirror, and resumes an interrupted body at another.
//
// Mirrors may serve the same file with different validators, for example ETags derived from the inode. A client that
// combined ranges from two of them would see two different files. A download therefore stays on its first origin, and
// moves only to origins with the same validator.
package download

import (
	"cmp"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/sys/hashlru"
)

// maxMirrors limits the number of ranged downloads whose origin is remembered, at about 150 bytes each.
const maxMirrors = 16384

// A Tracker remembers where downloads began, and resumes their bodies. It is safe for concurrent use.
type Tracker struct {
	Resumed atomic.Uint64 // response bodies resumed with a range request

	log *zap.Logger

	mu      sync.Mutex                             // serializes Record
	mirrors *hashlru.Map[rangeDownloadKey, string] // name of the origin that serves a download
}

// NewTracker returns an empty Tracker.
func NewTracker(log *zap.Logger) *Tracker {
	return &Tracker{log: log, mirrors: hashlru.New[rangeDownloadKey, string](maxMirrors)}
}

// A rangeDownloadKey identifies a file that is being downloaded in ranges.
type rangeDownloadKey struct {
	path string // with its original escaping
	tag  string // the file's validator, or else the clientKey
}

// downloadOf returns the key of the download that req continues. ok is false if req starts a new download.
func downloadOf(req *http.Request) (r rangeDownloadKey, ok bool) {
	h := req.Header
	r.path = proxy.OriginalPath(req.URL)
	for _, name := range []string{"If-Range", "If-None-Match", "If-Modified-Since"} {
		r.tag = h.Get(name)
		if r.tag != "" {
			return r, true
		}
	}
	if from := h.Get("Range"); from == "" || strings.HasPrefix(from, "bytes=0-") {
		return r, false
	}
	r.tag = clientKey(req)
	return r, r.tag != ""
}

// clientKey returns the viewer's IP address and User-Agent, which identify a ranged download when the request has no
// validator such as an ETag. It returns "" for the edge's own requests.
func clientKey(req *http.Request) string {
	if a := proxy.ViewerFrom(req.Context()).Addr.Addr(); a.IsValid() {
		return a.String() + " " + req.UserAgent()
	}
	return ""
}

// MirrorOf returns the name of the origin on which the download in req began. It returns "" if that is unknown or
// several origins have the same version. v may be nil.
func (t *Tracker) MirrorOf(req *http.Request, v *proxy.FileVersion) string {
	if v != nil {
		path := proxy.OriginalPath(req.URL)
		byTag, _ := t.mirrors.Get(rangeDownloadKey{path, v.ETag})
		byDate, _ := t.mirrors.Get(rangeDownloadKey{path, v.LastModified})
		return cmp.Or(byTag, byDate)
	}
	r, ok := downloadOf(req)
	if !ok {
		return ""
	}
	name, _ := t.mirrors.Get(r)
	return name
}

// Record records which origin served the file in res.
func (t *Tracker) Record(req *http.Request, res *http.Response, origin string) {
	hasFile := res.StatusCode == http.StatusOK || res.StatusCode == http.StatusPartialContent
	if req.Method != http.MethodGet || !hasFile || res.ContentLength <= 0 {
		return
	}
	if res.StatusCode == http.StatusOK && playlist.Of(req.URL.Path).IsStreamResource() {
		return // segments are not fetched in ranges, and would evict all other entries
	}
	path := proxy.OriginalPath(req.URL)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, is := range []string{res.Header.Get("Etag"), res.Header.Get("Last-Modified")} {
		id, name := rangeDownloadKey{path, is}, origin
		if old, ok := t.mirrors.Get(id); ok && old != name {
			name = "" // both origins have this version, so either may continue
		}
		if is != "" {
			t.mirrors.Add(id, name)
		}
	}
	if by := clientKey(req); by != "" {
		t.mirrors.Add(rangeDownloadKey{path, by}, origin)
	}
}

// IsOtherVersion reports whether res shows that the origin lacks the file version that req names in its If-Range
// header, or else the version weak.
func IsOtherVersion(req *http.Request, weak *proxy.FileVersion, res *http.Response) bool {
	if req.Header.Get("Range") == "" {
		return false
	}
	is := req.Header.Get("If-Range")
	isWeak := weak != nil
	if is == "" && !isWeak {
		return false
	}
	switch res.StatusCode {
	case http.StatusNotFound, http.StatusGone, http.StatusRequestedRangeNotSatisfiable:
		return true
	case http.StatusOK, http.StatusPartialContent:
		if isWeak {
			return *weak != proxy.FileVersion{ETag: res.Header.Get("Etag"), LastModified: res.Header.Get("Last-Modified")}
		}
		name := "Last-Modified"
		if _, err := http.ParseTime(is); err != nil { // an ETag, which may lack its quotes
			name = "Etag"
		}
		has := res.Header.Get(name)
		return has != is && (has != "" || res.StatusCode == http.StatusOK)
	}
	return false
}
