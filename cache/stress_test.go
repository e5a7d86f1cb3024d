//go:build e2e

package cache

import (
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cache/purge"
)

// A changingOrigin serves files whose content is derived from their number and version. The ETag is the version.
type changingOrigin struct {
	versions [40]atomic.Int64
	requests atomic.Int64
}

func (l *changingOrigin) size(n int) int {
	return int(crc32.ChecksumIEEE([]byte(strconv.Itoa(n)))) % []int{1, 3000, 100_000, 700_000, 900_000}[n%5]
}

// content returns the body of one version of file n.
func (l *changingOrigin) content(n int, version int64) string {
	line := fmt.Sprintf("file %d, version %d; ", n, version)
	return strings.Repeat(line, l.size(n)/len(line)+1)[:l.size(n)]
}

func (l *changingOrigin) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	l.requests.Add(1)
	var n int
	if _, err := fmt.Sscanf(req.URL.Path, "/%d.mp4", &n); err != nil || n >= len(l.versions) {
		http.NotFound(w, req)
		return
	}
	version := l.versions[n].Load()
	w.Header().Set("Etag", fmt.Sprintf(`"%d"`, version))
	w.Header().Set("Cache-Control", []string{
		"max-age=60", "max-age=0", "no-store", "max-age=1, stale-while-revalidate=5",
	}[n%4])
	if n%7 == 3 {
		w.Header().Set("Vary", "Accept-Language")
	}
	body := l.content(n, version)
	switch {
	case n%6 == 5 && req.Header.Get("If-None-Match") == "": // chunked, without range support
		for len(body) > 0 {
			k := min(len(body), 50_000)
			io.WriteString(w, body[:k])
			http.NewResponseController(w).Flush()
			body = body[k:]
		}
	case rand.IntN(30) == 0 && len(body) > 10_000: // truncated response
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		io.WriteString(w, body[:len(body)/2])
		panic(http.ErrAbortHandler)
	default:
		http.ServeContent(w, req, "a.mp4", time.Time{}, strings.NewReader(body))
	}
}

// This test sends concurrent requests to an undersized cache while files change, are purged and are truncated. Every
// response must either match the version in its ETag or fail visibly.
func TestStress(t *testing.T) {
	t.Parallel()
	f := func(name string, change func(*Options)) {
		t.Run(name, func(t *testing.T) {
			l := &changingOrigin{}
			r := startCache(t, l.ServeHTTP, change, func(o *Options) { o.Memory, o.Slice = 4<<20, 64<<10 })
			var wg sync.WaitGroup
			var right, broken atomic.Int64
			visits := make(chan struct{})
			for range 12 {
				wg.Go(func() {
					for range visits {
						r.requestRandomFile(l, &right, &broken)
					}
				})
			}
			for range 120 { // up to twelve requests run concurrently
				l.versions[rand.IntN(len(l.versions))].Add(1)
				r.purge(purge.Order{URL: fmt.Sprintf("/%d.mp4", rand.IntN(len(l.versions))), Soft: rand.IntN(2) == 0})
				visits <- struct{}{}
			}
			close(visits)
			wg.Wait()
			t.Logf("%d correct responses, %d failed, %d requests at the origin", right.Load(), broken.Load(),
				l.requests.Load())
			if right.Load() < 50 || broken.Load() > right.Load()/3 {
				t.Errorf("%d correct responses, %d failed", right.Load(), broken.Load())
			}
		})
	}
	f("ram", func(*Options) {})
	f("disk", func(o *Options) { o.Dir, o.Disk = t.TempDir(), 16<<20 })
	f("lru", func(o *Options) { o.Policy = "lru" })
}

// requestRandomFile sends one random request, and checks the response.
func (r *testCache) requestRandomFile(l *changingOrigin, right, broken *atomic.Int64) {
	n := rand.IntN(len(l.versions))
	n = rand.IntN(n + 1) // favors low numbers
	size := l.size(n)
	var headers []string
	from, to := 0, size
	method := "GET"
	switch rand.IntN(5) {
	case 0:
		if size > 0 {
			from = rand.IntN(size)
			to = from + 1 + rand.IntN(size-from)
			headers = []string{"Range", fmt.Sprintf("bytes=%d-%d", from, to-1)}
		}
	case 1:
		method = "HEAD"
	case 2:
		headers = []string{"Accept-Language", []string{"de", "fr"}[rand.IntN(2)]}
	}
	got := r.try(method, fmt.Sprintf("/%d.mp4", n), headers...)
	version, err := strconv.ParseInt(strings.Trim(got.Header.Get("Etag"), `"`), 10, 64)
	if got.err != nil || got.StatusCode >= 500 {
		broken.Add(1)
		return
	}
	if err != nil {
		r.t.Errorf("%s /%d.mp4 %v: %d without an ETag", method, n, headers, got.StatusCode)
		return
	}
	want := l.content(n, version)
	if got.StatusCode == http.StatusPartialContent {
		want = want[from:to]
	}
	if method == "HEAD" {
		want = ""
	}
	if got.StatusCode != 200 && got.StatusCode != 206 || got.body != want {
		r.t.Errorf("%s /%d.mp4 %v: %d, %d bytes, %.40q…, want %d of version %d, %.40q (%s)", method, n, headers,
			got.StatusCode, len(got.body), got.body,
			len(want), version, want, got.Header["Cache-Status"])
	}
	right.Add(1)
}
