package cache

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/policy/verdict"
	"weir/proxy/proxytest"
)

func TestRangeOfAPersonalLinkIsNotSliced(t *testing.T) {
	body := randomBytes(6 << 20)
	for kind, request := range credentialKinds {
		t.Run(kind, func(t *testing.T) {
			inBubble(t, func(t bubble) {
				sent := make(chan string, 100)
				r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
					if !isGood(req) {
						w.WriteHeader(http.StatusForbidden)
						return
					}
					if span := req.Header.Get("Range"); span != "bytes=0-0" {
						sent <- span
					}
					serveFile(body, `"a"`)(w, req)
				})
				f := func(header, want string) {
					t.Helper()
					r.expect(r.get(request[0], append([]string{"Range", header}, request[1:]...)...), 206, want, "")
					synctest.Wait()
					if len(sent) != 1 || <-sent != header {
						t.Fatalf("the origin has not got exactly %s", header)
					}
				}
				f("bytes=100-2000099", body[100:2000100])
				f("bytes=48-", body[48:])
				f("bytes=0-", body)
				r.expect(r.get(request[0], request[1:]...), 200, body, "; hit")
			})
		})
	}
}

func TestShortRangesOfAPersonalLinkAreCached(t *testing.T) {
	inBubble(t, func(t bubble) {
		body := randomBytes(8 << 20)
		var isExpired atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if isExpired.Load() {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			serveFile(body, `"a"`)(w, req)
		})
		get := func(from, to int) testResponse {
			return r.get("/a.mp4?md5=x", "Range", fmt.Sprintf("bytes=%d-%d", from, to-1))
		}
		for range 3 {
			for from := 0; from < 3<<20; from += 1 << 20 {
				r.expect(get(from, from+1<<20), 206, body[from:from+1<<20], "")
			}
			pass(time.Second)
			r.expectOriginRequests("", 3)
		}
		r.expect(get(4<<20, 8<<20), 206, body[4<<20:], "")
		if all := r.origin.requests(""); len(all) != 4 || all[3].Header["If-Range"] != nil {
			t.Errorf("a long range has been sliced: %d requests", len(all))
		}
		isExpired.Store(true)
		pass(verdict.TTL)
		r.expect(get(0, 100), 403, "", "")
	})
}

// ffmpeg seeks before it closes its first connection.
func TestSeekInAPersonalLinkIsNotSliced(t *testing.T) {
	inBubble(t, func(t bubble) {
		body := randomBytes(24 << 20)
		r := startCache(t, serveFile(body, `"a"`))
		first, err := r.client.Get(r.edge.URL + "/a.mp4?md5=x")
		proxytest.Must(t, err)
		for n := range 2 {
			r.expect(r.get("/a.mp4?md5=x", "Range", "bytes=12000000-"), 206, body[12000000:], "")
			r.expectOriginRequests("", 2+n)
			first.Body.Close()
			pass(time.Second)
		}
	})
}

func TestLinkOfSeveralViewersIsSliced(t *testing.T) {
	for target, ownRanges := range map[string]int{"/a.mp4?id=7": 0, "/a.zip?v=1": 1} {
		inBubble(t, func(t bubble) {
			body := randomBytes(3 << 20)
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				pass(time.Second)
				w.Header().Set("Cdn-Cache-Control", "public, max-age=600")
				serveFile(body, `"a"`)(w, req)
			})
			together(10, func(i int) { r.expect(r.getAs(i, target, "Range", "bytes=5-9"), 206, body[5:10], "") })
			r.expectOriginRequests("", ownRanges+1)
			together(10, func(i int) { r.expect(r.getAs(i, target, "Range", "bytes=-9"), 206, body[3<<20-9:], "") })
			r.expectOriginRequests("", ownRanges+2)
			long := func(i int) {
				r.expect(r.getAs(i, target+"2", "Range", "bytes=5-2000004"), 206, body[5:2000005], "")
			}
			together(10, long)
			r.expectOriginRequests("", ownRanges+4)
		})
	}
}

func TestSlicedFileAcceptsRanges(t *testing.T) {
	inBubble(t, func(t bubble) {
		likeNginx := func(u proxy.Upstream) proxy.Upstream {
			return &proxytest.Upstream{FetchFunc: func(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
				res, err := u.Fetch(req, o)
				if err == nil && res.StatusCode == http.StatusPartialContent {
					res.Header.Del("Accept-Ranges")
				}
				return res, err
			}}
		}
		r := startCacheWith(t, likeNginx, serveFile("media", `"a"`))
		for _, target := range []string{"/a.mp4", "/a.mp4?md5=x", "/a.zip"} {
			r.get(target, "Range", "bytes=0-")
			for _, method := range []string{"HEAD", "GET"} {
				got := r.do(method, target)
				r.expect(got, 200, "*", "; hit")
				if got.Header.Get("Accept-Ranges") != "bytes" {
					t.Errorf("%s %s: %v", method, target, got.Header)
				}
			}
		}
	})
}
