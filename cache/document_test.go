package cache

import (
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cache/internal/sharing"
	"weir/proxy"
)

func viewerAddr(n int) string { return fmt.Sprint("198.51.100.", n) }

// getAs is get for the viewer with the given number.
func (r *testCache) getAs(viewer int, target string, headers ...string) testResponse {
	r.t.Helper()
	return r.get(target, slices.Concat(headers, []string{clientHeader, viewerAddr(viewer)})...)
}

// echoViewer responds after 100 ms with the address, query and Referer that it has got.
func echoViewer(status int, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		pass(100 * time.Millisecond)
		for pair := range slices.Chunk(headers, 2) {
			w.Header().Set(pair[0], pair[1])
		}
		w.WriteHeader(status)
		fmt.Fprint(w, req.Header.Get("X-Forwarded-For")+"|"+req.URL.RawQuery+"|"+req.Referer())
	}
}

const anonymousEcho = "||"

func TestDocumentReachesTheOriginOnceWithItsViewer(t *testing.T) {
	for _, c := range []struct {
		status  int
		headers []string
	}{
		{200, nil},
		{200, []string{"Etag", `W/"a"`}},
		{200, []string{"Cache-Control", "no-store"}},
		{200, []string{"Cache-Control", "private, max-age=60"}},
		{200, []string{"Cache-Control", "max-age=60", "Vary", "*"}},
		{200, []string{"Cache-Control", "max-age=60", "Cdn-Cache-Control", "private"}},
		{200, []string{"Cache-Control", "max-age=60", "Set-Cookie", "a=b"}},
		{302, []string{"Cache-Control", "max-age=60", "Location", "/login"}},
		{400, nil}, {401, nil}, {403, nil}, {404, nil}, {410, nil}, {429, nil}, {500, nil},
		{403, []string{"Cache-Control", "max-age=60"}},
		{302, []string{"Cache-Control", "max-age=60", "Content-Type", "video/mp4"}},
		{403, []string{"Cache-Control", "max-age=60", "Content-Type", "image/png"}},
	} {
		for _, name := range []string{"/control/drop", "/slides.zip", "/1.key"} {
			t.Run(fmt.Sprint(name, c), func(t *testing.T) {
				inBubble(t, func(t bubble) {
					r := startCache(t, echoViewer(c.status, c.headers...))
					view := func(i int) {
						got := r.getAs(i, fmt.Sprint(name, "?token=", i), "Referer", "http://a.test/p")
						r.expect(got, c.status, fmt.Sprint(viewerAddr(i), "|token=", i, "|http://a.test/p"), "")
					}
					together(maxVariants+2, view)
					view(100)
					pass(time.Minute)
					view(101)
					r.expectOriginRequests("", maxVariants+4)
				})
			})
		}
	}
}

func TestPersonalFillKeepsOtherHeadersStripped(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, echoViewer(200, "Cache-Control", "max-age=60"))
		r.getAs(1, "/page", "X-Original-Url", "forged", "X-Forwarded-For", "forged", "True-Client-Ip", "forged")
		r.getAs(1, "/other", "Cache-Control", "no-store")
		for _, req := range r.origin.requests("") {
			if strings.Contains(fmt.Sprint(req.Header), "forged") || req.Header[sharing.ViewerHeader] != nil {
				t.Errorf("the origin got %v", req.Header)
			}
		}
	})
}

func TestPersonalCopyServesOnlyItsViewer(t *testing.T) {
	type viewer struct {
		number         int
		query, referer string
	}
	first := viewer{1, "token=a", "http://a.test/1"}
	for _, other := range []viewer{
		{2, first.query, first.referer}, {1, "token=b", first.referer}, {1, first.query, "http://a.test/2"},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, echoViewer(200, "Cache-Control", "max-age=60"))
			id := sharing.ViewerID(netip.MustParseAddr(viewerAddr(1)), first.query, first.referer)
			get := func(v viewer) testResponse {
				return r.getAs(v.number, "/page?"+v.query, "Referer", v.referer, sharing.ViewerHeader, string(id[:]))
			}
			expectFastHit := func(v viewer, want bool) {
				t.Helper()
				from := &proxy.Viewer{Addr: netip.MustParseAddrPort(viewerAddr(v.number) + ":1")}
				hit := r.Hit(&proxy.FastRequest{Path: "/page", Query: v.query, Referer: v.referer, Viewer: from})
				if hit != nil {
					hit.Done(0)
				}
				if (hit != nil) != want {
					t.Errorf("%v: the fast path returns %v", v, hit)
				}
			}
			own := viewerAddr(1) + "|token=a|http://a.test/1"
			r.expect(get(first), 200, own, "stored")
			r.expect(get(first), 200, own, "; hit")
			expectFastHit(first, true)
			expectFastHit(other, false)
			// The origin's permission does not cover a viewer whose token the shared fill has left out.
			r.expect(get(other), 200, viewerAddr(other.number)+"|"+other.query+"|"+other.referer, "fwd=request")
			r.expect(r.getAs(3, "/page"), 200, anonymousEcho, "; hit")
			pass(time.Second)
			expectFastHit(viewer{number: 3}, true)
		})
	}
}

