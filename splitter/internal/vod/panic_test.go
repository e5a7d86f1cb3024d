package vod

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// panickingCache panics at the requests that match.
type panickingCache struct {
	http.RoundTripper
	match func(*http.Request) bool
}

func (c panickingCache) RoundTrip(req *http.Request) (*http.Response, error) {
	if c.match(req) {
		panic("injected")
	}
	return c.RoundTripper.RoundTrip(req)
}

// A panic while an asset is opened or read fails one request, and the next one succeeds.
func TestPanicFailsOneRequest(t *testing.T) {
	w := proxytest.WatchPanics(t, proxy.ScopeVOD)
	l := libraryOver(t, testMedia(t), w.Log)
	var isArmed atomic.Bool
	l.cache = panickingCache{l, func(*http.Request) bool { return isArmed.Swap(false) }}
	f := func(name, recoveredIn string) (body string) {
		t.Helper()
		isArmed.Store(true)
		if status, _ := httpGet(t.Context(), l, "/vod/mfra.mp4/"+name); status != http.StatusBadGateway {
			t.Errorf("%s: status %d after a panic, want 502", name, status)
		}
		w.Expect(recoveredIn)
		status, body := httpGet(t.Context(), l, "/vod/mfra.mp4/"+name)
		if status != http.StatusOK {
			t.Errorf("%s: status %d for the next request, want 200", name, status)
		}
		return body
	}
	playlist := f("film_0.m3u8", "asset.OpenVariant")
	f(segmentURI.FindAllString(playlist, 2)[1], "MuxSegment")
	if !l.limiter.total.TryAcquire(minOpenLimit) {
		t.Error("the panic left memory reserved")
	}
}

// A panic on the goroutine that checks a variant omits that variant.
func TestPanicOmitsOneVariant(t *testing.T) {
	origin := testMedia(t)
	origin["all.m3u8"] = []byte(
		"#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nts.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=2\nfmp4.m3u8\n")
	w := proxytest.WatchPanics(t, proxy.ScopeVOD)
	l := libraryOver(t, origin, w.Log)
	var checks atomic.Int32
	l.cache = panickingCache{l, func(req *http.Request) bool { // the first variant checks its two playlists
		return req.Header.Get("Range") == "bytes=0-0" && checks.Add(1) > 2
	}}
	status, body := httpGet(t.Context(), l, "/vod/all.m3u8/index.m3u8")
	if status != http.StatusOK || strings.Count(body, "#EXT-X-STREAM-INF") != 1 {
		t.Errorf("got %d, want 200 and one variant:\n%s", status, body)
	}
	w.Expect("errgroup")
}
