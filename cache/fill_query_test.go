package cache

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/sharing"
	"weir/cache/purge"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// requireToken serves the token of a request if it starts with "good", and otherwise responds with the status no.
func requireToken(no int, directives string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		pass(10 * time.Millisecond)
		w.Header().Set("Cache-Control", directives)
		token := req.URL.Query().Get("token")
		if !strings.HasPrefix(token, "good") {
			w.Header().Set("Location", req.URL.Path+"?token=good")
			w.WriteHeader(no)
			token = "no"
		}
		fmt.Fprint(w, token)
	}
}

// together runs n viewers at once.
func together(n int, view func(i int)) {
	var viewers sync.WaitGroup
	for i := range n {
		viewers.Go(func() { view(i) })
	}
	viewers.Wait()
}

func TestRequiredParametersReachTheOrigin(t *testing.T) {
	for _, no := range []int{302, 400, 401, 403, 404} {
		for _, directives := range []string{"", "max-age=600", "private"} {
			t.Run(fmt.Sprint(no, directives), func(t *testing.T) {
				inBubble(t, func(t bubble) {
					r := startCache(t, requireToken(no, directives))
					r.expect(r.get("/a/1.ts"), no, "no", "")
					for _, path := range []string{"/a/1.ts", "/b/1.ts", "/c/file"} {
						together(5, func(i int) {
							r.expect(r.get(fmt.Sprint(path, "?token=good", i)), 200, fmt.Sprint("good", i), "")
						})
						r.expect(r.get(path+"?token=bad"), no, "no", "")
						r.expect(r.get(path), no, "no", "")
						r.expect(r.get(path+"?token=good9"), 200, "good9", "")
					}
					r.expect(r.do("HEAD", "/d/1.ts?token=good"), 200, "", "")
					r.expect(r.get("/e/1.ts?token=good", "Cache-Control", "no-store"), 200, "good", "")
				})
			})
		}
	}
}

func TestViewersWithEqualParametersShare(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, requireToken(403, "max-age=600"), func(o *Options) { o.Dir, o.Disk = t.TempDir(), 64<<20 })
		r.public()
		for n := range 10 {
			together(5, func(int) { r.expect(r.get(fmt.Sprintf("/a/%d.ts?token=good", n)), 200, "good", "") })
		}
		r.expect(r.get("/a/0.ts?token=good"), 200, "good", "; hit")
		for _, path := range []string{"/a/3.ts", "/a/9.ts"} { // the refusals before them were enough
			r.expectOriginRequests(path, 1)
		}
		if res := r.Hit(&proxy.FastRequest{Path: "/a/0.ts", Query: "token=good", Viewer: &proxy.Viewer{}}); res != nil {
			t.Errorf("the fast path serves %s", res.Header)
		}
		if listed, _ := r.ListObjects("/", 100); strings.Contains(fmt.Sprint(listed), "good") {
			t.Errorf("the token is listed: %v", listed)
		}
		if r.store.table.variants("/a/9.ts?token=good")[0].Durable() {
			t.Error("the token is written to disk")
		}
		if n := r.purge(purge.Order{URL: "/a/9.ts", At: time.Now()}); n != 1 {
			t.Errorf("%d objects were purged", n)
		}
	})
}

func TestSharingResumesWhenParametersAreNoLongerNeeded(t *testing.T) {
	inBubble(t, func(t bubble) {
		var isOpen atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if !isOpen.Load() && req.URL.RawQuery == "" {
				w.WriteHeader(http.StatusUnauthorized)
			}
			fmt.Fprint(w, "x")
		}).public()
		for n := range 100 {
			isOpen.Store(n > 5)
			r.get(fmt.Sprintf("/a/%d.ts?token=a", n))
			r.get(fmt.Sprintf("/a/%d.ts?token=b", n))
			pass(time.Second)
		}
		r.expectOriginRequests("/a/99.ts", 1)
	})
}

