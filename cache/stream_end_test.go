package cache

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cache/internal/live"
)

// A webRoot is a static web server whose files a test replaces, as a packager does.
type webRoot struct {
	files      sync.Map // of webFile, by path
	directives string   // for manifests
}

type webFile struct {
	body    string
	written time.Time
}

func (o *webRoot) put(path, body string) { o.files.Store(path, webFile{body, time.Now()}) }

func (o *webRoot) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	v, ok := o.files.Load(req.URL.Path)
	if !ok {
		http.NotFound(w, req)
		return
	}
	f := v.(webFile)
	if o.directives != "" && !strings.HasSuffix(req.URL.Path, ".ts") {
		w.Header().Set("Cache-Control", o.directives)
	}
	w.Header().Set("Etag", fmt.Sprintf(`"%x"`, f.written.UnixNano()))
	http.ServeContent(w, req, "", f.written, strings.NewReader(f.body))
}

func noPrefetch(o *Options) { o.Prefetch = 0 }

func TestNextBroadcastFollowsACleanStop(t *testing.T) {
	for path, m := range map[string]struct{ live, ended string }{
		"/i.mpd":  {templateMPD("dynamic", ""), templateMPD("static", "")},
		"/i.m3u8": {numberedPlaylist(0, ""), numberedPlaylist(0, "#EXT-X-PLAYLIST-TYPE:EVENT\n") + endList},
	} {
		for _, c := range []struct {
			wasSeenLive  bool
			age, recheck time.Duration
		}{{true, 10 * time.Minute, time.Second}, {false, 0, time.Second}, {false, 10 * time.Minute, time.Minute}} {
			inBubble(t, func(t bubble) {
				o := &webRoot{}
				r := startCache(t, o.ServeHTTP)
				if c.wasSeenLive {
					o.put(path, m.live)
					r.get(path)
					pass(time.Second)
				}
				o.put(path, m.ended)
				pass(c.age)
				r.expect(r.get(path), 200, m.ended, "stored")
				pass(c.recheck - time.Millisecond)
				o.put(path, m.live+"\n")
				r.expect(r.get(path), 200, m.ended, "; hit")
				pass(10 * time.Second)
				r.expect(r.get(path), 200, m.live+"\n", "")
			})
		}
	}
}

// restart plays one broadcast through r, and then starts another one under the same names.
func (o *webRoot) restart(r *testCache, dir string) {
	for _, b := range []struct {
		first int
		take  string
	}{{1, "old"}, {0, "new"}} {
		pass(20 * time.Second)
		o.put("/"+dir+"1.ts", b.take)
		o.put("/i.m3u8", strings.ReplaceAll(numberedPlaylist(b.first, ""), ",\n", ",\n"+dir))
		r.get("/i.m3u8")
		r.expect(r.get("/"+dir+"1.ts"), 200, b.take, "")
	}
}

func TestRestartBehindANoStorePlaylist(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		o := &webRoot{directives: "no-cache, no-store"}
		o.restart(startCache(t, o.ServeHTTP, noPrefetch), "")
	})
}

// The new playlist equals the old one, since no viewer has seen it while it was shorter.
func TestRestartWithoutViewers(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &webRoot{}
		r := startCache(t, o.ServeHTTP, noPrefetch)
		for _, broadcast := range []string{"old", "new"} {
			o.put("/1.ts", broadcast)
			o.put("/i.m3u8", numberedPlaylist(0, ""))
			r.get("/i.m3u8")
			r.expect(r.get("/1.ts"), 200, broadcast, "")
			pass(15 * time.Second)
		}
	})
}

func TestReencodingUnderAnotherQuery(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &webRoot{}
		r := startCache(t, o.ServeHTTP, noPrefetch)
		for i, tags := range []string{"", "#EXT-X-KEY:METHOD=AES-128,URI=\"k\"\n"} {
			o.put("/1.ts", fmt.Sprint(i))
			o.put("/i.m3u8", numberedPlaylist(0, tags)+endList)
			r.get(fmt.Sprint("/i.m3u8?v=", i))
			r.expect(r.get("/1.ts"), 200, fmt.Sprint(i), "")
			pass(time.Minute)
		}
	})
}

