//go:build e2e

package cache

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// Objects that a release stored on disk are intact cache hits for the current binary.
func TestReadsOlderDiskCache(t *testing.T) { harness.ForEachRelease(t, readsOlderDiskCache) }

func readsOlderDiskCache(t *testing.T, older string) {
	files := map[string][]byte{
		"/note.txt": harness.PatternBytes("note", 0, 100), "/seg(7).ts": harness.PatternBytes("segment", 0, 300<<10),
		"/movie.mp4": harness.PatternBytes("movie", 0, 5<<20),
	}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Vary", "Accept-Language")
		http.ServeContent(w, r, r.URL.Path, time.Time{}, bytes.NewReader(files[r.URL.Path]))
	}))
	t.Cleanup(origin.Close)
	dir := t.TempDir()
	start := func(program string) *cacheEdge {
		addr, admin := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
		return runCache(t, addr, exec.Command(program, "-mode", "cache", "-http", addr, "-rtsp", "", "-admin", admin,
			"-origin", origin.URL, "-cache.dir", dir, "-cache.disk", "64MiB"), "http://"+admin+"/readyz")
	}
	e := start(older)
	for path, want := range files {
		e.get(t.Context(), path+"?b=2&a=1", "Accept-Language", "en").want(t, path, http.StatusOK, want)
	}
	proxytest.WaitFor(t, "the release to finish its disk writes", func() bool {
		return storedBytes(t, dir) == 100+300<<10+5<<20
	})
	e.Signal(os.Interrupt)
	proxytest.Must(t, e.Wait())
	e = start(harness.Binary(t))
	for path, want := range files {
		var a response
		proxytest.WaitFor(t, path+" to be a hit", func() bool {
			a = e.get(t.Context(), path+"?b=2&a=1", "Accept-Language", "en", "Cache-Control", "only-if-cached")
			return a.isHit()
		})
		a.want(t, path, http.StatusOK, want)
	}
}

// storedBytes returns the total body size of the objects in a cache directory. Each file has a 4096-byte header.
func storedBytes(t *testing.T, dir string) (n int64) {
	files, err := filepath.Glob(filepath.Join(dir, "??", "*"))
	proxytest.Must(t, err)
	for _, name := range files {
		// it may have been renamed since the glob
		if info, err := os.Stat(name); err == nil && filepath.Ext(name) != ".tmp" {
			n += info.Size() - 4096
		}
	}
	return n
}

// TestReadsOlderSourcesAndPurges kills a release after it has stored a source and purged a prefix and a tag.
// The current binary must have the source, and must not serve what was purged.
func TestReadsOlderSourcesAndPurges(t *testing.T) {
	harness.ForEachReleaseSince(t, 2, readsOlderSourcesAndPurges)
}

func readsOlderSourcesAndPurges(t *testing.T, older string) {
	camera := edgetest.Origin(t, origintest.Options{User: "me", Password: "secret"})
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Surrogate-Key", filepath.Base(r.URL.Path))
		w.Write(make([]byte, 100)) //nolint:errcheck // the client checks the body
	})
	host, dir := proxytest.Host(), t.TempDir()
	admin, cacheDir := "http://"+host+harness.AdminPort, filepath.Join(dir, "cache")
	start := func(program, sourceFileFlag string) *cacheEdge {
		return runCache(t, host+harness.HTTPPort, exec.Command(program, "-http", host+harness.HTTPPort, "-rtsp",
			host+harness.RTSPPort,
			"-admin", host+harness.AdminPort, "-splitter.udp", "", "-passthrough.udp", "", "-origin", origin.URL,
			"-cache.dir", cacheDir, "-cache.disk", "64MiB", sourceFileFlag, filepath.Join(dir, "sources")),
			admin+"/readyz")
	}
	e := start(older, "-splitter.source-file") // the only name that release 2 has
	paths := []string{"/kept", "/prefix/file", "/tagged"}
	for _, path := range paths {
		e.get(t.Context(), path).want(t, path, http.StatusOK, make([]byte, 100))
	}
	proxytest.WaitFor(t, "all objects on disk", func() bool { return storedBytes(t, cacheDir) == 300 })
	source := strings.Replace(camera.URL(), "//", "//me:secret@", 1) + "/live/clock#max=3"
	put, err := http.NewRequest(http.MethodPut, admin+"/sources/cam/a=b", strings.NewReader(source))
	proxytest.Must(t, err)
	res, err := e.client.Do(put)
	proxytest.Must(t, err)
	res.Body.Close()
	// The rule of a soft purge stays on disk for an hour; that of a hard one only until the objects are deleted.
	for _, rule := range []string{"-prefix=/prefix/", "-tag=tagged"} {
		proxytest.Must(t, exec.Command(older, "purge", "-admin", admin, "-soft", rule).Run())
	}
	e.Kill()
	_, err = os.Stat(filepath.Join(cacheDir, "purges"))
	proxytest.Must(t, err)

	e = start(harness.Binary(t), "-source-file")
	proxytest.Dial(t, "rtsp://"+host+harness.RTSPPort+"/cam/a=b").Request(200, "DESCRIBE", "")
	isHit := func(path string) bool { return e.get(t.Context(), path, "Cache-Control", "only-if-cached").isHit() }
	proxytest.WaitFor(t, "a hit for /kept", func() bool { return isHit("/kept") })
	for _, path := range paths[1:] {
		if isHit(path) {
			t.Errorf("%s was purged, but is a hit", path)
		}
	}
}
