//go:build e2e

package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weir/cmd/weir/internal/api"
	"weir/cmd/weir/internal/harness"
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
