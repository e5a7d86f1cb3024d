package cache

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// forbid responds as an object store does to a denied request or for a missing key.
func forbid(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(http.StatusForbidden)
	fmt.Fprint(w, "<Error/>")
}

func browser(n int) []string {
	return []string{"User-Agent", fmt.Sprint("Browser/", n), "Referer", "https://tv.example/watch"}
}

func TestMissingKeyIsShared(t *testing.T) {
	inBubble(t, func(t bubble) {
		var exists atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			pass(10 * time.Millisecond)
			if req.URL.Path == "/1.ts" || exists.Load() {
				fmt.Fprint(w, "media")
				return
			}
			forbid(w)
		}).public()
		r.get("/1.ts")
		for range 2 {
			together(20, func(i int) { r.expect(r.get(fmt.Sprint("/2.ts?token=", i), browser(i)...), 403, "*", "") })
		}
		r.expectOriginRequests("/2.ts", 2) // the fill, and one viewer's own request
		exists.Store(true)
		pass(time.Second)
		r.expect(r.get("/2.ts", browser(0)...), 200, "media", "stored")
	})
}

func TestDenialOfAnObjectStoreIsNotShared(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			pass(10 * time.Millisecond)
			if req.Header.Get("Referer") == "" && req.URL.RawQuery == "" {
				forbid(w)
				return
			}
			fmt.Fprint(w, "media")
		})
		for n := range 5 {
			byReferer, bySignature := fmt.Sprintf("/a/%d.ts", n), fmt.Sprintf("/b/%d.ts", n)
			together(4, func(i int) {
				pass(time.Duration(i) * time.Millisecond) // the denied viewers lead the fills
				switch i {
				case 0:
					r.expect(r.get(byReferer), 403, "*", "")
				case 1:
					r.expect(r.get(bySignature), 403, "*", "")
				case 2:
					r.expect(r.get(byReferer, browser(0)...), 200, "media", "")
				case 3:
					r.expect(r.get(bySignature+"?Signature=s"), 200, "media", "")
				}
			})
		}
	})
}

func TestLateUploadTeachesNoHeaders(t *testing.T) {
	inBubble(t, func(t bubble) {
		var exists atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if !exists.Swap(true) {
				forbid(w)
				return
			}
			fmt.Fprint(w, "media")
		}).public()
		r.expect(r.get("/1.ts", "User-Agent", "Player/0"), 200, "media", "")
		for n := range 5 {
			r.expect(r.get("/2.ts", browser(n)...), 200, "media", "")
		}
		r.expectOriginRequests("/2.ts", 1)
	})
}

func TestThrottlingOriginIsShielded(t *testing.T) {
	inBubble(t, func(t bubble) {
		var isThrottling atomic.Bool
		text := numberedPlaylist(1, "")
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			pass(10 * time.Millisecond)
			if isThrottling.Load() {
				w.Header().Set("Retry-After", "3")
				w.WriteHeader(http.StatusTooManyRequests)
			}
			fmt.Fprint(w, text)
		})
		r.get("/i.m3u8")
		isThrottling.Store(true)
		pass(3500 * time.Millisecond)
		for range 3 {
			together(10, func(int) {
				r.expect(r.get("/i.m3u8"), 200, text, "detail=stale")
				r.expect(r.get("/9.ts"), 429, "*", "")
			})
			pass(900 * time.Millisecond)
		}
		r.expectOriginRequests("/i.m3u8", 2)
		r.expectOriginRequests("/9.ts", 2) // the first viewer's own, whose limit may be its own
		isThrottling.Store(false)
		pass(time.Second)
		r.expect(r.get("/i.m3u8"), 200, text, "stored")
		r.expect(r.get("/9.ts"), 200, "*", "stored")
	})
}

func TestAgeOfACDNLeavesOwnLifetimes(t *testing.T) {
	for _, c := range []struct{ path, body, age, status, want string }{
		{"/live.m3u8", numberedPlaylist(1, ""), "7200", "", "hit; ttl=1"},
		{"/vod.m3u8", numberedPlaylist(0, "") + endList, "7200", "", "hit; ttl=3600"},
		{"/a.mp4", "media", "7200", "", "hit; ttl=3600"},
		{"/a.mp4", "media", "600", "", "hit; ttl=3000"},
		{"/a.mp4", "media", "7200", "weir-peer; fwd=stale; detail=stale", "fwd=stale; fwd-status=304"},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, serveText(c.body, "Age", c.age, "Cache-Status", c.status, "Etag", `"a"`))
			r.get(c.path)
			r.expect(r.get(c.path), 200, c.body, c.want)
		})
	}
}

func TestSegmentThatArrivesExpiredIsShared(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("media", "Age", "100", "Cache-Control", "max-age=60"))
		r.get("/1.ts")
		r.expect(r.get("/1.ts"), 200, "media", "hit; ttl=2")
		pass(expiredMediaTTL)
		r.expect(r.get("/1.ts"), 200, "media", "fwd=stale")
	})
}

// Azure Blob Storage answers anonymous clients in its oldest API version.
func TestUnquotedETag(t *testing.T) {
	inBubble(t, func(t bubble) {
		body, written := randomBytes(3<<20), time.Now().Add(-time.Hour)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Etag", "0x8D1")
			http.ServeContent(w, req, "", written, bytes.NewReader([]byte(body)))
		})
		r.expect(r.get("/a.mp4", "Range", "bytes=2100000-"), 206, body[2100000:], "stored")
		r.expect(r.get("/a.mp4", "Range", "bytes=2200000-", "If-Range", "0x8D1"), 206, body[2200000:], "; hit")
		r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, body[:10], "fwd=partial")
		for _, req := range r.origin.requests("") {
			if req.Header["Range"] == nil {
				t.Error("the whole file was requested")
			}
		}
	})
}

func TestNoCacheDoesNotRefetchAListedSegment(t *testing.T) {
	manifests := map[string]string{"/i.m3u8": numberedPlaylist(1, ""), "/i.mpd": templateMPD("dynamic", "")}
	for path, manifest := range manifests {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if strings.HasPrefix(req.URL.Path, "/i.") {
					fmt.Fprint(w, manifest)
					return
				}
				fmt.Fprint(w, "media")
			}, func(o *Options) { o.Prefetch = 0 })
			r.get(path)
			for range 3 {
				r.expect(r.get("/1.ts", "Cache-Control", "no-cache"), 200, "media", "")
			}
			r.expectOriginRequests("/1.ts", 1)
			if got := r.origin.requests("/1.ts")[0].Header["Cache-Control"]; got != nil {
				t.Errorf("%s: the upstream cache got %q", path, got)
			}
		})
	}
}

// templateMPD returns an MPD of 2-second segments with the given type and further attributes of its template.
func templateMPD(kind, attributes string) string {
	return `<MPD type="` + kind + `" minimumUpdatePeriod="PT2S"><Period><AdaptationSet><Representation>` +
		`<SegmentTemplate media="$Number$.ts" duration="2" ` + attributes + `/>` +
		`</Representation></AdaptationSet></Period></MPD>`
}
