//go:build e2e

package cache

import (
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Uncacheable responses are not serialized. The first five concurrent requests may wait for one response header to
// learn that; after it, requests reach the origin in parallel.
func TestNoStoreRequestsAreNotQueued(t *testing.T) {
	t.Parallel()
	checkNotQueued(t, "/n.bin")
	checkNotQueued(t, "/n.jpg")
}

func checkNotQueued(t *testing.T, path string) {
	var number atomic.Int64
	others, again := newBarrier(4), newBarrier(5)
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		n, met := number.Add(1), true
		switch {
		case n == 1:
			<-time.After(300 * time.Millisecond) // lets the other requests arrive
		case n <= 5:
			met = others()
		default:
			met = again()
		}
		if !met {
			w.WriteHeader(http.StatusTeapot) // the requests were serialized
		}
		w.Header().Set("Cache-Control", "no-store")
		fmt.Fprintf(w, "answer %d", n)
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.timeout", "5m")
	theirs := map[string]bool{}
	f := func(what string, target string) {
		t.Helper()
		responses := concurrently(5, func() response { return e.get(t.Context(), path) })
		logLatencies(t, what, target, responses, lastByte)
		for _, a := range responses {
			if a.err != nil || a.status != http.StatusOK || theirs[string(a.body)] {
				t.Errorf("%s: %d, %q, %v, want an unshared response", what, a.status, a.body, a.err)
			}
			theirs[string(a.body)] = true
		}
	}
	f("five on no-store", "600 ms")
	f("and again", "not queued")
	origin.WantRequests(t, path, 10)
}

// newBarrier returns a function that blocks until n goroutines have called it. It returns false on a timeout.
func newBarrier(n int64) (wait func() bool) {
	var present atomic.Int64
	all := make(chan struct{})
	return func() bool {
		if present.Add(1) == n {
			close(all)
		}
		select {
		case <-all:
			return true
		case <-time.After(proxytest.Timeout / 2): // before the clients time out
			return false
		}
	}
}

// Concurrent requests for an expired object share one conditional request.
func TestExpiredObjectIsRevalidatedOnce(t *testing.T) {
	t.Parallel()
	body := harness.PatternBytes("expired", 0, 100_000)
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"e"`)
		w.Header().Set("Cache-Control", "max-age=1")
		if r.Header.Get("If-None-Match") == `"e"` {
			<-time.After(200 * time.Millisecond)
			w.Header().Set("Cache-Control", "max-age=3600") // so that a late request is a hit
			w.WriteHeader(http.StatusNotModified)
			return
		}
		w.Write(body) //nolint:errcheck // the client sees the failure
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	e.get(t.Context(), "/e.bin").want(t, "the first", http.StatusOK, body)
	<-time.After(2100 * time.Millisecond)
	responses := concurrently(5, func() response { return e.get(t.Context(), "/e.bin") })
	logLatencies(t, "five on an expired object", "one validation, 200 ms", responses, lastByte)
	for _, a := range responses {
		a.want(t, "one of five", http.StatusOK, body)
	}
	origin.WantRequests(t, "/e.bin", 2)
	if requests := origin.Requests("/e.bin"); len(requests) == 2 && requests[1].Header.Get("If-None-Match") != `"e"` {
		t.Errorf("the second request has %q, want the ETag", requests[1].Header)
	}
}

// staticOrigin serves one small object that is fresh for a minute.
func staticOrigin(t testing.TB, body []byte) *harness.RequestLoggingOrigin {
	return harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"f"`)
		w.Header().Set("Cache-Control", "max-age=60")
		w.Header().Set("Content-Type", "video/mp4")
		w.Header().Set("Accept-Ranges", "bytes")
		w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		if r.Method != http.MethodHead {
			w.Write(body) //nolint:errcheck // the client sees the failure
		}
	})
}

// A stored object serves HEAD. A HEAD miss may reach the origin with either method, but must not corrupt a later GET.
func TestHEADIsServedFromCache(t *testing.T) {
	t.Parallel()
	body := harness.PatternBytes("head", 0, 70_000)
	origin := staticOrigin(t, body)
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	head := func(path string) {
		t.Helper()
		a := e.do(t.Context(), http.MethodHead, path)
		if a.err != nil || a.status != http.StatusOK || len(a.body) > 0 || a.header.Get("Content-Length") != "70000" {
			t.Errorf("HEAD %s: %d, %v, %d bytes, %q", path, a.status, a.err, len(a.body), a.header)
		}
	}
	e.get(t.Context(), "/warm.bin").want(t, "GET", http.StatusOK, body)
	head("/warm.bin")
	origin.WantRequests(t, "/warm.bin", 1)

	head("/cold.bin")
	e.get(t.Context(), "/cold.bin").want(t, "GET after HEAD", http.StatusOK, body)
	if n := len(origin.Requests("/cold.bin")); n > 2 {
		t.Errorf("HEAD, then GET: %d requests at the origin, want 1 or 2", n)
	} else {
		t.Logf("HEAD, then GET: %d requests at the origin", n)
	}
	before := len(origin.Requests("/cold.bin"))
	head("/cold.bin")
	e.get(t.Context(), "/cold.bin").want(t, "GET again", http.StatusOK, body)
	origin.WantRequests(t, "/cold.bin", before)
}

// A 404 is cached for its max-age.
func TestNotFoundIsCached(t *testing.T) {
	t.Parallel()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control",
			map[string]string{"/long.bin": "max-age=3600", "/short.bin": "max-age=1"}[r.URL.Path])
		http.Error(w, "there is none", http.StatusNotFound)
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	f := func(path string) {
		t.Helper()
		e.get(t.Context(), path).want(t, path, http.StatusNotFound, []byte("there is none\n"))
	}
	f("/long.bin")
	f("/short.bin")
	proxytest.WaitFor(t, "a second request at the origin", func() bool {
		f("/short.bin")
		return len(origin.Requests("/short.bin")) > 1
	})
	f("/long.bin")
	origin.WantRequests(t, "/long.bin", 1)
}

