package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// TestOlderDisk: what an older commit has stored on the disk is there for this one, whole, and the
// origin is not asked for it.
func TestOlderDisk(t *testing.T) {
	t.Parallel()
	older := olderWeir(t)
	files := map[string][]byte{"/note.txt": patternOf("note", 0, 100), "/seg(7).ts": patternOf("segment", 0, 300<<10), "/film.mp4": patternOf("film", 0, 5<<20)}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Vary", "Accept-Language")
		http.ServeContent(w, r, r.URL.Path, time.Time{}, bytes.NewReader(files[r.URL.Path]))
	}))
	t.Cleanup(origin.Close)
	dir := t.TempDir()
	start := func(program string) *cacheEdge {
		addr, admin := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
		return runCache(t, addr, exec.Command(program, "-mode", "cache", "-http", addr, "-rtsp", "", "-admin", admin, "-origin", origin.URL,
			"-drain.notice", "0s", "-cache.dir", dir, "-cache.disk", "64MiB"), "http://"+admin+"/readyz")
	}
	e := start(older)
	for path, want := range files {
		e.get(t.Context(), path+"?b=2&a=1", "Accept-Language", "en").is(t, path, http.StatusOK, want)
	}
	proxytest.WaitFor(t, "the older one has written all", func() bool { return storedIn(t, dir) == 100+300<<10+5<<20 })
	e.Signal(os.Interrupt)
	proxytest.Must(t, e.Wait())
	e = start("weir")
	for path, want := range files {
		var a cacheAnswer
		proxytest.WaitFor(t, path+" is there", func() bool {
			a = e.get(t.Context(), path+"?b=2&a=1", "Accept-Language", "en", "Cache-Control", "only-if-cached")
			return a.hit()
		})
		a.is(t, path, http.StatusOK, want)
	}
}

// storedIn is how many bytes of bodies a folder of the cache has: a file is 4096 bytes longer. Others are beside the folders.
func storedIn(t *testing.T, dir string) (n int64) {
	files, err := filepath.Glob(filepath.Join(dir, "??", "*"))
	proxytest.Must(t, err)
	for _, name := range files {
		if info, err := os.Stat(name); err == nil && filepath.Ext(name) != ".tmp" { // it may just have got its name
			n += info.Size() - 4096
		}
	}
	return n
}
