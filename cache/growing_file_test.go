package cache

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cache/internal/live"
)

// A growingFile is an origin for a file that is being appended to. Like nginx, it changes the ETag with the size.
type growingFile struct {
	body     string
	size     atomic.Int64
	playlist string        // a playlist that lists the file
	age      time.Duration // how far Last-Modified is in the past
}

func (o *growingFile) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if strings.HasSuffix(req.URL.Path, ".m3u8") {
		serveText(o.playlist)(w, req)
		return
	}
	n := o.size.Load()
	w.Header().Set("Etag", fmt.Sprintf(`"%x"`, n))
	http.ServeContent(w, req, "a.ts", time.Now().Add(-time.Second-o.age), strings.NewReader(o.body[:n]))
}

// A range past the end of a cached file is checked with the origin, so that viewers get bytes that were appended later.
func TestGrowingFileIsRevalidated(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &growingFile{body: randomBytes(5 << 20)}
		o.size.Store(1 << 20)
		r := startCache(t, o.ServeHTTP)
		f := func(from, to, code, requests int) {
			t.Helper()
			want := ""
			if code == http.StatusPartialContent {
				want = o.body[from:min(to, int(o.size.Load()))]
			}
			for range 2 {
				time.Sleep(2 * live.SizeTTL)
				r.expect(r.get("/rec.ts", "Range", byteRange(from, to)), code, want, "")
			}
			r.expectOriginRequests("", requests)
		}
		f(0, 1000, 206, 1)
		f(2<<20, 2<<20+1000, 416, 3) // each request revalidates
		for range 10 {
			r.expect(r.get("/rec.ts", "Range", byteRange(2<<20, 2<<20+1000)), 416, "", "; hit") // within live.SizeTTL
		}
		r.expectOriginRequests("", 3)
		o.size.Store(2<<20 + 500)
		f(2<<20, 2<<20+1000, 206, 5) // partly satisfiable, so both requests revalidate
		o.size.Store(3 << 20)
		f(2<<20, 2<<20+1000, 206, 6) // now fully satisfiable
		f(2<<20+1000, 2<<20+2000, 206, 6)
	})
}

// A file in a live playlist may be growing whatever its Last-Modified says, so a partly satisfiable range revalidates
// it.
func TestGrowingLiveSegmentIsRevalidated(t *testing.T) {
	f := func(list string, want int) {
		t.Helper()
		inBubble(t, func(t bubble) {
			o := &growingFile{body: randomBytes(2 << 20), age: time.Hour, playlist: list}
			o.size.Store(1 << 20)
			r := startCache(t, o.ServeHTTP, func(o *Options) { o.Prefetch = 0 })
			r.get("/i.m3u8")
			r.get("/rec.ts")
			o.size.Store(2 << 20)
			time.Sleep(2 * live.SizeTTL)
			r.expect(r.get("/rec.ts", "Range", byteRange(1<<20-1000, 1<<20+1000)), 206,
				o.body[1<<20-1000:1<<20-1000+want], "")
		})
	}
	const list = "#EXTM3U\n#EXT-X-TARGETDURATION:60\n#EXTINF:60,\nrec.ts\n"
	f(list, 2000)
	f(list+"#EXT-X-ENDLIST\n", 1000)
}