func TestCostOfACrowd(t *testing.T) {
	testCostOfACrowd(t, false)
	testCostOfACrowd(t, true)
}

// If the response names its viewer, the viewers whose check is the first get their own answers.
func testCostOfACrowd(t *testing.T, isForEach bool) {
	for name, want := range map[string]int{
		"/page": 2, "/app.js": 2, "/public.key": 2, "/ttl/page": 1,
		"/1.ts": 1, "/poster.JPG": 1, "/en.vtt": 1, "/song.mp3": 1, "/listed/1.html": 1,
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				switch {
				case req.URL.Path == "/listed/i.m3u8":
					serveText(strings.ReplaceAll(numberedPlaylist(1, ""), ".ts", ".html"))(w, req)
				case strings.HasPrefix(req.URL.Path, "/neighbor"):
					echoViewer(200, "Cache-Control", "private")(w, req)
				case isForEach:
					echoViewer(200, "Cache-Control", "public, max-age=60")(w, req)
				default:
					serveText(anonymousEcho, "Cache-Control", "public, max-age=60")(w, req)
				}
			}, noPrefetch)
			r.setRules("/ttl/#ttl=1m")
			r.get("/listed/i.m3u8")
			for i := range sharing.MinRun {
				r.get(fmt.Sprint("/neighbor", i))
			}
			together(20, func(i int) {
				if got := r.getAs(i, name).body; got != anonymousEcho && got != viewerAddr(i)+"||" {
					t.Errorf("%s: viewer %d got %s", name, i, got)
				}
			})
			if !isForEach {
				r.expectOriginRequests(name, want)
			}
		})
	}
}

func TestDocumentThatOnlySomeAddressesGet(t *testing.T) {
	// After an outsider's 404, the next insider's shared fill shows that the file is not missing for all.
	for refusal, sharedFills := range map[int]int{302: 1, 403: 1, 404: 2} {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				status := refusal
				if strings.HasPrefix(req.Header.Get("X-Forwarded-For"), viewerAddr(1)) {
					status = http.StatusOK
				}
				echoViewer(status, "Cache-Control", "max-age=600")(w, req)
			})
			for i := range 5 {
				r.expect(r.getAs(10+i, "/list.json"), 200, viewerAddr(10+i)+"||", "")
				r.expect(r.getAs(20+i, "/list.json"), refusal, viewerAddr(20+i)+"||", "")
			}
			r.expectOriginRequests("", 10+sharedFills)
		})
	}
}

func TestDocumentIsSharedAgainAfterItWasMissing(t *testing.T) {
	for status, want := range map[int32]int{404: 2, 410: 2, 403: 20} {
		inBubble(t, func(t bubble) {
			var current atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				echoViewer(int(current.Load()), "Cache-Control", "public, max-age=5")(w, req)
			})
			poll := func(status int32) (requests int) {
				pass(6 * time.Second)
				current.Store(status)
				before := len(r.origin.requests(""))
				for viewer := range 20 {
					r.expect(r.getAs(1+viewer, "/status.json"), int(status), "*", "")
				}
				return len(r.origin.requests("")) - before
			}
			poll(http.StatusOK)
			poll(status)
			if got := poll(http.StatusOK); got != want {
				t.Errorf("after %d: %d origin requests, want %d", status, got, want)
			}
		})
	}
}

func TestWarmingADocument(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, echoViewer(200, "Cache-Control", "max-age=60"))
		r.getAs(1, "/a.zip", "User-Agent", warmUserAgent)
		r.expect(r.getAs(2, "/a.zip"), 200, anonymousEcho, "; hit")

		r = startCache(t, echoViewer(403))
		r.expect(r.getAs(1, "/control", "User-Agent", warmUserAgent), 403, viewerAddr(1)+"||", "")
		r.expectOriginRequests("", 1)
	})
}

