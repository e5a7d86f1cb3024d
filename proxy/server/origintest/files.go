package origintest

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"

	"go.uber.org/zap"
)

// fileHandler returns the origin's HTTP handler.
func fileHandler(opt *Options, seen *counters) http.Handler {
	from, embedded := opt.Files, opt.Files == nil
	if embedded {
		from = content
	}
	server := http.FileServerFS(from)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen.update(func(c *Counts) { c.HTTPRequests++ })
		if opt.NoIndex && r.URL.Path == "/" {
			http.NotFound(w, r)
			return
		}
		switch path.Ext(r.URL.Path) { // some systems lack these types, or map .ts to Qt translations
		case ".ts":
			w.Header().Set("Content-Type", "video/mp2t")
		case ".m3u8":
			w.Header().Set("Content-Type", "application/vnd.apple.mpegurl")
		}
		if embedded { // embedded files have no modification time
			w.Header().Set("Cache-Control", "max-age=60")
			if b, err := fs.ReadFile(from, strings.TrimPrefix(r.URL.Path, "/")); err == nil {
				w.Header().Set("Etag", fmt.Sprintf(`"%08x"`, crc32.ChecksumIEEE(b)))
			}
		}
		server.ServeHTTP(w, r)
	})
}

// serveFiles serves HTTP until the listener is closed, and then waits for its connections.
func (i *originInstance) serveFiles() {
	if i.http == nil {
		return
	}
	var conns sync.WaitGroup
	server := &http.Server{Handler: i.files, ErrorLog: zap.NewStdLog(i.log)}
	server.ConnState = func(_ net.Conn, s http.ConnState) {
		switch s {
		case http.StateNew:
			conns.Add(1)
		case http.StateClosed:
			conns.Done()
		}
	}
	if err := server.Serve(i.http); !errors.Is(err, net.ErrClosed) {
		i.log.Warn("HTTP server failed", zap.Error(err))
	}
	server.Close()
	conns.Wait()
}
