package origin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/internal/download"
	"weir/proxy"
)

// mirrors returns a round-robin balancer with two origins that serve the same file with different ETags.
func mirrors(t *testing.T, file []byte) *Balancer {
	t.Helper()
	return roundRobin(fileBalancer(t, &fileOrigin{file: file, header: etag(`"1a"`)},
		&fileOrigin{file: file, header: etag(`"2b"`)}))
}

func roundRobin(b *Balancer) *Balancer {
	for _, o := range b.table.all() {
		o.sessions = 0
	}
	b.opts.Balance = "roundrobin"
	return b
}

// fetchRange requests a range of the file and returns the ETag of the response.
func fetchRange(t *testing.T, b *Balancer, from int, file []byte, fields ...string) (etag string) {
	t.Helper()
	req := newRequest(t, http.MethodGet, "/movie.mp4", nil)
	req = req.WithContext(proxy.WithViewer(req.Context(), &proxy.Viewer{Addr: netip.MustParseAddrPort("192.0.2.1:1")}))
	to := min(from+1000, len(file))
	req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, to-1))
	for i := 0; i < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	res, err := b.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusPartialContent ||
		!bytes.Equal(body, file[from:to]) {
		t.Errorf("from %d: %s, %d bytes, %v", from, res.Status, len(body), err)
	}
	return res.Header.Get("Etag")
}

// A download stays on the mirror where it began, with or without If-Range.
func TestDownloadStaysWithItsMirror(t *testing.T) {
	t.Parallel()
	file := content(20_000)
	b := mirrors(t, file)
	seen := map[string]bool{}
	for range 4 {
		began := fetchRange(t, b, 0, file)
		seen[began] = true
		for from := 1000; from < len(file); from += 1000 {
			if got := fetchRange(t, b, from, file); got != began {
				t.Fatalf("began with %s, and from %d on %s", began, from, got)
			}
			if got := fetchRange(t, b, from, file, "If-Range", began); got != began {
				t.Fatalf("requested %s from %d on, got %s", began, from, got)
			}
		}
	}
	if len(seen) != 2 {
		t.Errorf("all four began with %v: mirrors share the work", seen)
	}
}

// fetchVersion requests a range as the cache does for a file with a weak ETag, and returns the version that it gets.
func fetchVersion(t *testing.T, b *Balancer, v proxy.FileVersion) proxy.FileVersion {
	t.Helper()
	req := newRequest(t, http.MethodGet, "/movie.mp4", nil)
	req.Header.Set("Range", "bytes=1000-1999")
	var opts proxy.FetchOptions
	if v.ETag != "" {
		opts.Version = &v
	}
	res, err := b.Fetch(req, opts)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	return proxy.FileVersion{ETag: res.Header.Get("Etag"), LastModified: res.Header.Get("Last-Modified")}
}

func TestSlicesWithAWeakETagStayWithTheirVersion(t *testing.T) {
	t.Parallel()
	monday := time.Date(1990, time.January, 1, 0, 0, 0, 0, time.UTC)
	tuesday := monday.AddDate(0, 0, 1)
	f := func(otherTag string, otherDate time.Time, wantStrays int32) {
		t.Helper()
		file := content(20_000)
		one := &fileOrigin{file: file, header: etag(`W/"a"`), date: monday}
		two := &fileOrigin{file: file, header: etag(otherTag), date: otherDate}
		b := roundRobin(fileBalancer(t, one, two))
		want := proxy.FileVersion{ETag: `W/"a"`, LastModified: monday.Format(http.TimeFormat)}
		for range 2 { // each origin starts a download
			fetchVersion(t, b, proxy.FileVersion{})
		}
		for range 10 {
			if got := fetchVersion(t, b, want); got != want {
				t.Errorf("beside %s of %s: got %v", otherTag, otherDate, got)
			}
		}
		if strays := two.asked.Load() - 1; strays != wantStrays {
			t.Errorf("the origin with %s of %s got %d slices, want %d", otherTag, otherDate, strays, wantStrays)
		}
		for range 4 { // the download is no longer tracked
			b.router.downloads = download.NewTracker(b.log)
			if got := fetchVersion(t, b, want); got != want {
				t.Errorf("beside %s of %s: got %v in a search", otherTag, otherDate, got)
			}
		}
	}
	f(`W/"b"`, tuesday, 0)
	f(`W/"a"`, tuesday, 0)
	f(`W/"b"`, monday, 0)
	f(`W/"a"`, monday, 5)
}

