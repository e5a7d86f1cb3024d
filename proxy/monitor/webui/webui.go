// Package webui is the design system of Weir's web pages: the stylesheet ui.css, the DOM helpers in ui.js, and a
// handler for static files. It is exported only because the dashboard and the viewer pages are in different trees.
package webui

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

//go:embed ui.css ui.js icon.svg
var shared embed.FS

// policy is the Content-Security-Policy. It allows no inline script or style, and nothing from other servers. Trusted
// Types make browsers refuse to parse a string as HTML.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' blob:; " +
	"media-src 'self' blob:; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'"

// contentTypes replaces package mime, whose answers depend on the host.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
	".txt":  "text/plain; charset=utf-8",
}

// SetSecurityHeaders sets the Content-Security-Policy and the other headers that every page needs.
func SetSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", policy)
	h.Set("Referrer-Policy", "no-referrer") // the URL may contain a token
	h.Set("X-Content-Type-Options", "nosniff")
}

// FileServer serves the design system and the embedded files, each by its base name in whatever directory a request
// names, and index.html for a directory. Responses are compressed, and browsers revalidate them by ETag.
func FileServer(files fs.FS) http.Handler {
	byName := map[string]func() staticFile{}
	for _, fsys := range []fs.FS{shared, files} {
		fs.WalkDir(fsys, ".", func(name string, entry fs.DirEntry, err error) error { //nolint:errcheck // embedded
			if err == nil && !entry.IsDir() {
				byName[entry.Name()] = sync.OnceValue(func() staticFile { return load(fsys, name) })
			}
			return err
		})
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, name := path.Split(r.URL.Path)
		if get, ok := byName[cmp.Or(name, "index.html")]; ok {
			get().serve(w, r)
		} else {
			http.NotFound(w, r)
		}
	})
}

// A staticFile is a static file in both of its encodings.
type staticFile struct {
	contentType, etag string
	plain, gzipped    []byte
}

func load(fsys fs.FS, name string) staticFile {
	plain, _ := fs.ReadFile(fsys, name) // embedded
	var gzipped bytes.Buffer
	zw := gzip.NewWriter(&gzipped)
	zw.Write(plain) //nolint:errcheck // to memory
	zw.Close()
	sum := sha256.Sum256(plain)
	return staticFile{contentTypes[path.Ext(name)], fmt.Sprintf(`W/"%x"`, sum[:8]), plain, gzipped.Bytes()}
}

func (f staticFile) serve(w http.ResponseWriter, r *http.Request) {
	h, body := w.Header(), f.plain
	SetSecurityHeaders(h)
	h.Set("Content-Type", f.contentType)
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", f.etag)
	h.Add("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.gzipped
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}