// Tracking parameters are dropped from the cache key and from the origin request. The order of the other parameters is
// kept.
func TestTrackingParametersAreIgnored(t *testing.T) {
	t.Parallel()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		io.WriteString(w, r.URL.RawQuery) //nolint:errcheck // the client sees the failure
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	f := func(query, want string, requests int) {
		t.Helper()
		e.get(t.Context(), "/q.jpg?"+query).want(t, query, http.StatusOK, []byte(want))
		origin.WantRequests(t, "/q.jpg", requests)
	}
	f("b=2&a=1", "b=2&a=1", 1)
	f("b=2&a=1", "b=2&a=1", 1)
	f("utm_source=mail&b=2&utm_medium=x&a=1", "b=2&a=1", 1)
	f("a=1&b=2", "a=1&b=2", 2) // a signature may cover the order
	f("a=1", "a=1", 3)
}

func TestRangesAreServedFromCache(t *testing.T) {
	t.Parallel()
	body := harness.PatternBytes("stored", 0, slowSize)
	origin := staticOrigin(t, body)
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.slice", "64KiB")
	e.get(t.Context(), "/s.bin").want(t, "all of it", http.StatusOK, body)
	f := func(ranges string, from, to int) {
		t.Helper()
		a := e.get(t.Context(), "/s.bin", "Range", ranges)
		a.want(t, ranges, http.StatusPartialContent, body[from:to])
		if got, want := a.header.Get("Content-Range"),
			fmt.Sprintf("bytes %d-%d/%d", from, to-1, len(body)); got != want {
			t.Errorf("%s: Content-Range %q, want %q", ranges, got, want)
		}
	}
	f("bytes=0-0", 0, 1)
	f("bytes=65535-65536", 65535, 65537) // spans two slices
	f("bytes=65536-131071", 65536, 131072)
	f("bytes=100-", 100, slowSize)
	f("bytes=-100", slowSize-100, slowSize)
	f("bytes=65000-9007199254740991", 65000, slowSize) // as in RFC 8673, used by LL-HLS players

	wantRanges(t, e.get(t.Context(), "/s.bin", "Range", "bytes=0-99,600000-600099"), body,
		[][2]int{{0, 100}, {600000, 600100}})
	origin.WantRequests(t, "/s.bin", 1)

	// may reach the origin, where the object could have grown
	past := e.get(t.Context(), "/s.bin", "Range", "bytes=655360-")
	if past.status != http.StatusRequestedRangeNotSatisfiable || past.header.Get("Content-Range") != "bytes */655360" {
		t.Errorf("range past the end: %d, %q", past.status, past.header)
	}
}

// wantRanges checks a multipart/byteranges response (RFC 9110 §14.6).
func wantRanges(t testing.TB, a response, body []byte, spans [][2]int) {
	t.Helper()
	kind, params, err := mime.ParseMediaType(a.header.Get("Content-Type"))
	if a.err != nil || err != nil || a.status != http.StatusPartialContent || kind != "multipart/byteranges" {
		t.Errorf("two ranges: %d, %v, %v, %q", a.status, a.err, err, a.header)
		return
	}
	if got := a.header.Get("Content-Length"); got != "" && got != fmt.Sprint(len(a.body)) {
		t.Errorf("two ranges: Content-Length %s, but %d bytes", got, len(a.body))
	}
	parts := multipart.NewReader(strings.NewReader(string(a.body)), params["boundary"])
	for _, s := range spans {
		part, err := parts.NextRawPart()
		if err != nil {
			t.Errorf("range %v: %v", s, err)
			return
		}
		got, err := io.ReadAll(part)
		want := fmt.Sprintf("bytes %d-%d/%d", s[0], s[1]-1, len(body))
		if err != nil || string(got) != string(body[s[0]:s[1]]) || part.Header.Get("Content-Range") != want ||
			part.Header.Get("Content-Type") != "video/mp4" {
			t.Errorf("range %v: %d bytes, %v, %q, want %s", s, len(got), err, part.Header, want)
		}
	}
	if _, err := parts.NextRawPart(); err != io.EOF {
		t.Errorf("behind the last range: %v", err)
	}
}

// An open-ended range of an object of unknown length gets the available bytes and then the rest (RFC 8673).
func TestFillServesOpenRange(t *testing.T) {
	t.Parallel()
	object := newSlowObject("growing")
	object.chunked, object.pause = true, newPausePoint()
	origin := harness.NewCacheOrigin(t, object.ServeHTTP)
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	whole := startFill(t, e, "/g.bin", object.pause)
	// returns while the fill is paused
	rest := e.begin(t.Context(), http.MethodGet, "/g.bin", "Range", "bytes=65000-9007199254740991")
	close(object.pause.resume)
	a := rest()
	t.Logf("an open range of a growing object: %d, %q, first byte after %v (target: 5 ms)", a.status,
		a.header["Content-Range"], a.first)
	if a.status == http.StatusOK { // a server may ignore Range (RFC 9110 §14.2)
		a.want(t, "all of it", http.StatusOK, object.body)
	} else {
		a.want(t, "the rest of it", http.StatusPartialContent, object.body[65000:])
		if got := a.header.Get("Content-Range"); !strings.HasPrefix(got, "bytes 65000-") {
			t.Errorf("Content-Range: %q", got)
		}
	}
	whole().want(t, "the whole of it", http.StatusOK, object.body)
	origin.WantRequests(t, "/g.bin", 1)
}
