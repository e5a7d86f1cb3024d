package cache

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/httprule"
)

// setRules replaces the rules, as a reload does.
func (r *testCache) setRules(rules string) {
	r.t.Helper()
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	Flags(fs)
	proxytest.Must(r.t, httprule.Flags(fs).Set(rules))
	r.Change(fs)
}

// pass waits for d. It sets no timer for 0: goroutines of one bubble that receive from expired timers share a context
// of the race detector, and can crash it (Go 1.26).
func pass(d time.Duration) { proxy.Sleep(context.Background(), d) }

const (
	ruleLivePlaylist = "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\n1.ts?device=a\n#EXTINF:4,\n2.ts?device=a\n"
	ruleEnd          = "#EXT-X-ENDLIST\n"
)

func TestRuleTTL(t *testing.T) {
	vod := strings.Replace(ruleLivePlaylist, "\n", "\n#EXT-X-PLAYLIST-TYPE:VOD\n", 1) + ruleEnd
	for _, c := range []struct {
		path, body, directives string
		request                []string
		isKept                 bool
	}{
		{path: "/1.ts", directives: "no-cache", isKept: true},
		{path: "/1.ts", directives: "no-store", isKept: true},
		{path: "/a.bin", directives: "private, max-age=0, must-revalidate", isKept: true},
		{path: "/vod.m3u8", body: vod, directives: "no-cache", isKept: true},
		{path: "/1.ts", directives: "no-cache", request: []string{"Cookie", "a=b"}, isKept: true}, // not forwarded
		{path: "/1.ts", directives: "no-store", request: []string{"Authorization", "Basic eDp5"}},
		{path: "/a.bin", directives: "private", request: []string{"Cookie", "a=b"}},
		{path: "/a.bin", directives: "private", request: []string{"X-User", "ann"}},
		{path: "/a.key", directives: "no-cache"},
		{path: "/live.m3u8", body: ruleLivePlaylist, directives: "no-cache"},
		{path: "/live.m3u8", body: ruleLivePlaylist, directives: "no-store"},
		{path: "/live.php", body: ruleLivePlaylist, directives: "no-cache"},
		{path: "/ended.m3u8", body: ruleLivePlaylist + ruleEnd, directives: "no-cache"},
		{path: "/main.m3u8", body: "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\na.m3u8\n", directives: "no-cache"},
	} {
		t.Run(fmt.Sprint(c.path, c.directives, c.request), func(t *testing.T) {
			inBubble(t, func(t bubble) {
				r := startCache(t, serveText(c.body+"\n", "Cache-Control", c.directives, "Age", "7200", "Etag", `"a"`))
				r.setRules("/#ttl=1h")
				r.get(c.path, c.request...)
				pass(59 * time.Minute)
				r.get(c.path)
				if n := len(r.origin.requests(c.path)); c.isKept != (n == 1) {
					t.Fatalf("%d origin requests", n)
				}
				if c.isKept {
					pass(2 * time.Minute)
					r.expect(r.get(c.path), 200, "*", "fwd-status=304")
					r.expect(r.get(c.path), 200, "*", "hit")
				}
			})
		})
	}
}

func TestRuleTTLFollowsReloads(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("a", "Cache-Control", "no-cache", "Etag", `"a"`))
		for _, step := range []struct{ rules, status string }{
			{"/#ttl=30d", "uri-miss"}, {"/#ttl=30d", "hit"}, {"/#ttl=1m", "fwd=stale"}, {"/#ttl=30d", "fwd=stale"},
			{"/#ttl=0", "fwd=bypass"}, {"/#ttl=30d", "hit"}, {"", "fwd=stale"},
		} {
			r.setRules(step.rules)
			pass(time.Hour)
			if res, _ := r.fastHit("/1.ts", false); (res != nil) != (step.status == "hit") {
				t.Errorf("%s: the fast path returns %v", step.rules, res)
			}
			r.expect(r.get("/1.ts"), 200, "a", step.status)
		}
	})
}

