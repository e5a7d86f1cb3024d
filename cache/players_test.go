package cache

import (
	"bytes"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/media"
)

// A player is a way to request media.
type player struct {
	name    string
	headers []string // names and values
	first   []string // the method and further headers of a request that precedes each GET
}

// players starts with the headers that ffmpeg 5.1 sends for live HLS. The e2e tag adds further players.
var players = []player{
	{name: "ffmpeg", headers: []string{
		"User-Agent", "Lavf/59.27.100", "Accept", "*/*", "Range", "bytes=0-", "Icy-MetaData", "1",
	}},
	{name: "HEAD first", first: []string{"HEAD"}},
	{name: "conditional first", first: []string{"GET", "If-None-Match", "*", "Range", "bytes=0-"}},
}

// forEachPlayer runs f in a bubble with plain requests, and then with those of each player and an origin that honors
// ranges.
func forEachPlayer(t *testing.T, f func(t bubble)) {
	t.Helper()
	inBubble(t, f)
	for _, p := range players {
		t.Run(p.name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(bubble{t, &p}) }) })
	}
}

func playerOf(t testing.TB) *player {
	b, _ := t.(bubble)
	return b.player
}

// revalidates reports whether the player demands origin requests (RFC 9111 §5.2.1), so that it need not get hits.
func (p *player) revalidates() bool { return p.sends("Cache-Control") }

func (p *player) sends(nameOrValue string) bool {
	return p != nil && slices.Contains(p.headers, nameOrValue)
}

// startsWith reports whether a request with this method precedes each GET.
func (p *player) startsWith(method string) bool { return p != nil && slices.Contains(p.first, method) }

// isProbe reports whether an origin request is the player's proxied HEAD, or the CORS probe for its site.
func (p *player) isProbe(req *http.Request) bool {
	return p != nil && (req.Method == "HEAD" || req.Header["Origin"] != nil && req.Header.Get("Range") == "bytes=0-0")
}

// get sends a request with the player's headers, except those that the test sets. It reports a 206 for the player's own
// range as a 200, and the Cache-Status of a preceding request that started a fill.
func (p *player) get(r *testCache, target string, own []string) testResponse {
	r.t.Helper()
	with := func(more []string) []string {
		all := slices.Clone(own)
		for pair := range slices.Chunk(more, 2) {
			if !slices.Contains(own, pair[0]) {
				all = append(all, pair...)
			}
		}
		return all
	}
	var status string
	if p.first != nil && !slices.Contains(own, "Cache-Control") {
		status = r.do(p.first[0], target, with(p.first[1:])...).Header.Get("Cache-Status")
	}
	got := r.do("GET", target, with(p.headers)...)
	if strings.Contains(status, "fwd=") {
		got.Header.Add("Cache-Status", status)
	}
	isEmpty := got.Header.Get("Content-Range") == "bytes */0" // has no satisfiable range (RFC 9110 §14.1.1)
	if (got.StatusCode == 206 || isEmpty) && !slices.Contains(own, "Range") {
		got.StatusCode = 200
	}
	return got
}

// withRanges makes an origin honor Range.
func withRanges(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		rec := httptest.NewRecorder()
		serve(rec, req)
		maps.Copy(w.Header(), rec.Header())
		if rec.Code == 200 && req.Header["Range"] != nil {
			http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(rec.Body.Bytes()))
			return
		}
		w.WriteHeader(rec.Code)
		rec.Body.WriteTo(w) //nolint:errcheck // the client sees a failed write
	}
}

// manifestNames are a path and a Content-Type for each way to recognize a playlist.
var manifestNames = map[string]string{
	"/v/i.m3u8": "text/plain", "/v/typed": "application/x-mpegurl", "/v/untyped": "application/octet-stream",
}

// Any range of a playlist that is longer than a slice is served from a parsed copy.
func TestRangeOfLongPlaylist(t *testing.T) {
	text := numberedPlaylist(1, "#"+strings.Repeat("x", 300<<10)+"\n")
	ranges := map[string]string{"0-": text, "2-5": text[2:6], "300000-": text[300000:], "-5": "4.ts\n"}
	for path, kind := range manifestNames {
		for spec, want := range ranges {
			inBubble(t, func(t bubble) {
				serve := serveText(text, "Content-Type", kind, "Etag", `"a"`, "Cache-Control", "max-age=60")
				r := startCache(t, withRanges(serve), func(o *Options) { o.Slice = 256 << 10 }).withoutViewer()
				r.expect(r.get(path, "Range", "bytes="+spec), 206, want, "stored")
				r.expect(r.get(path), 200, text, "hit; ttl=1")
			})
		}
	}
}

// A playlist that is on disk as a slice is fetched again. Release 4 wrote testdata/sliced.
func TestSlicedPlaylistOnDisk(t *testing.T) {
	inBubble(t, func(t bubble) {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS("testdata/sliced")); err != nil {
			t.Fatal(err)
		}
		text := numberedPlaylist(7, "")
		r := startCache(t, withRanges(serveText(text)), func(o *Options) { o.Dir, o.Disk = dir, 64<<20 }).public()
		<-r.store.tiers.Disk.Scanned()
		// The class that a name or a Content-Type gives.
		r.store.table.variants("/typed")[0].update(func(m *objectMetadata) { m.Class = media.LivePlaylist })
		r.expect(r.get("/typed", "Range", "bytes=0-"), 206, text, "stored")
		r.expect(r.get("/untyped", "Range", "bytes=0-"), 206, text, "stored")
		r.expect(r.get("/text", "Range", "bytes=0-"), 206, "hello\n", "; hit")
	})
}
