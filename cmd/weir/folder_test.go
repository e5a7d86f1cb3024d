package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// writeFiles writes files by their names below dir. A text that starts with "->" makes a symbolic link.
func writeFiles(t *testing.T, dir string, files map[string]string) string {
	for name, text := range files {
		name = filepath.Join(dir, name)
		proxytest.Must(t, os.MkdirAll(filepath.Dir(name), 0o700))
		if target, ok := strings.CutPrefix(text, "->"); ok {
			proxytest.Must(t, os.Symlink(target, name))
		} else {
			proxytest.Must(t, os.WriteFile(name, []byte(text), 0o600))
		}
	}
	return dir
}

func TestFolderOrigin(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"splitter,cache", "passthrough"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			dir := writeFiles(t, t.TempDir()+"/www", map[string]string{
				"index.html": "<video>", "a b/index.html": "<audio>", "hls/1.ts": "first", "hls/a.m3u8": "#EXTM3U\n",
				".env": "x", ".git/config": "x", "../outside": "x", "out": "->../outside", "env": "->.env", "empty": "",
				"..2027_01_01.1/map.js": "mounted", "..data": "->..2027_01_01.1", "map.js": "->..data/map.js",
			})
			p := startProgram(t, "-mode %s -origin file://%s#path=/w,strip -rule /w#response-header=X-A:b", mode, dir)
			c := dialRaw(t, p.http)
			c.want("GET /w/", "200 OK", "text/html", "<video>", "X-A: b")
			c.want("GET /w?a", "301 Moved", "Location: /w/?a\r")
			c.want("GET /w/a%20b", "Location: /w/a%20b/\r")
			c.want("GET /w/a%20b/", "<audio>")
			c.want("GET /w/map.js", "text/javascript", "mounted")
			c.want("GET /w/empty", "200 OK", "Content-Length: 0")
			c.want("GET /w/hls/a.m3u8", "mpegurl", "no-cache", "Allow-Origin: *")
			h := c.want("HEAD /w/hls/1.ts", "200 OK", "video/mp2t", "Content-Length: 5")
			c.want("GET /w/hls/1.ts\nRange: bytes=1-2", "206 Partial", "bytes 1-2/5", "\r\n\r\nir")
			c.want("GET /w/hls/1.ts\nRange: bytes=9-", " 416 ")
			c.want("GET /w/hls/1.ts\nIf-None-Match: "+h.Get("Etag"), "304 Not")
			c.want("GET /w/hls/1.ts\nIf-Modified-Since: "+h.Get("Last-Modified"), "304 Not")
			for name := range strings.FieldsSeq("hls hls/ hls/1.ts/ hls/2.ts .env %2Egit/config out env ..data/map.js") {
				c.want("GET /w/"+name, "404 Not")
			}
			c.want("GET /w/..%2Foutside", "400 Bad")
			for _, method := range []string{"PUT", "POST", "DELETE"} {
				c.want(method+" /w/hls/1.ts\nContent-Length: 0", "405 Method")
			}
			c.want("GET /w/hls/1.ts", "first")
			writeFiles(t, dir, map[string]string{"hls/1.ts": "again", "hls/2.ts": "second"})
			c.want("GET /w/hls/1.ts", "again")
			c.want("GET /w/hls/2.ts", "second")
			writeFiles(t, dir, map[string]string{"b.m3u8": "#EXTM3U\n#EXTINF:2,\n/w/b0.ts\n"})
			c.want("GET /w/b.m3u8", "\n/w/b0.ts\n")
			wantBody(t, p.admin+"/api/v1/explain?url=/w/hls/1.ts", "local folder", "file://"+dir+"/hls/1.ts")
		})
	}
}

func TestFolderIsBehindAdmission(t *testing.T) {
	t.Parallel()
	p := startProgram(t, "-origin file://%s -admission.deny 127.0.0.0/8",
		writeFiles(t, t.TempDir(), map[string]string{"index.html": "<video>"}))
	dialRaw(t, p.http).want("GET /", "403 Forbidden")
}

func TestFolderKeepsNoEdgeReady(t *testing.T) {
	t.Parallel()
	dir := writeFiles(t, t.TempDir(), map[string]string{"w/index.html": "<video>"})
	for _, prefix := range []string{"/w", "/"} {
		upper := startProgram(t, "-origin file://%s", writeFiles(t, t.TempDir(), map[string]string{"a.txt": "far"}))
		p := startProgram(t, "-mode passthrough -origin file://%s#path=%s -origin %s -origin.health-interval 100ms",
			dir, prefix, upper.http)
		wantBody(t, p.http+"/a.txt", "far")
		wantBody(t, p.http+"/w/", "<video>")
		upper.Kill()
		proxytest.WaitFor(t, "the edge is not ready", func() bool {
			ok, _ := harness.ResponseContains(p.admin+"/readyz", "503", "not ready")
			return ok
		})
		wantBody(t, p.http+"/w/", "<video>")
	}
}

func TestFolderLeavesPostsToServers(t *testing.T) {
	t.Parallel()
	c := dialRaw(t, startProgram(t, "-origin file://%s -origin %s", t.TempDir(), startSegmentOrigin(t)).http)
	for i := range 20 {
		c.want(fmt.Sprintf("POST /%d/api\nContent-Length: 0", i), "200 OK")
	}
}

func TestNewIndexPageShowsAtOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := dialRaw(t, startProgram(t, "-origin file://%s", dir).http)
	c.want("GET /\nAccept: text/html", "200 OK")
	writeFiles(t, dir, map[string]string{"index.html": "my own page"})
	c.want("GET /\nAccept: text/html", "my own page")
}