// Like Restreamer, the origin answers a playlist request without a session with a link to itself.
func TestPlaylistThatPointsToItself(t *testing.T) {
	const pointer = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\ni.m3u8?session=new\n"
	listFor := func(session string) string { return strings.ReplaceAll(numberedPlaylist(1, ""), ".ts", ".ts?"+session) }
	for _, rules := range []string{"", "/*.m3u8#ttl=0", "/#unkeyed=session"} {
		for _, directives := range []string{"", "private"} {
			inBubble(t, func(t bubble) {
				r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
					switch {
					case req.URL.Path != "/i.m3u8":
						serveText("media")(w, req)
					case req.URL.RawQuery == "":
						serveText(pointer, "Cache-Control", directives)(w, req)
					default:
						serveText(listFor(req.URL.RawQuery), "Cache-Control", directives)(w, req)
					}
				})
				r.setRules(rules)
				r.expect(r.get("/i.m3u8"), 200, pointer, "")
				for _, session := range []string{"session=a", "session=b"} {
					if got := r.get("/i.m3u8?" + session).body; !strings.Contains(got, "1.ts?session=") {
						t.Errorf("%q, %q: got %q", rules, directives, got)
					}
					r.expect(r.get("/1.ts?"+session), 200, "media", "")
					pass(2 * time.Second)
				}
				r.expectOriginRequests("/1.ts", 1)
				for range 30 { // new viewers arrive while an old one reloads
					pass(7 * time.Second)
					r.get("/i.m3u8")
					if got := r.get("/i.m3u8?session=a").body; got == pointer {
						t.Fatalf("%q, %q: a reload leads back", rules, directives)
					}
				}
			})
		}
	}
}

func TestMissingFileIsNotRequestedPerToken(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			pass(10 * time.Millisecond)
			http.NotFound(w, req)
		})
		for range 2 {
			together(20, func(i int) { r.expect(r.get(fmt.Sprint("/i.m3u8?token=", i)), 404, "*", "") })
		}
		r.expectOriginRequests("", 2+sharing.ProbeBurst) // with the first viewer's own
	})
}

// The origin denies with 404, and has not served any file of the directory yet.
func TestBadLinksToOtherFilesHideNoValidOne(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.RawQuery != "token=good" {
				w.WriteHeader(http.StatusNotFound)
			}
			fmt.Fprint(w, "x")
		})
		for i := range 3 * sharing.ProbeBurst {
			r.expect(r.get(fmt.Sprintf("/%d.mp4?token=bad%d", i, i)), 404, "*", "")
		}
		r.expect(r.get("/film.mp4?token=good"), 200, "x", "")
	})
}

func TestLateFileTeachesNoParameters(t *testing.T) {
	inBubble(t, func(t bubble) {
		var exists atomic.Bool
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if !exists.Swap(true) {
				w.WriteHeader(http.StatusNotFound)
			}
			fmt.Fprint(w, "x")
		})
		r.get("/1.ts?token=a")
		pass(time.Second)
		r.expect(r.get("/1.ts?token=b"), 200, "x", "stored")
		r.expect(r.get("/1.ts?token=c"), 200, "x", "; hit")
	})
}

func TestPrefetchKeepsTheViewersParameters(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(strings.ReplaceAll(numberedPlaylist(1, ""), ".ts", ".ts?"+req.URL.RawQuery))(w, req)
		})
		r.get("/i.m3u8?lang=de")
		r.get("/i.m3u8?lang=fr")
		r.get("/1.ts?lang=de")
		synctest.Wait()
		r.expect(r.get("/2.ts?lang=de"), 200, "*", "; hit")
		r.expectOriginRequests("/2.ts", 1)
	})
}

// An object store denies with the status of a missing key. The audience is larger than the number of probes.
func TestAudienceWaitsForTheProbes(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, requireToken(404, "max-age=600"))
		together(100, func(i int) {
			r.expect(r.get(fmt.Sprint("/a/1.ts?token=good", i)), 200, fmt.Sprint("good", i), "")
		})
		if n := len(r.origin.requests("")); n > 100+4 {
			t.Errorf("100 viewers took %d requests", n)
		}
	})
}

// dropping makes an upstream fail some requests as the balancer does after a closed connection.
func dropping(isDropped func(*http.Request) bool) func(proxy.Upstream) proxy.Upstream {
	return func(u proxy.Upstream) proxy.Upstream {
		return &proxytest.Upstream{FetchFunc: func(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
			if isDropped(req) {
				return nil, &proxy.Refusal{Reason: proxy.OriginBad}
			}
			return u.Fetch(req, o)
		}}
	}
}

func TestRefusalThatLooksLikeAFailure(t *testing.T) {
	for _, isDropped := range []bool{true, false} {
		inBubble(t, func(t bubble) {
			drop := dropping(func(req *http.Request) bool { return isDropped && !isGood(req) })
			r := startCacheWith(t, drop, requireToken(500, ""))
			for i := range 20 {
				r.expect(r.get(fmt.Sprintf("/%d.ts?token=good%d", i/2, i)), 200, fmt.Sprint("good", i), "")
			}
			if n := r.metrics.originRequests.Load(); n != 20+sharing.MinRun {
				t.Errorf("20 requests have cost %d", n)
			}
		})
	}
}
