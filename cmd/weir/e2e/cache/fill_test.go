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

// TestCacheBarsLateJoiners: who comes while an object is being fetched gets what is
// there at once and the rest as it comes, and the origin is asked once.
func TestCacheBarsLateJoiners(t *testing.T) {
	t.Parallel()
	object := newSlowObject("late")
	inChunks := object
	inChunks.chunked = true
	object.half, inChunks.half = newHalf(), newHalf()
	mux := http.NewServeMux()
	mux.Handle("/sized.bin", object)
	mux.Handle("/chunked.bin", inChunks)
	origin := harness.NewCacheOrigin(t, mux.ServeHTTP)
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.slice", "64KiB")
	f := func(path string, h *half) {
		t.Helper()
		first := began(t, e, path, h)
		late := joined(t, e, 4, path) // before there is the rest
		close(h.rest)
		answers := late()
		slowest(t, path+", first byte of late joiners", "10 ms", answers, firstByte)
		for _, a := range append(answers, first()) {
			a.is(t, path, http.StatusOK, object.body)
		}
		origin.WasAsked(t, path, 1)
		again := e.get(t.Context(), path)
		again.is(t, path+" again", http.StatusOK, object.body)
		if !again.hit() || again.header.Get("Etag") != `"late"` {
			t.Errorf("%s again: %q", path, again.header)
		}
		origin.WasAsked(t, path, 1)
	}
	f("/sized.bin", object.half)
	f("/chunked.bin", inChunks.half)
}

// TestCacheBarsRangesOfAFill: a range that is there already is answered from the
// fill; one that is far ahead by a slice of its own, fetched once whoever asks.
func TestCacheBarsRangesOfAFill(t *testing.T) {
	t.Parallel()
	object := newSlowObject("ranges")
	object.half = newHalf()
	origin := harness.NewCacheOrigin(t, object.ServeHTTP)
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.slice", "64KiB")
	whole := began(t, e, "/r.bin", object.half)

	filled := several(2, func() cacheAnswer { return e.get(t.Context(), "/r.bin", "Range", "bytes=100-70000") })
	slowest(t, "a range that is there", "5 ms", filled, lastByte)
	for _, a := range filled {
		a.is(t, "a range that is there", http.StatusPartialContent, object.body[100:70001])
	}
	origin.WasAsked(t, "/r.bin", 1)

	far := several(4, func() cacheAnswer { return e.get(t.Context(), "/r.bin", "Range", "bytes=600000-600099") })
	slowest(t, "a range far ahead", "at once", far, lastByte)
	for _, a := range far {
		a.is(t, "a range far ahead", http.StatusPartialContent, object.body[600000:600100])
		if got := a.header.Get("Content-Range"); got != "bytes 600000-600099/655360" {
			t.Errorf("Content-Range: %q", got)
		}
	}
	origin.WasAsked(t, "/r.bin", 2)
	if asked := origin.Asked("/r.bin"); len(asked) == 2 {
		var from, to int64
		fmt.Sscanf(asked[1].Header.Get("Range"), "bytes=%d-%d", &from, &to) //nolint:errcheck // then they are 0
		if from > 600000 || to < 600099 || to-from >= slowSlice {
			t.Errorf("the origin was asked for %q, want the slice of %d bytes that it is in", asked[1].Header.Get("Range"), slowSlice)
		}
	}
	close(object.half.rest)
	whole().is(t, "the whole of it", http.StatusOK, object.body)
	// What is there of it by now, from a fill and a slice, is one object.
	e.get(t.Context(), "/r.bin", "Range", "bytes=500000-620000").is(t, "a range over both", http.StatusPartialContent, object.body[500000:620001])
	if n := len(origin.Asked("/r.bin")); n != 2 {
		t.Errorf("%d requests at the origin, want 2: what was fetched is there", n)
	}
}

// TestCacheBarsFirstLeaves: the viewer who began a fill is nobody special.
func TestCacheBarsFirstLeaves(t *testing.T) {
	t.Parallel()
	object, sent := newSlowObject("leaves"), make(chan struct{}, 10)
	object.half = newHalf()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		object.ServeHTTP(w, r)
		sent <- struct{}{}
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	ctx, leave := context.WithCancel(t.Context())
	first := e.begin(ctx, http.MethodGet, "/left.bin")
	leave()
	if a := first(); a.err == nil {
		t.Fatal("nobody left")
	}
	close(object.half.rest)
	select {
	case <-sent:
	case <-time.After(proxytest.Timeout):
		t.Fatal("the fill did not go on")
	}
	a := e.get(t.Context(), "/left.bin")
	a.is(t, "the next", http.StatusOK, object.body)
	origin.WasAsked(t, "/left.bin", 1)
	if a := e.get(t.Context(), "/left.bin"); !a.hit() {
		t.Errorf("the third: %q, want a hit", a.header["Cache-Status"])
	}
}

// TestCacheBarsAbortedFill: when the origin breaks off, everybody sees that, and
// nothing is kept: what comes later is all of one piece.
func TestCacheBarsAbortedFill(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	object := newSlowObject("one")
	object.breaks = 10
	set := func(change func()) {
		mu.Lock()
		defer mu.Unlock()
		change()
	}
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		var now slowObject
		set(func() {
			now = object
			if object.breaks > 0 {
				object.breaks = 1 // also who asks for the rest gets none
			}
		})
		now.ServeHTTP(w, r)
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB", "-cache.slice", "64KiB")
	f := func(path string, chunked bool) {
		t.Helper()
		h := newHalf()
		set(func() {
			object = newSlowObject("one")
			object.breaks, object.chunked, object.half = 10, chunked, h
		})
		first := began(t, e, path, h)
		late := joined(t, e, 2, path)
		close(h.rest)
		readers := append(late(), first())
		for i, a := range readers {
			if a.err == nil && a.status < 500 {
				t.Errorf("%s, viewer %d: %d with %d bytes, and no sign that it is not all", path, i, a.status, len(a.body))
			}
			if !bytes.HasPrefix(object.body, a.body) && a.status == http.StatusOK {
				t.Errorf("%s, viewer %d: got what is not in it", path, i)
			}
			t.Logf("%s, viewer %d: %d, %d bytes, %v", path, i, a.status, len(a.body), a.err)
		}
		set(func() { object = newSlowObject("two") })
		before := len(origin.Asked(path))
		e.get(t.Context(), path).is(t, path+" later", http.StatusOK, newSlowObject("two").body)
		if after := origin.Asked(path); len(after) != before+1 {
			t.Errorf("%s later: %d requests at the origin, want 1", path, len(after)-before)
		}
	}
	f("/sized.bin", false)
	f("/chunked.bin", true)
}

// TestCacheBarsManyAtOnce: before there is a header, too, the origin is asked once.
func TestCacheBarsManyAtOnce(t *testing.T) {
	t.Parallel()
	object := newSlowObject("many")
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		<-time.After(400 * time.Millisecond)
		w.Header().Set("Cache-Control", "max-age=60")
		w.Write(object.body) //nolint:errcheck // the viewer says it
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	for _, a := range several(6, func() cacheAnswer { return e.get(t.Context(), "/m.bin") }) {
		a.is(t, "one of six", http.StatusOK, object.body)
	}
	origin.WasAsked(t, "/m.bin", 1)
	proxytest.WaitFor(t, "a hit", func() bool { return e.get(t.Context(), "/m.bin").hit() })
	origin.WasAsked(t, "/m.bin", 1)
}