func TestLinkThatWorksOnce(t *testing.T) {
	body := randomBytes(3 << 20)
	for _, directives := range []string{"no-store", "max-age=60"} {
		for _, c := range []struct {
			headers []string
			status  int
			want    string
		}{
			{nil, 200, body},
			{[]string{"Range", "bytes=0-"}, 206, body},
			{[]string{"Range", "bytes=100-"}, 206, body[100:]},
			{[]string{"Range", "bytes=100-", "If-Range", `"b"`}, 200, body},
			{[]string{"If-None-Match", `"a"`}, 304, ""},
		} {
			inBubble(t, func(t bubble) {
				var isUsed atomic.Bool
				r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
					if isUsed.Swap(true) {
						t.Errorf("%s, %v: a second request", directives, c.headers)
					}
					w.Header().Set("Cache-Control", directives)
					w.Header().Set("Etag", `"a"`)
					http.ServeContent(w, req, "a.zip", time.Time{}, strings.NewReader(body))
				})
				r.expect(r.get("/download/9f31c2", c.headers...), c.status, c.want, "")
			})
		}
	}
}

// A 304 that forbids storing still answers its request.
func TestRevalidationOfADocumentIsNotRepeated(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			directives := "max-age=1"
			if req.Header["If-None-Match"] != nil {
				directives = "private"
			}
			serveText("page", "Etag", `"a"`, "Cache-Control", directives)(w, req)
		})
		for n := range 20 {
			r.expect(r.get("/page"), 200, "page", "")
			r.expectOriginRequests("", n+1)
			pass(2 * time.Second)
		}
	})
}

func TestInterimResponsesReachOnlyTheirViewer(t *testing.T) {
	inBubble(t, func(t bubble) {
		want := []int{http.StatusProcessing, http.StatusEarlyHints}
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			pass(time.Second)
			for _, status := range want {
				w.WriteHeader(status)
			}
			serveText("page")(w, req)
		})
		together(5, func(i int) {
			var got []int
			trace := &httptrace.ClientTrace{Got1xxResponse: func(status int, _ textproto.MIMEHeader) error {
				got = append(got, status)
				return nil
			}}
			req, _ := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), "GET", r.edge.URL, nil)
			req.Header.Set(clientHeader, viewerAddr(i))
			res, err := r.client.Do(req)
			closeBody(res)
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("viewer %d got %v, %v", i, got, err)
			}
		})
	})
}

func TestDocumentsThatASecondViewerShares(t *testing.T) {
	for _, c := range []struct {
		status            int
		response, request []string
		isShared          bool
	}{
		{200, []string{"Cache-Control", "no-cache", "Etag", `"a"`}, nil, true},
		{301, []string{"Cache-Control", "max-age=60", "Location", "/b"}, nil, true},
		{200, []string{"Cache-Control", "max-age=60"}, []string{"Cookie", "a=b"}, true},
		{200, []string{"Cache-Control", "max-age=60", "Vary", "Cookie"}, []string{"Cookie", "a=b"}, false},
		{200, []string{"Cache-Control", "max-age=60"}, []string{"Authorization", "a"}, false},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, echoViewer(c.status, c.response...))
			r.getAs(1, "/a")
			r.getAs(2, "/a", c.request...)
			isShared := func(o *object) bool { return !o.meta.Load().isPersonal() }
			if got := slices.ContainsFunc(r.store.table.variants("/a"), isShared); got != c.isShared {
				t.Errorf("%v: shared is %v", c, got)
			}
		})
	}
}

func TestViewerRevalidatesAnUnsharedDocumentItself(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("page", "Etag", `"a"`))
		r.getAs(1, "/a")
		r.expect(r.getAs(2, "/a", "If-None-Match", `"a"`), 304, "", "fwd-status=304")
	})
}

func TestLongPollDoesNotWaitForThatOfAnotherViewer(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(http.ResponseWriter, *http.Request) { pass(25 * time.Second) })
		expectWait(t, 25*time.Second+maxColdWait, func() { together(3, func(i int) { r.getAs(i, "/poll") }) })
		expectWait(t, 25*time.Second, func() { together(3, func(i int) { r.getAs(i, "/poll") }) })
	})
}

func TestRefusalOfOneViewerDoesNotEndSharing(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("X-Forwarded-For") == viewerAddr(1) {
				w.WriteHeader(http.StatusForbidden)
			}
			serveText("page", "Cache-Control", "max-age=60")(w, req)
		})
		for i := range 10 {
			r.getAs(i, "/a?id=12")
		}
		r.expectOriginRequests("", 3)
	})
}

func TestAcceptedViewerGetsADownloadOfASilentOrigin(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &delayedOrigin{next: serveText("file", "Cache-Control", "max-age=600")}
		r := startCache(t, o.serve)
		r.get("/a.zip?md5=x")
		pass(time.Minute)
		o.delay.Store(int64(2 * staleWait))
		expectWait(t, staleWait, func() { r.expect(r.get("/a.zip?md5=x"), 200, "file", "stale") })
	})
}
