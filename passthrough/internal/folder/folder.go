// Package folder serves a local folder as an HTTP origin would: with index.html, ranges and validators, and without
// listings, hidden files or writes.
package folder

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/sys/osfile"
	"weir/proxy/traffic/httprule"
)

// A Transport is the [httpclient.Transport] of a folder. It has no connections.
type Transport struct {
	Dir string
	Log *zap.Logger
}

func (Transport) CloseIdleConnections()       {}
func (Transport) NoteDial(error)              {}
func (Transport) KeepReady(httpclient.Spares) {}

// RoundTrip implements [http.RoundTripper]. An empty path names the folder without its trailing slash.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := proxy.Fetch(handler{proxy.Refuse, t.Dir}, t.Log).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if n, err := strconv.ParseInt(res.Header.Get("Content-Length"), 10, 64); err == nil {
		res.ContentLength = n
	}
	return res, nil
}

// Has reports whether dir has a readable file at a URL path, or a directory with an index page.
func Has(dir, urlPath string) bool {
	file, _, _, err := handler{dir: dir}.find(urlPath)
	if err == nil {
		file.Close() //nolint:errcheck // it is not read
	}
	return err == nil
}

type handler struct {
	proxy.Handler // for RTSP
	dir           string
}

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		h.serveRead(w, r)
	case http.MethodOptions:
		w.Header().Set("Allow", httprule.ReadMethods)
		w.Header()["Access-Control-Allow-Headers"] = r.Header["Access-Control-Request-Headers"]
		allowPlayers(w.Header(), r.URL.Path)
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Allow", httprule.ReadMethods)
		http.Error(w, "Method Not Allowed: this path is read-only", http.StatusMethodNotAllowed)
	}
}

func (h handler) serveRead(w http.ResponseWriter, r *http.Request) {
	name := nameOf(r.URL.Path)
	allowPlayers(w.Header(), name)
	file, info, lacksSlash, err := h.find(r.URL.Path)
	if err != nil {
		status := statusOf(err)
		http.Error(w, http.StatusText(status), status)
		return
	}
	defer file.Close() //nolint:errcheck // it is only read
	if lacksSlash {    // the page's relative links need it
		to := url.URL{Path: strings.TrimSuffix(name, "/") + "/", RawQuery: r.URL.RawQuery}
		w.Header().Set("Location", to.String())
		w.WriteHeader(http.StatusMovedPermanently)
		return
	}
	modified := describe(w.Header(), name, info)
	http.ServeContent(w, r, name, modified, file)
}

const indexName = "index.html"

var errDirectory = errors.New("is a directory")

// nameOf returns the clean, rooted name of the file at a URL path.
func nameOf(urlPath string) string {
	if strings.HasSuffix(urlPath, "/") {
		urlPath += indexName
	}
	return path.Clean("/" + urlPath)
}

// find opens the file at a URL path. If that names a directory but lacks the slash, it opens the index page.
func (h handler) find(urlPath string) (file *os.File, info fs.FileInfo, lacksSlash bool, err error) {
	file, info, err = h.open(nameOf(urlPath))
	lacksSlash = !strings.HasSuffix(urlPath, "/") && errors.Is(err, errDirectory)
	if lacksSlash {
		file, info, err = h.open(nameOf(urlPath + "/"))
	}
	return file, info, lacksSlash, err
}

// open opens the regular file at a clean, rooted path.
func (h handler) open(name string) (*os.File, fs.FileInfo, error) {
	file, info, err := osfile.OpenPublic(h.dir, cmp.Or(name[1:], "."), func(string) bool { return true })
	if err == nil && info.IsDir() {
		file.Close() //nolint:errcheck // it is only read
		return nil, nil, errDirectory
	}
	return file, info, err
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return http.StatusForbidden
	case osfile.IsOutage(err):
		return http.StatusInternalServerError
	}
	return http.StatusNotFound
}

// mediaTypes has the types that systems lack or get wrong: Debian takes .ts for a translation.
var mediaTypes = map[string]string{
	".m3u8": "application/vnd.apple.mpegurl", ".mpd": "application/dash+xml", ".ts": "video/mp2t", ".mp4": "video/mp4",
	".m4s": "video/mp4", ".m4v": "video/mp4", ".cmfv": "video/mp4", ".m4a": "audio/mp4", ".cmfa": "audio/mp4",
	".aac": "audio/aac", ".mp3": "audio/mpeg", ".webm": "video/webm", ".flv": "video/x-flv", ".vtt": "text/vtt",
	".key": "application/octet-stream",
}

func mediaTypeOf(name string) string { return mediaTypes[strings.ToLower(path.Ext(name))] }

// allowPlayers lets any site read media, as the cache and the splitter do.
func allowPlayers(h http.Header, name string) {
	if mediaTypeOf(name) != "" {
		h.Set("Access-Control-Allow-Origin", "*")
	}
}

// describe sets the headers of a file, and returns the time for Last-Modified. That is zero for a manifest that may
// change again within the same second (RFC 9110 §8.8.2.2).
func describe(h http.Header, name string, info fs.FileInfo) time.Time {
	h.Set("Etag", fmt.Sprintf(`"%x-%x"`, info.ModTime().UnixNano(), info.Size()))
	contentType, isManifest := mediaTypeOf(name), playlist.Of(name).IsManifest()
	if contentType != "" {
		h.Set("Content-Type", contentType)
	}
	if isManifest || contentType == "" {
		h.Set("Cache-Control", "no-cache")
	}
	if isManifest && time.Since(info.ModTime()) < time.Second {
		return time.Time{}
	}
	return info.ModTime()
}
