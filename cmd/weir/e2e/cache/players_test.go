//go:build e2e

package cache

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var originLine = regexp.MustCompile(`(?i)\nOrigin: .*`)

var recordingComment = regexp.MustCompile(`(?m)^#.*\n`)

// The requests in testdata/players were recorded from real players, directly and behind nginx and HAProxy; only their
// paths are changed. On a kept connection, each takes the fast path if it is a hit.
func TestRecordedPlayersTakeFastPath(t *testing.T) {
	t.Parallel()
	files := map[string]string{
		"index.m3u8":  "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\nsegment1.ts\n#EXT-X-ENDLIST\n",
		"index.mpd":   `<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" type="static"><Period/></MPD>`,
		"segment1.ts": strings.Repeat("x", 300_000), "segment1.m4s": strings.Repeat("y", 30_000),
	}
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Etag", `"a"`)
		http.ServeContent(w, r, r.URL.Path, time.Unix(1e9, 0), strings.NewReader(files[path.Base(r.URL.Path)]))
	})
	e := startCache(t, origin.URL, "-mode", "splitter,cache", "-splitter.udp", "", "-cache.prefetch", "0",
		"-trusted-proxies", "127.0.0.0/8")
	for name, body := range files {
		e.get(t.Context(), "/live/"+name).want(t, name, http.StatusOK, []byte(body))
	}
	proxytest.WaitFor(t, "the files are stored", func() bool { return e.cacheCounter(t, "stored") == float64(len(files)) })
	conn, err := net.Dial("tcp", strings.TrimPrefix(e.url, "http://"))
	proxytest.Must(t, err)
	defer conn.Close()
	responses := bufio.NewReader(conn)
	send := func(request string) response {
		_, err := io.WriteString(conn, strings.ReplaceAll(request+"\n\n", "\n", "\r\n"))
		proxytest.Must(t, err)
		res, err := http.ReadResponse(responses, nil)
		proxytest.Must(t, err)
		_, err = io.Copy(io.Discard, res.Body)
		return response{status: res.StatusCode, header: res.Header, err: err}
	}
	recordings, _ := filepath.Glob("testdata/players/*.http")
	if len(recordings) == 0 {
		t.Fatal("no recordings")
	}
	for _, name := range recordings {
		text, err := os.ReadFile(name)
		proxytest.Must(t, err)
		requests := strings.TrimSpace(recordingComment.ReplaceAllString(string(text), ""))
		for request := range strings.SplitSeq(requests, "\n\n") {
			site := originLine.FindString(request) // the first request of a site waits for a CORS probe
			// A request that overtakes the end of net/http's response stays with net/http.
			proxytest.WaitFor(t, "the connection is on the fast path", func() bool {
				before := e.fastPathResponses(t)
				send("GET /live/segment1.m4s HTTP/1.1\nHost: edge" + site)
				return e.fastPathResponses(t) > before
			})
			before := e.fastPathResponses(t)
			a := send(request)
			needsOrigin := strings.Contains(request, "no-cache") && strings.Contains(request, ".m3u8 ") // VLC's reload
			if isFast := e.fastPathResponses(t) > before; isFast == needsOrigin || a.isHit() == needsOrigin || a.err != nil {
				t.Errorf("%s: status %d, %s, %v; on the fast path is %v:\n%s",
					name, a.status, a.header.Get("Cache-Status"), a.err, isFast, request)
			}
		}
	}
}