// Mirrors with the same ETag share the range requests of a download.
func TestIdenticalMirrorsShareLoad(t *testing.T) {
	t.Parallel()
	file := content(20_000)
	one, two := &fileOrigin{file: file, header: etag(`"1a"`)}, &fileOrigin{file: file, header: etag(`"1a"`)}
	b := roundRobin(fileBalancer(t, one, two))
	for range 2 {
		fetchRange(t, b, 0, file)
	}
	for range 10 {
		fetchRange(t, b, 5000, file, "If-Range", `"1a"`)
	}
	if a, b := one.asked.Load(), two.asked.Load(); a != 6 || b != 6 {
		t.Errorf("asked %d and %d times, want 6 each", a, b)
	}
}

// A range request reaches the mirror with the matching ETag, even if the download was not tracked.
func TestRangeFindsItsMirror(t *testing.T) {
	t.Parallel()
	file := content(20_000)
	b := mirrors(t, file)
	for from := range 10 {
		b.router.downloads = download.NewTracker(b.log)
		for _, tag := range []string{`"1a"`, `"2b"`} {
			if got := fetchRange(t, b, from, file, "If-Range", tag); got != tag {
				t.Errorf("requested %s, got %s", tag, got)
			}
		}
	}
	if failed := failureCounts(b); failed[0]+failed[1] != 0 {
		t.Errorf("%v counted as failures", failed)
	}
}

// If the only mirror with the requested version has died, the client receives another version in full.
func TestMirrorThatDied(t *testing.T) {
	t.Parallel()
	file := content(20_000)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`"1a"`)}, &fileOrigin{file: file, header: etag(`"2b"`)},
		&fileOrigin{file: file, header: etag(`"3c"`)})
	// use up the one allowed dial
	if c, err := dialOnce(b, b.table.all()[0].addr).Dial(t.Context(), "tcp", b.table.all()[0].addr); err == nil {
		c.Close()
	}
	if n, err := fetch(t, b, file, "Range", "bytes=5000-", "If-Range", `"1a"`); err != nil || n != len(file) {
		t.Errorf("%d bytes, %v; want all %d", n, err, len(file))
	}
}

// If no mirror has the requested version, a full response is preferred to any error from the other mirrors.
func TestWholeFileWhenRangeIsGone(t *testing.T) {
	t.Parallel()
	file := content(20_000)
	f := func(codes ...int) { // status codes of the origins after the first; 0 means unreachable
		t.Helper()
		all := []*fileOrigin{{file: file, header: etag(`"2b"`)}}
		for _, code := range codes {
			all = append(all, &fileOrigin{hook: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }})
		}
		b := fileBalancer(t, all...)
		dial := new(net.Dialer).DialContext
		b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			for i, code := range codes {
				if code == 0 && b.table.all()[i+1].addr == addr {
					return nil, errors.New("dead")
				}
			}
			return dial(ctx, network, addr)
		}
		if n, err := fetch(t, b, file, "Range", "bytes=5000-", "If-Range", `"1a"`); err != nil || n != len(file) {
			t.Errorf("%v: %d bytes, %v; want all %d", codes, n, err, len(file))
		}
	}
	f(404)
	f(404, 404)
	f(503, 0)
	f(416, 503)
}

// The full response is not delayed indefinitely by a mirror that hangs.
func TestWholeFileBesideASilentMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := hedgingBalancer(t, func(string, *http.Request) (string, time.Duration) { return "", time.Hour })
		for range 10 { // either mirror may be tried first
			resetHealth(b)
			began := time.Now()
			code, body := fetchText(t, b, "GET", "/movie.mp4", "Range", "bytes=5000-", "If-Range", `"1a"`)
			if elapsed := time.Since(began); code != http.StatusOK || body == "" || elapsed > time.Minute {
				t.Errorf("%d, %d bytes after %v", code, len(body), elapsed)
			}
		}
		closeIdle(b)
	})
}

// The retry budget keeps a bogus If-Range from querying all origins every time.
func TestUnknownValidatorIsBudgeted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin.health-interval=0", "-origin", "http://a", "-origin", "http://b", "-origin", "http://c",
			"-origin", "http://d")
		var asked atomic.Int64
		servePipes(b, func(string, *http.Request) (string, time.Duration) {
			asked.Add(1)
			return "movie", 0
		})
		const requests = 100
		for range requests {
			if code, body := fetchText(t, b, "GET", "/movie.mp4", "Range", "bytes=1-", "If-Range",
				`"x"`); code != http.StatusOK || body != "movie" {
				t.Fatalf("%d %q", code, body)
			}
		}
		if n := asked.Load(); n > requests*(1+retryRatio)+retryBurst {
			t.Errorf("%d requests for %d", n, requests)
		}
		closeIdle(b)
	})
}