func TestRulesApplyToPrefetches(t *testing.T) {
	for rules, want := range map[string]int{"/*.ts#ttl=1h,unkeyed=device": 1, "/*.ts#ttl=0 /1.ts#ttl=1h": 0} {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if req.URL.Path == "/live.m3u8" {
					serveText(ruleLivePlaylist)(w, req)
					return
				}
				serveText("media", "Cache-Control", "no-store")(w, req)
			})
			r.setRules(rules)
			r.get("/live.m3u8")
			r.get("/1.ts?device=a")
			synctest.Wait()
			r.expectOriginRequests("/2.ts", want)
			if want > 0 {
				r.expect(r.get("/2.ts?device=b"), 200, "media", "hit")
			}
		})
	}
}

func TestUnkeyed(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(req.URL.RawQuery, "Cache-Control", "max-age=60")(w, req)
		})
		r.setRules("/#public /one#unkeyed=session,unkeyed=dev* /all#unkeyed=*")
		r.expect(r.get("/one/1.ts?v=1&session=a&token=t&device=tv"), 200, "v=1&session=a&device=tv", "miss")
		r.expect(r.get("/one/1.ts?session=b&v=1"), 200, "v=1&session=a&device=tv", "hit")
		r.expect(r.get("/one/1.ts?v=2"), 200, "v=2", "miss")
		r.expect(r.get("/all/1.ts?token=t&v=1"), 200, "token=t&v=1", "miss")
		r.expect(r.get("/all/1.ts"), 200, "token=t&v=1", "hit")
		r.expect(r.get("/all/1.ts?_HLS_msn=1"), 200, "_HLS_msn=1", "miss")
		r.expect(r.get("/other/1.ts?session=a&device=tv"), 200, "device=tv", "miss")
	})
}

func TestUnkeyedDenialIsNotShared(t *testing.T) {
	for _, status := range []int{http.StatusFound, http.StatusForbidden, http.StatusNotFound, http.StatusGone} {
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				pass(100 * time.Millisecond)
				w.Header().Set("Cache-Control", "max-age=60")
				if req.URL.RawQuery != "token=good" {
					w.Header().Set("Location", req.URL.Path+"?token=good")
					w.WriteHeader(status)
				}
				fmt.Fprint(w, "body")
			})
			r.setRules("/#unkeyed=token")
			r.expect(r.get("/a/1.ts?token=bad"), status, "body", "")
			r.expect(r.get("/a/1.ts?token=good"), 200, "body", "")
			go r.get("/b/1.ts?token=bad")
			synctest.Wait()
			r.expect(r.get("/b/1.ts?token=good"), 200, "body", "")
		})
	}
}

func TestSlicesOutliveAnUnkeyedToken(t *testing.T) {
	for _, denial := range []int{http.StatusForbidden, http.StatusGone} {
		inBubble(t, func(t bubble) {
			body, start := randomBytes(3<<20), time.Now()
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if req.URL.RawQuery == "token=old" && time.Since(start) > time.Minute {
					w.WriteHeader(denial)
					return
				}
				serveFile(body, `"a"`)(w, req)
			})
			r.setRules("/#unkeyed=token,ttl=1d")
			r.get("/a.mp4?token=old", "Range", "bytes=0-9")
			pass(time.Hour)
			r.expect(r.get("/a.mp4?token=old", "Range", "bytes=3000000-"), denial, "", "")
			r.expect(r.get("/a.mp4?token=new"), 200, body, "fwd=partial; stored")
		})
	}
}

func TestUnkeyedTokenIsNotWrittenToDisk(t *testing.T) {
	dir, body := t.TempDir(), randomBytes(3<<20)
	start := func(t *testing.T) *testCache {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if !strings.HasPrefix(req.URL.RawQuery, "v=1&token=") {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			serveFile(body, `"a"`)(w, req)
		}, func(o *Options) { o.Dir, o.Disk = dir, 64<<20 })
		r.setRules("/#unkeyed=token,ttl=1d")
		<-r.store.tiers.Disk.Scanned()
		return r
	}
	t.Run("first run", func(t *testing.T) {
		r := start(t)
		r.get("/a.mp4?v=1&token=hush-hush", "Range", "bytes=0-9")
		proxytest.WaitFor(t, "a slice is on disk", func() bool {
			o, _ := r.ListObjects("/a.mp4", 1)
			return len(o) == 1 && o[0].Disk > 0
		})
	})
	proxytest.Must(t, filepath.WalkDir(dir, func(name string, _ os.DirEntry, err error) error {
		if data, _ := os.ReadFile(name); strings.Contains(string(data), "hush-hush") {
			t.Errorf("%s has the token", name)
		}
		return err
	}))
	r := start(t)
	r.expect(r.get("/a.mp4?v=1&token=new"), 200, body, "fwd=partial; stored")
}

