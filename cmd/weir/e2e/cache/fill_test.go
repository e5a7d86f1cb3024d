//go:build e2e

package cache

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A client that arrives during a fill gets the available bytes at once and the rest as they arrive. The origin gets one
// request.
func TestFillServesLateJoiners(t *testing.T) {
	t.Parallel()
	object := newSlowObject("late")
	inChunks := object
	inChunks.chunked = true
	object.pause, inChunks.pause = newPausePoint(), newPausePoint()
	mux := http.NewServeMux()
	mux.Handle("/sized.bin", object)
	mux.Handle("/chunked.bin", inChunks)
	origin := harness.NewCacheOrigin(t, mux.ServeHTTP)
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.slice", "64KiB")
	f := func(path string, h *pausePoint) {
		t.Helper()
		first := startFill(t, e, path, h)
		late := joinFill(t, e, 4, path) // while the origin is still paused
		close(h.resume)
		responses := late()
		logLatencies(t, path+", first byte of late joiners", "10 ms", responses, firstByte)
		for _, a := range append(responses, first()) {
			a.want(t, path, http.StatusOK, object.body)
		}
		origin.WantRequests(t, path, 1)
		again := e.get(t.Context(), path)
		again.want(t, path+" again", http.StatusOK, object.body)
		if !again.isHit() || again.header.Get("Etag") != `"late"` {
			t.Errorf("%s again: %q", path, again.header)
		}
		origin.WantRequests(t, path, 1)
	}
	f("/sized.bin", object.pause)
	f("/chunked.bin", inChunks.pause)
}

// A range that the fill has passed is served from it. A range far ahead gets its own slice, fetched once for all
// clients.
func TestFillServesRanges(t *testing.T) {
	t.Parallel()
	object := newSlowObject("ranges")
	object.pause = newPausePoint()
	origin := harness.NewCacheOrigin(t, object.ServeHTTP)
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.slice", "64KiB")
	whole := startFill(t, e, "/r.bin", object.pause)

	filled := concurrently(2, func() response { return e.get(t.Context(), "/r.bin", "Range", "bytes=100-70000") })
	logLatencies(t, "a range behind the fill", "5 ms", filled, lastByte)
	for _, a := range filled {
		a.want(t, "a range behind the fill", http.StatusPartialContent, object.body[100:70001])
	}
	origin.WantRequests(t, "/r.bin", 1)

	far := concurrently(4, func() response { return e.get(t.Context(), "/r.bin", "Range", "bytes=600000-600099") })
	logLatencies(t, "a range far ahead", "at once", far, lastByte)
	for _, a := range far {
		a.want(t, "a range far ahead", http.StatusPartialContent, object.body[600000:600100])
		if got := a.header.Get("Content-Range"); got != "bytes 600000-600099/655360" {
			t.Errorf("Content-Range: %q", got)
		}
	}
	origin.WantRequests(t, "/r.bin", 2)
	if requests := origin.Requests("/r.bin"); len(requests) == 2 {
		var from, to int64
		//nolint:errcheck // on failure they stay 0
		fmt.Sscanf(requests[1].Header.Get("Range"), "bytes=%d-%d", &from, &to)
		if from > 600000 || to < 600099 || to-from >= slowSlice {
			t.Errorf("the origin got Range %q, want the enclosing slice of %d bytes",
				requests[1].Header.Get("Range"), slowSlice)
		}
	}
	close(object.pause.resume)
	whole().want(t, "the whole of it", http.StatusOK, object.body)
	// The data from the fill and from the slice now form one object.
	e.get(t.Context(), "/r.bin", "Range", "bytes=500000-620000").want(t, "a range over both",
		http.StatusPartialContent, object.body[500000:620001])
	if n := len(origin.Requests("/r.bin")); n != 2 {
		t.Errorf("%d requests at the origin, want 2: the range was already cached", n)
	}
}

func TestFillOutlivesFirstClient(t *testing.T) {
	t.Parallel()
	object, sent := newSlowObject("leaves"), make(chan struct{}, 10)
	object.pause = newPausePoint()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		object.ServeHTTP(w, r)
		sent <- struct{}{}
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	ctx, leave := context.WithCancel(t.Context())
	first := e.begin(ctx, http.MethodGet, "/left.bin")
	leave()
	if a := first(); a.err == nil {
		t.Fatal("the first request was not canceled")
	}
	close(object.pause.resume)
	select {
	case <-sent:
	case <-time.After(proxytest.Timeout):
		t.Fatal("the fill did not continue")
	}
	a := e.get(t.Context(), "/left.bin")
	a.want(t, "the next", http.StatusOK, object.body)
	origin.WantRequests(t, "/left.bin", 1)
	if a := e.get(t.Context(), "/left.bin"); !a.isHit() {
		t.Errorf("the third: %q, want a hit", a.header["Cache-Status"])
	}
}

// When the origin aborts a fill, every client sees an error and nothing is stored, so a later response does not mix
// versions.
func TestFillAbortedIsNotStored(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	object := newSlowObject("one")
	object.resetAfter = 10
	set := func(change func()) {
		mu.Lock()
		defer mu.Unlock()
		change()
	}
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		var now slowObject
		set(func() {
			now = object
			if object.resetAfter > 0 {
				object.resetAfter = 1 // attempts to resume fail too
			}
		})
		now.ServeHTTP(w, r)
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.slice", "64KiB")
	f := func(path string, chunked bool) {
		t.Helper()
		h := newPausePoint()
		set(func() {
			object = newSlowObject("one")
			object.resetAfter, object.chunked, object.pause = 10, chunked, h
		})
		first := startFill(t, e, path, h)
		late := joinFill(t, e, 2, path)
		close(h.resume)
		readers := append(late(), first())
		for i, a := range readers {
			if a.err == nil && a.status < 500 {
				t.Errorf("%s, viewer %d: %d with %d bytes, and no sign of truncation", path, i, a.status, len(a.body))
			}
			if !bytes.HasPrefix(object.body, a.body) && a.status == http.StatusOK {
				t.Errorf("%s, viewer %d: wrong bytes", path, i)
			}
			t.Logf("%s, viewer %d: %d, %d bytes, %v", path, i, a.status, len(a.body), a.err)
		}
		set(func() { object = newSlowObject("two") })
		before := len(origin.Requests(path))
		e.get(t.Context(), path).want(t, path+" later", http.StatusOK, newSlowObject("two").body)
		if after := origin.Requests(path); len(after) != before+1 {
			t.Errorf("%s later: %d requests at the origin, want 1", path, len(after)-before)
		}
	}
	f("/sized.bin", false)
	f("/chunked.bin", true)
}

// Requests that arrive before the origin's response header also share one fill.
func TestFillCollapsesConcurrentMisses(t *testing.T) {
	t.Parallel()
	object := newSlowObject("many")
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		<-time.After(400 * time.Millisecond)
		w.Header().Set("Cache-Control", "max-age=60")
		w.Write(object.body) //nolint:errcheck // the client sees the failure
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	for _, a := range concurrently(6, func() response { return e.get(t.Context(), "/m.bin") }) {
		a.want(t, "one of six", http.StatusOK, object.body)
	}
	origin.WantRequests(t, "/m.bin", 1)
	proxytest.WaitFor(t, "a hit", func() bool { return e.get(t.Context(), "/m.bin").isHit() })
	origin.WantRequests(t, "/m.bin", 1)
}
