package cache

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// broadcastOrigin serves a continuous stream for the given duration, without caching headers. Every 100 ms it writes
// the time since start, in tenths of a second.
func broadcastOrigin(start time.Time, long time.Duration, contentType string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Content-Type", contentType)
		for end := time.Now().Add(long); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if _, err := fmt.Fprintf(w, "%08d", time.Since(start)/(100*time.Millisecond)); err != nil {
				return
			}
			if http.NewResponseController(w).Flush() != nil {
				return
			}
		}
	}
}

// joinBroadcast requests a broadcastOrigin stream, and returns its first timestamp and a function that closes the
// response.
func (r *testCache) joinBroadcast(path string) (at time.Duration, leave func()) {
	r.t.Helper()
	res, err := r.client.Get(r.edge.URL + path)
	if err != nil {
		r.t.Fatal(err)
	}
	stamp := make([]byte, 8)
	if _, err := io.ReadFull(res.Body, stamp); err != nil {
		r.t.Fatal(err)
	}
	var tenths int
	fmt.Sscanf(string(stamp), "%d", &tenths)
	return time.Duration(tenths) * 100 * time.Millisecond, func() { res.Body.Close() }
}

// A viewer that joins a broadcast late starts at the live edge. Viewers that join together share one fill.
func TestLateBroadcastViewerStartsAtLiveEdge(t *testing.T) {
	f := func(path, contentType string, requests int) {
		t.Helper()
		inBubble(t, func(t bubble) {
			start := time.Now()
			r := startCache(t, broadcastOrigin(start, time.Minute, contentType))
			_, leave := r.joinBroadcast(path)
			defer leave()
			for range 3 {
				time.Sleep(6 * time.Second)
				for range 2 {
					at, leave := r.joinBroadcast(path)
					defer leave()
					if behind := time.Since(start) - at; behind > maxJoinDelay {
						t.Errorf("%s: a viewer is %v behind the live edge", path, behind)
					}
				}
			}
			r.expectOriginRequests(path, requests)
		})
	}
	f("/radio", "audio/mpeg", 4)
	f("/radio.mp3", "audio/mpeg", 4)
	f("/live/tv.ts", "video/mp2t", 4)
	f("/live/1234.ts", "video/mp2t", 4)
	f("/live/tv.flv", "video/x-flv", 4)
	f("/live/cam.mp4", "video/mp4", 4)
	f("/cam", "multipart/x-mixed-replace; boundary=x", 7) // MJPEG is never shared
}

// A segment that is still being written is not a broadcast: late viewers get it from its first byte, through the same
// fill.
func TestGrowingSegmentIsShared(t *testing.T) {
	f := func(path string, headers ...string) {
		t.Helper()
		inBubble(t, func(t bubble) {
			start := time.Now()
			air := broadcastOrigin(start, 6*time.Second, "video/mp2t")
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				for i := 0; i < len(headers); i += 2 {
					w.Header().Set(headers[i], headers[i+1])
				}
				if req.URL.Path == "/live/i.m3u8" {
					serveText("#EXTM3U\n#EXT-X-TARGETDURATION:6\n#EXTINF:6,\ntv1.ts\n")(w, req)
					return
				}
				air(w, req)
			}, func(o *Options) { o.Prefetch = 0 })
			r.get("/live/i.m3u8")
			for range 3 {
				at, leave := r.joinBroadcast(path)
				defer leave()
				if at > 0 {
					t.Errorf("%s: a viewer misses the first %v", path, at)
				}
				time.Sleep(1900 * time.Millisecond)
			}
			r.expectOriginRequests(path, 1)
		})
	}
	f("/live/seg7.ts")
	f("/live/7.m4s")
	f("/live/part7.mp4")
	f("/live/tv1.ts") // listed in the playlist
	f("/film.mp4", "Etag", `"a"`)
	f("/film.mp4", "Last-Modified", "Tue, 01 Dec 2026 12:00:00 GMT")
}

// A stalled viewer of a broadcast does not hold up the others that share its fill.
func TestSlowBroadcastViewerDoesNotBlockOthers(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Content-Type", "video/mp2t")
			for req.Context().Err() == nil {
				if _, err := w.Write(make([]byte, 64<<10)); err != nil {
					return
				}
				time.Sleep(100 * time.Millisecond)
			}
		}, func(o *Options) { o.Memory = 4 << 20 })
		_, leave := r.joinBroadcast("/live/tv.ts")
		defer leave()
		res, err := r.client.Get(r.edge.URL + "/live/tv.ts")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		const wanted = 10 << 20
		began := time.Now()
		n, err := io.CopyN(io.Discard, res.Body, wanted)
		if took := time.Since(began); err != nil || took > 20*time.Second {
			t.Errorf("%d bytes in %v, %v", n, took, err)
		}
		r.expectOriginRequests("", 1)
	})
}

// A listener gets ICY metadata exactly if it requests it, whichever listener came first.
func TestICYMetadataFollowsRequest(t *testing.T) {
	t.Parallel()
	f := func(path, cacheControl string, listeners ...string) {
		t.Helper()
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				wanted := req.Header.Get("Icy-Metadata")
				if wanted == "1" {
					w.Header().Set("Icy-Metaint", "4000")
				}
				serveText("metadata "+wanted, "Content-Type", "audio/mpeg", "Icy-Name", "One", "Cache-Control",
					cacheControl)(w, req)
			})
			for _, wanted := range listeners {
				r.expect(r.get(path, "Icy-MetaData", wanted), 200, "metadata "+wanted, "")
			}
		})
	}
	for _, path := range []string{"/radio.mp3", "/128.aac", "/stream"} {
		for _, cacheControl := range []string{"no-store", "max-age=60"} {
			f(path, cacheControl, "1", "0", "1")
			f(path, cacheControl, "0", "1", "0")
		}
	}
}