func TestRestartThatIsHardToSee(t *testing.T) {
	for _, c := range []struct {
		directives, before string
		pause              time.Duration
	}{
		{"no-store", numberedPlaylist(1, ""), 10 * time.Second},
		{"private", numberedPlaylist(1, ""), 40 * time.Second},
		{"", numberedPlaylist(0, "") + endList, 7 * time.Second},
	} {
		inBubble(t, func(t bubble) {
			o := &webRoot{directives: c.directives}
			r := startCache(t, o.ServeHTTP, noPrefetch)
			for i, text := range []string{c.before, numberedPlaylist(0, "")} {
				o.put("/1.ts", fmt.Sprint(i))
				o.put("/i.m3u8", text)
				r.get("/i.m3u8", "Cookie", "consent=yes")
				r.expect(r.get("/1.ts"), 200, fmt.Sprint(i), "")
				pass(c.pause)
			}
		})
	}
}

func TestRestartReachesAnOwnerThatSeesNoPlaylist(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &webRoot{}
		owner := startCache(t, o.ServeHTTP)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if strings.HasSuffix(req.URL.Path, ".ts") {
				owner.servePeer(w, req)
				return
			}
			o.ServeHTTP(w, req)
		}, noPrefetch)
		o.put("/v/2.ts", "old")
		pass(time.Hour)
		owner.get("/v/2.ts") // for another edge
		o.restart(r, "v/")
		pass(2 * time.Second)
		o.put("/v/2.ts", "new")
		r.expect(r.get("/v/2.ts"), 200, "new", "")
	})
}

func TestSegmentsOfALiveMPD(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &webRoot{}
		r := startCache(t, o.ServeHTTP)
		o.put("/i.mpd", templateMPD("dynamic", `availabilityTimeComplete="false"`))
		r.get("/i.mpd")
		r.expect(r.get("/1.ts"), 404, "*", "")
		o.put("/1.ts", "half")
		pass(500 * time.Millisecond)
		r.expect(r.get("/1.ts"), 200, "half", "")
		o.put("/1.ts", "half and the rest")
		pass(250 * time.Millisecond)
		r.expect(r.get("/1.ts"), 200, "half and the rest", "")
		pass(live.MinCompleteAge)
		r.expect(r.get("/1.ts"), 200, "half and the rest", "fwd-status=304")
		r.expect(r.get("/1.ts"), 200, "half and the rest", "hit; ttl=60")
	})
}

func TestManifestThatChangesWithinASecond(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &webRoot{}
		r := startCache(t, o.ServeHTTP, noPrefetch)
		o.put("/i.m3u8", numberedPlaylist(1, ""))
		r.get("/i.m3u8")
		o.put("/i.m3u8", numberedPlaylist(2, "")) // with the same validators
		pass(5 * time.Second)
		r.expect(r.get("/i.m3u8"), 200, numberedPlaylist(2, ""), "")
	})
}

func TestSegmentThatIsBeingUploaded(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &webRoot{}
		r := startCache(t, o.ServeHTTP)
		o.put("/i.mpd", templateMPD("dynamic", ""))
		r.get("/i.mpd")
		o.put("/1.ts", "half")
		r.get("/1.ts")
		pass(live.MinCompleteAge)
		o.put("/1.ts", "half and the rest")
		r.expect(r.get("/1.ts"), 200, "half and the rest", "")
	})
}

func TestNewUnlistedFileIsKeptForAMinute(t *testing.T) {
	inBubble(t, func(t bubble) {
		o := &webRoot{}
		r := startCache(t, o.ServeHTTP)
		o.put("/a.mp4", "media")
		r.get("/a.mp4")
		r.expect(r.get("/a.mp4"), 200, "media", "hit; ttl=60")
	})
}

func TestEmptyManifestDoesNotReplaceALiveOne(t *testing.T) {
	for _, c := range []struct{ path, full, empty string }{
		{"/i.m3u8", numberedPlaylist(5, ""), ""},
		{"/i.m3u8", numberedPlaylist(5, ""), "#EXTM3U\n#EXT-X-TARGETDURATION:2\n"},
		{"/i.mpd", templateMPD("dynamic", ""), ""},
		{"/i.m3u8", numberedPlaylist(5, ""), "#EXT"},
		{"/i.m3u8", numberedPlaylist(5, ""), strings.TrimSuffix(numberedPlaylist(6, ""), "s\n")},
		{"/i.mpd", templateMPD("dynamic", ""), `<?xml version="1.0"?><MPD type="dynamic"><Period>`},
	} {
		inBubble(t, func(t bubble) {
			o := &webRoot{}
			r := startCache(t, o.ServeHTTP)
			o.put(c.path, c.full)
			r.get(c.path)
			pass(time.Second)
			o.put(c.path, c.empty)
			r.expect(r.get(c.path), 200, c.full, "detail=stale")
			pass(time.Minute)
			r.expect(r.get(c.path), 200, c.empty, "")
		})
	}
}