func TestPlayersKeepLivePlaylistsNoLongerThanTheEdge(t *testing.T) {
	const day = "max-age=86400"
	for _, c := range []struct{ body, directives, want string }{
		{ruleLivePlaylist, day, "max-age=2"},
		{ruleLivePlaylist, "max-age=1", "max-age=1"},
		{ruleLivePlaylist, "no-cache", "no-cache"},
		{ruleLivePlaylist, "private, " + day, "private, max-age=0"},
		{ruleLivePlaylist + ruleEnd, day, day},
	} {
		inBubble(t, func(t bubble) {
			r := startCache(t, serveText(c.body, "Cache-Control", c.directives))
			r.get("/a.m3u8") // the parameter in its URIs may be a session until a second fill has it too
			responses := []*http.Response{r.get("/a.m3u8").Response, r.get("/a.m3u8").Response}
			if res, _ := r.fastHit("/a.m3u8", false); res != nil {
				responses = append(responses, res)
			}
			for i, res := range responses {
				if got := res.Header.Get("Cache-Control"); got != c.want {
					t.Errorf("%s: response %d has %q, want %q", c.directives, i, got, c.want)
				}
			}
		})
	}
}

func TestOriginModeLimitsPlaylistsToItsOwnLifetime(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText(ruleLivePlaylist, "Cache-Control", "s-maxage=2, max-age=86400"),
			func(o *Options) { o.Media = mediaOrigin })
		responses := []*http.Response{r.get("/a.m3u8").Response, r.get("/a.m3u8").Response}
		if res, _ := r.fastHit("/a.m3u8", false); res != nil {
			responses = append(responses, res)
		}
		for i, res := range responses {
			if got := res.Header.Get("Cache-Control"); got != "s-maxage=2, max-age=2" {
				t.Errorf("response %d has %q", i, got)
			}
		}
	})
}

func TestOnlyLiveUncachedPlaylistsLoseTheirLifetime(t *testing.T) {
	const day = "max-age=86400"
	for _, mode := range []string{mediaAware, mediaOrigin} {
		for body, want := range map[string]string{ruleLivePlaylist: "max-age=0", ruleLivePlaylist + ruleEnd: day} {
			inBubble(t, func(t bubble) {
				r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
					w.Header().Set("Cache-Control", day)
					w.Header().Set("Etag", `"a"`)
					http.ServeContent(w, req, "", time.Time{}, strings.NewReader(body))
				}, func(o *Options) { o.Media = mode })
				r.setRules("/#ttl=0")
				whole, renewal := r.get("/a.m3u8"), r.get("/a.m3u8", "If-None-Match", `"a"`)
				r.expect(whole, 200, body, "fwd=bypass")
				r.expect(renewal, 304, "", "fwd=bypass")
				if got := whole.Header.Get("Cache-Control"); got != want {
					t.Errorf("%s: got %q, want %q", mode, got, want)
				}
				if got := renewal.Header.Get("Cache-Control"); got != "max-age=0" {
					t.Errorf("%s: the 304 has %q", mode, got)
				}
			})
		}
	}
}

func TestPlainReloadLacksTheLifetimeOfABlockingOne(t *testing.T) {
	inBubble(t, func(t bubble) {
		body := strings.Replace(ruleLivePlaylist, "\n", "\n#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES\n", 1)
		r := startCache(t, serveText(body, "Cache-Control", "max-age=86400")).public()
		blocking, plain := r.get("/a.m3u8?_HLS_msn=1"), r.get("/a.m3u8")
		r.expect(plain, 200, body, "hit")
		fast, _ := r.fastHit("/a.m3u8", false)
		got := blocking.Header.Get("Cache-Control") + " " + plain.Header.Get("Cache-Control")
		if got != "max-age=24 max-age=0" || fast != nil {
			t.Errorf("got %s, and from the fast path %v", got, fast)
		}
	})
}
