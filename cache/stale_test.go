package cache

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/policy/verdict"
)

// A delayedOrigin responds after a delay, with a status or with the next handler.
type delayedOrigin struct {
	delay, status atomic.Int64
	next          http.HandlerFunc
}

func (o *delayedOrigin) serve(w http.ResponseWriter, req *http.Request) {
	select {
	case <-time.After(time.Duration(o.delay.Load())):
	case <-req.Context().Done():
		return
	}
	if status := o.status.Load(); status != 0 {
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(int(status))
		return
	}
	o.next(w, req)
}

func expectWait(t bubble, want time.Duration, f func()) {
	t.Helper()
	began := time.Now()
	f()
	if waited := time.Since(began); waited != want {
		t.Errorf("waited %v, want %v", waited, want)
	}
}

func TestCachedTitleStartsOnDeadLink(t *testing.T) {
	inBubble(t, func(t bubble) {
		files := map[string]string{
			"/v/master.m3u8": "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\na.m3u8\n",
			"/v/a.m3u8": "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MAP:URI=\"init.mp4\"\n" +
				"#EXTINF:2,\n1.m4s\n#EXT-X-ENDLIST\n",
			"/v/init.mp4": "init", "/v/1.m4s": "media",
		}
		o := &delayedOrigin{next: func(w http.ResponseWriter, req *http.Request) {
			serveText(files[req.URL.Path], "Cache-Control", "max-age=5")(w, req)
		}}
		r := startCache(t, o.serve, noPrefetch)
		play := func(status string) {
			for _, name := range []string{"/v/master.m3u8", "/v/a.m3u8", "/v/init.mp4", "/v/1.m4s"} {
				r.expect(r.get(name), 200, files[name], status)
			}
		}
		play("stored")
		time.Sleep(time.Hour)
		o.delay.Store(int64(time.Hour))
		expectWait(t, staleWait, func() { play("detail=stale") })

		synctest.Wait() // until the last fill has reached the origin
		o.delay.Store(0)
		r.get("/v/other.m4s") // any response ends the silence
		expectWait(t, staleWait, func() { r.expect(r.get("/v/1.m4s"), 200, "media", "detail=stale") })
	})
}

func TestSlowRefusalEndsStaleResponses(t *testing.T) {
	for _, status := range []int{302, 401, 403, 404, 410} {
		inBubble(t, func(t bubble) {
			o := &delayedOrigin{next: serveText("media", "Cache-Control", "max-age=5")}
			r := startCache(t, o.serve)
			r.get("/v/1.ts")
			o.delay.Store(int64(2 * staleWait))
			o.status.Store(int64(status))
			time.Sleep(time.Minute)
			r.expect(r.get("/v/1.ts"), 200, "media", "detail=stale")
			for range 3 {
				time.Sleep(time.Minute)
				r.expect(r.get("/v/1.ts"), status, "*", "")
			}
		})
	}
}

func TestStaleObjectsThatWaitForTheOrigin(t *testing.T) {
	for name, c := range map[string]struct {
		target, cacheControl string
		header               []string
	}{
		"must-revalidate":           {"/1.ts", "max-age=5, must-revalidate", nil},
		"no-cache":                  {"/1.ts", "no-cache", nil},
		"no lifetime":               {"/1.ts", "max-age=0", nil},
		"past stale-if-error":       {"/1.ts", "max-age=5, stale-if-error=5", nil},
		"not media":                 {"/a.pdf", "max-age=5", nil},
		"reload":                    {"/1.ts", "max-age=5", []string{"Cache-Control", "no-cache"}},
		"verdict lapses in waiting": {"/1.ts?X-Amz-Signature=a", "max-age=5", []string{clientHeader, "192.0.2.2"}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t bubble) {
				o := &delayedOrigin{next: serveText("media", "Cache-Control", c.cacheControl, "Etag", `"a"`)}
				r := startCache(t, o.serve)
				r.get(c.target)
				o.delay.Store(int64(2 * staleWait))
				o.status.Store(http.StatusForbidden)
				time.Sleep(verdict.TTL - staleWait/2)
				r.expect(r.get(c.target, c.header...), http.StatusForbidden, "*", "")
			})
		})
	}
}
