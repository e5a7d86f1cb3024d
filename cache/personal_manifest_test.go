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
)

func TestManifestIsSharedUnlessItOpensASession(t *testing.T) {
	const variant = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\n"
	for text, wantRequests := range map[string]int{
		variant + "v.m3u8?id=ID\n":                            21,
		variant + "chunklist_wID.m3u8\n":                      21,
		strings.ReplaceAll(ruleLivePlaylist, "=a", "=ID"):     21,
		strings.ReplaceAll(paywallMPD, "key=x", "session=ID"): 21,
		variant + "v.m3u8?src=cam\n":                          2,
		variant + "b1280000.m3u8\n":                           2,
		variant + "720p.m3u8?v=1\n":                           1,
	} {
		inBubble(t, func(t bubble) {
			var sessions atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				pass(time.Millisecond)
				serveText(strings.ReplaceAll(text, "ID", fmt.Sprint(sessions.Add(1))))(w, req)
			})
			var seen sync.Map
			name := map[bool]string{true: "/a.mpd", false: "/a.m3u8"}[text[0] == '<']
			together(20, func(i int) {
				got := r.get(name, clientHeader, fmt.Sprint("192.0.2.", i))
				if _, isShared := seen.Swap(got.body, i); isShared && wantRequests > 2 {
					t.Errorf("two viewers get %s", got.body)
				}
			})
			r.expectOriginRequests(name, wantRequests)
		})
	}
}

func TestPlaylistKeepsItsCookieWhileSegmentsMayNeedIt(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			switch {
			case req.URL.Path == "/i.m3u8":
				serveText(numberedPlaylist(1, ruleEnd), "Set-Cookie", "id=good")(w, req)
			case req.URL.Path == "/paid/1.ts" && !isGood(req):
				w.WriteHeader(http.StatusForbidden)
			default:
				serveText("media")(w, req)
			}
		}).public()
		expectCookie := func(want string) {
			t.Helper()
			for range 2 {
				if got := r.get("/i.m3u8").Header.Get("Set-Cookie"); got != want {
					t.Errorf("got the cookie %q, want %q", got, want)
				}
			}
		}
		expectCookie("id=good")
		r.watch("/N.ts", "")
		expectCookie("")
		r.expect(r.get("/paid/1.ts", "Cookie", "id=good"), 200, "media", "")
		expectCookie("id=good")
	})
}

func TestOpenPlaylistPassesTokensOn(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, new(paywall).ServeHTTP)
		for range 2 {
			together(10, func(i int) {
				query := fmt.Sprint("?token=good", i)
				if got := r.get("/a.m3u8" + query); !strings.Contains(got.body, "a-1.ts"+query) {
					t.Errorf("%s: got %s", query, got.body)
				}
			})
			pass(2 * time.Minute)
		}
	})
}

func TestViewerWithATokenGetsTheCachedPlaylistOfASilentOrigin(t *testing.T) {
	inBubble(t, func(t bubble) {
		p := &paywall{}
		r := startCache(t, p.ServeHTTP).public()
		r.get("/a.m3u8")
		p.delay.Store(int64(time.Minute))
		began := time.Now()
		together(10, func(i int) { r.expect(r.get(fmt.Sprint("/a.m3u8?token=", i)), 200, "*", "hit") })
		if waited := time.Since(began); waited > staleWait {
			t.Errorf("the viewers have waited %v", waited)
		}
	})
}

func TestPersonalURIsAreNotPrefetched(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(strings.ReplaceAll(numberedPlaylist(1, ""), ".ts", ".ts?"+req.URL.RawQuery))(w, req)
		})
		r.get("/i.m3u8?id=anna")
		r.get("/1.ts?id=anna")
		synctest.Wait()
		r.expectOriginRequests("", 2)
	})
}

func TestRedirectOpensASessionForTheViewer(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			http.Redirect(w, req, "/i.m3u8?sid="+req.Header.Get("X-Forwarded-For"), http.StatusFound)
		})
		if got := r.get("/i.m3u8", clientHeader, "192.0.2.9").Header.Get("Location"); got != "/i.m3u8?sid=192.0.2.9" {
			t.Errorf("got %s", got)
		}
	})
}

func TestSegmentRenewsTheCookieThatItNeeds(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if !isGood(req) {
				w.WriteHeader(http.StatusForbidden)
			}
			serveText("media", "Set-Cookie", "id=good2")(w, req)
		})
		if got := r.get("/1.ts", "Cookie", "id=good1").Header.Get("Set-Cookie"); got != "id=good2" {
			t.Errorf("got %q", got)
		}
	})
}

func TestEncryptedPlaylistIsSharedIfItsKeyNeedsNoCookie(t *testing.T) {
	for _, c := range []struct {
		isKeyOpen bool
		headers   []string
	}{{true, nil}, {true, []string{"Cookie", "id=good"}}, {false, []string{"Cookie", "id=good"}}} {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				w.Header().Set("Set-Cookie", "id=good")
				switch {
				case req.URL.Path == "/v/i.m3u8":
					serveText(numberedPlaylist(1, "#EXT-X-KEY:METHOD=AES-128,URI=\"/keys/1\"\n"))(w, req)
				case req.URL.Path == "/keys/1" && !c.isKeyOpen && !isGood(req):
					w.WriteHeader(http.StatusForbidden)
				default:
					serveText("media")(w, req)
				}
			})
			expectShared := func(want bool) {
				t.Helper()
				pass(time.Minute)
				r.getAs(1, "/v/i.m3u8")
				got := r.getAs(2, "/v/i.m3u8").Header
				if isHit := strings.Contains(got.Get("Cache-Status"), "; hit"); isHit != want {
					t.Errorf("%+v: got %v", c, got)
				}
			}
			expectShared(false)
			r.watch("/v/N.ts", "")
			expectShared(false)
			r.expect(r.get("/keys/1", c.headers...), 200, "media", "")
			expectShared(c.isKeyOpen)
		})
	}
}
