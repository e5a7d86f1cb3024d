//go:build e2e

package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

func TestProxiedStreamsAreListed(t *testing.T) {
	t.Parallel()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		fmt.Fprint(w, "media")
	})
	for mode, kind := range map[string]api.StreamKind{"cache": api.KindCached, "passthrough": api.KindRelayed} {
		addr := proxytest.Host() + harness.HTTPPort
		c := newClient(t, "-mode", mode, "-origin", origin.URL, "-http", addr)
		for range 4 {
			if ok, got := harness.ResponseContains("http://"+addr+"/news/1.m4s", "200", "media"); !ok {
				t.Fatal(got)
			}
		}
		s := result[api.Stream](c, "getStream", "news", "")
		hasHits := s.CacheHitRatio != nil && *s.CacheHitRatio > 0
		if s.Kind != kind || hasHits != (kind == api.KindCached) {
			t.Errorf("%s: kind %s, has hits: %t", mode, s.Kind, hasHits)
		}
		if s.Viewers != 1 || s.Origin != strings.TrimPrefix(origin.URL, "http://") {
			t.Errorf("%s: %d viewers from %s", mode, s.Viewers, s.Origin)
		}
	}
}

func TestCachedDownloadHasABitrate(t *testing.T) {
	t.Parallel()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "media") })
	addr := proxytest.Host() + harness.HTTPPort
	c := newClient(t, "-mode", "cache", "-origin", origin.URL, "-http", addr)
	proxytest.WaitFor(t, "a bit rate", func() bool {
		harness.ResponseContains("http://"+addr+"/films/a.mp4", "200", "media")
		all := result[api.ListPage[api.Stream]](c, "listStreams", "", "").Items
		return len(all) == 1 && all[0].BitrateOut > 0
	})
}

func TestProxiedStreamsAreDescribed(t *testing.T) {
	t.Parallel()
	media := "#EXTM3U\n#EXT-X-TARGETDURATION:60\n" + strings.Repeat("#EXTINF:60,\n1.ts\n", 5000)
	files := map[string]string{
		"/film/all.m3u8": "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=900,RESOLUTION=64x36,CODECS=\"avc1.64001f\"\nv.m3u8\n",
		"/film/v.m3u8":   media + "#EXT-X-ENDLIST\n", "/tv/v.m3u8": media, "/a.mp4": strings.Repeat("x", 1000),
	}
	for _, mode := range []string{"cache", "passthrough"} {
		origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			fmt.Fprint(w, files[r.URL.Path])
		}))
		defer origin.Close()
		addr := proxytest.Host() + harness.HTTPPort
		c := newClient(t, "-mode", mode, "-origin", origin.URL, "-http", addr)
		get := func(path string) { harness.ResponseContains("http://"+addr+path, "200", "") }
		for path := range files {
			for range 4 {
				get(path)
			}
		}
		await := func(name string, ok func(api.Stream) bool) {
			t.Helper()
			proxytest.WaitFor(t, mode+" to describe "+name, func() bool {
				return ok(result[api.Stream](c, "getStream", name, ""))
			})
		}
		await("film", func(s api.Stream) bool {
			hasTrack := len(s.Tracks) == 1 && s.Tracks[0].Height == 36 && s.DeclaredBitrate == 900
			return hasTrack && s.State == api.StateVOD && s.URLs["hls"] == "http://"+addr+"/film/all.m3u8"
		})
		await("a.mp4", func(s api.Stream) bool {
			isSpared := s.SparedBytes == 3000 && *s.CacheHitRatio == 0.75
			return s.State == api.StateVOD && s.URLs["file"] != "" && isSpared == (mode == "cache")
		})
		await("tv", func(s api.Stream) bool { return s.State == stream.Live && s.Preview == "/tv/v.m3u8" })
		origin.Close()
		await("tv", func(s api.Stream) bool {
			get("/tv/2.ts")
			return s.State == stream.Failed
		})
	}
}
