package cache

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"weir/cache/internal/sharing"
)

// serveToAddresses admits the edge itself and 192.0.2.1, and names the client in its response.
func serveToAddresses(directives string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		client := req.Header.Get("X-Forwarded-For")
		if client != "" && client != "192.0.2.1" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("Cache-Control", directives)
		serveText("for "+client)(w, req)
	}
}

func TestViewerGetsItsOwnPrivateResponse(t *testing.T) {
	for _, directives := range []string{"private", "no-store"} {
		for _, name := range []string{"/%d/1.ts", "/%d/i.m3u8", "/%d/a.key", "/%d/page", "/%d/1.ts?id=5"} {
			inBubble(t, func(t bubble) {
				r := startCache(t, serveToAddresses(directives))
				r.expect(r.get(fmt.Sprintf(name, 1), clientHeader, "192.0.2.9"), 403, "", "")
				r.expect(r.get(fmt.Sprintf(name, 2), clientHeader, "192.0.2.1"), 200, "for 192.0.2.1", "")
				r.expect(r.get(fmt.Sprintf(name, 3), clientHeader, "192.0.2.9", "Range", "bytes=0-"), 403, "", "")
			})
		}
	}
}

func TestPeerPassesOnItsViewersAddress(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveToAddresses("private"))
		for range 2 { // a fill, and a request past the cache
			got := r.get("/1.ts?key=a", "Weir-Peer", "x", clientHeader, "10.0.0.1", "X-Forwarded-For", "192.0.2.1")
			r.expect(got, 200, "for 192.0.2.1", "")
		}
		r.expect(r.get("/1.ts?key=b", clientHeader, "192.0.2.9", "X-Forwarded-For", "192.0.2.1"), 403, "", "")
	})
}

func TestPrivateFilesCostFewExtraRequests(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveToAddresses(map[bool]string{true: "private", false: "max-age=60"}[req.URL.Path < "/x"])(w, req)
		}).public()
		r.viewer = "192.0.2.1"
		for n := range 20 {
			r.get(fmt.Sprintf("/%d.ts", n))
		}
		r.expectOriginRequests("", 20+sharing.MinRun)
		r.get("/x1.ts")
		r.expect(r.get("/x2.ts"), 200, "*", "stored")
		r.get("/1.ts?once=a") // the link may not work twice
		r.expectOriginRequests("", 20+sharing.MinRun+3)
	})
}

func TestManifestWithACredentialIsNotShared(t *testing.T) {
	const head = "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-PLAYLIST-TYPE:VOD\n#EXTINF:4,\n"
	for _, c := range []struct {
		target, body string
		header       []string
		isShared     bool
	}{
		{target: "/i.m3u8?token=subscriber", body: head + "1.ts\n#EXT-X-ENDLIST\n", isShared: true},
		{target: "/i.m3u8?token=1", body: head + "1.ts?v=2\n#EXT-X-ENDLIST\n", isShared: true},
		{target: "/i.m3u8?token=subscriber", body: head + "1.ts?token=subscriber\n#EXT-X-ENDLIST\n"},
		{target: "/i.m3u8?token=subscriber", body: head + "1.ts?token=subscriber\n",
			header: []string{"Range", "bytes=0-"}},
		{target: "/i.m3u8?token=subscriber", body: head + "1.ts?session=derived\n"},
		{target: "/i.m3u8?token=sub%3Dscriber", body: head + "/sub=scriber/1.ts\n"},
		{target: "/play.php?token=subscriber", body: "#EXTM3U\nhttp://tv/subscriber/1.ts\n"},
		{target: "/i.mpd?token=subscriber", body: `<MPD><BaseURL>/subscriber/</BaseURL></MPD>`},
		{target: "/i.mpp?token=subscriber", body: `<Patch>/subscriber/</Patch>`},
		{target: "/i.m3u8", body: head + "/subscriber/1.ts\n", header: []string{"Authorization", "Bearer subscriber"}},
		{target: "/play.php", body: head + "/subscriber/1.ts\n", header: []string{"Cookie", "a=b; id=subscriber"}},
	} {
		for _, mode := range []string{mediaAware, mediaOrigin} {
			t.Run(mode+c.target, func(t *testing.T) {
				inBubble(t, func(t bubble) {
					r := startCache(t, withRanges(func(w http.ResponseWriter, req *http.Request) {
						if req.URL.RawQuery+req.Header.Get("Authorization")+req.Header.Get("Cookie") == "" {
							w.WriteHeader(http.StatusForbidden)
							return
						}
						serveText(c.body, "Cache-Control", "public, max-age=60", "Etag", `"a"`)(w, req)
					}), func(o *Options) { o.Media, o.Prefetch = mode, 0 })
					r.setRules("/#unkeyed=token,ttl=1h")
					own := r.get(c.target, c.header...)
					path, _, _ := strings.Cut(c.target, "?")
					isStored := slices.ContainsFunc(r.store.table.variants(path), func(o *object) bool {
						return !o.meta.Load().isPersonal() && !o.meta.Load().hasCredentials()
					})
					if got := r.get(path); own.body != c.body || c.isShared != isStored || got.StatusCode == http.StatusOK {
						t.Errorf("the subscriber got %q, and a stranger %d; stored: %v", own.body, got.StatusCode, isStored)
					}
				})
			})
		}
	}
}
