package cache

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
)

// A restartingOrigin has two versions of a playlist, whose segments have the same names. Each segment's body states the
// current version.
type restartingOrigin struct {
	playlists [2]string
	headers   [2][]string // of each playlist version
	version   atomic.Int32
}

func (o *restartingOrigin) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	v := o.version.Load()
	if text := o.playlists[v]; strings.HasSuffix(req.URL.Path, ".m3u8") || strings.HasSuffix(req.URL.Path, ".mpd") {
		serveText(text, o.headers[v]...)(w, req)
		return
	}
	serveText(fmt.Sprintf("%s of version %d", req.URL.Path, v), "Cache-Control", "public, max-age=86400", "Etag",
		fmt.Sprintf(`"%d"`, v))(w, req)
}

// expectRevalidated checks that the named segments are refetched once the second version of the playlist has been
// fetched.
func (o *restartingOrigin) expectRevalidated(t *testing.T, what, playlist string, names ...string) {
	t.Helper()
	forEachPlayer(t, func(t bubble) {
		o.version.Store(0)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == playlist {
				w.Header().Set("Cache-Control", "max-age=10")
			}
			o.ServeHTTP(w, req)
		}, func(o *Options) { o.Prefetch = 0 })
		r.get(playlist)
		for _, name := range names {
			r.expect(r.get(name), 200, name+" of version 0", "stored")
		}
		time.Sleep(30 * time.Second) // the playlist expires
		r.get(playlist)
		for _, name := range names {
			r.expect(r.get(name), 200, name+" of version 0", "; hit")
		}
		o.version.Store(1)
		time.Sleep(30 * time.Second)
		r.get(playlist)
		for range 2 {
			for _, name := range names {
				if got := r.get(name); got.body != name+" of version 1" {
					t.Errorf("%s: viewers get %q", what, got.body)
				}
			}
		}
	})
}

const (
	twoSegments = "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MAP:URI=\"init.mp4\"\n%s#EXTINF:4,\n1.m4s\n" +
		"#EXTINF:%s,\n2.m4s\n%s"
	endList = "#EXT-X-ENDLIST\n"
)

// Changes in an HLS playlist reveal an encoder restart or a re-encoded VOD asset, whose segments reuse their names.
func TestHLSRestartRevalidatesSegments(t *testing.T) {
	all := []string{"/live/init.mp4", "/live/1.m4s", "/live/2.m4s"}
	f := func(what string, before, after string, names ...string) {
		t.Helper()
		(&restartingOrigin{playlists: [2]string{before, after}}).expectRevalidated(t, what, "/live/i.m3u8", names...)
	}
	at := func(clock string) string { return "#EXT-X-PROGRAM-DATE-TIME:2026-01-02T" + clock + "Z\n" }
	f("program time", fmt.Sprintf(twoSegments, at("03:00:00"), "4", ""),
		fmt.Sprintf(twoSegments, at("04:00:00"), "4", ""), all...)
	f("VOD with another duration", fmt.Sprintf(twoSegments, "", "3.2", endList),
		fmt.Sprintf(twoSegments, "", "2.8", endList), all...)
	f("VOD, then live", fmt.Sprintf(twoSegments, "#EXT-X-PLAYLIST-TYPE:VOD\n", "4", endList),
		fmt.Sprintf(twoSegments, "", "4", ""), all...)
	f("a discontinuity", fmt.Sprintf(twoSegments, "", "4", ""),
		fmt.Sprintf(twoSegments, "", "4", "#EXT-X-DISCONTINUITY\n#EXTINF:4,\n3.m4s\n"), all[0])
	f("the same EXT-X-MAP once more", fmt.Sprintf(twoSegments, "", "4", ""),
		fmt.Sprintf(twoSegments, "", "4", "#EXT-X-MAP:URI=\"init.mp4\"\n#EXTINF:4,\n3.m4s\n"), all[0])

	same := fmt.Sprintf(twoSegments, "", "4", endList)
	(&restartingOrigin{playlists: [2]string{same, same}, headers: [2][]string{
		{"Last-Modified", "Fri, 02 Jan 1998 15:04:05 GMT"}, {"Last-Modified", "Sat, 02 Jan 1999 15:04:05 GMT"},
	}}).expectRevalidated(t, "VOD with a rewritten playlist", "/live/i.m3u8", all...)
}

const (
	liveMPDText = `<?xml version="1.0"?>` +
		`<MPD type="dynamic" availabilityStartTime="%s" minimumUpdatePeriod="PT2S"><Period id="%v"><AdaptationSet>` +
		`<SegmentTemplate media="$RepresentationID$/$Number$.m4s" initialization="init-$RepresentationID$.mp4" ` +
		`duration="2"/><Representation id="v"/></AdaptationSet></Period></MPD>`
	absoluteMPDText = `<MPD type="dynamic" availabilityStartTime="%s"><BaseURL>http://tv.example/dash/</BaseURL>` +
		`<Period id="0"><AdaptationSet>` +
		`<SegmentTemplate media="$RepresentationID$/$Number$.m4s" initialization="init-v.mp4"/>` +
		`<Representation id="v"/></AdaptationSet></Period></MPD>`
	staticMPDText = `<MPD mediaPresentationDuration="%s"><Period><AdaptationSet>` +
		`<SegmentTemplate media="v/$Number$.m4s?token=%s" initialization="init-v.mp4" duration="2"/>` +
		`<Representation id="v"/></AdaptationSet></Period></MPD>`
)

// Changes in an MPD reveal an encoder restart or a re-encoded VOD asset, whose segments reuse their names.
func TestDASHRestartRevalidatesSegments(t *testing.T) {
	f := func(what string, before, after string) {
		t.Helper()
		(&restartingOrigin{playlists: [2]string{before, after}}).expectRevalidated(t, what, "/dash/i.mpd",
			"/dash/init-v.mp4", "/dash/v/1.m4s")
	}
	const start, later = "2026-01-02T03:04:05Z", "2026-01-02T04:04:05Z"
	f("availabilityStartTime", fmt.Sprintf(liveMPDText, start, "0"), fmt.Sprintf(liveMPDText, later, "0"))
	f("the same, with the name of a host", fmt.Sprintf(absoluteMPDText, start), fmt.Sprintf(absoluteMPDText, later))
	f("another Period", fmt.Sprintf(liveMPDText, start, "0"), fmt.Sprintf(liveMPDText, start, "1"))
	f("VOD with another duration", fmt.Sprintf(staticMPDText, "PT60S", "a"), fmt.Sprintf(staticMPDText, "PT61S", "a"))
	f("VOD, then live", fmt.Sprintf(staticMPDText, "PT60S", "a"), fmt.Sprintf(liveMPDText, start, "0"))
}

func TestEndOfADASHStreamKeepsItsSegments(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		o := &restartingOrigin{playlists: [2]string{
			fmt.Sprintf(liveMPDText, "1999-01-02T03:04:05Z", "0"), fmt.Sprintf(staticMPDText, "PT60S", "a"),
		}}
		r := startCache(t, o.ServeHTTP, func(o *Options) { o.Prefetch = 0 })
		r.get("/dash/i.mpd")
		r.get("/dash/v/1.m4s")
		o.version.Store(1)
		time.Sleep(3 * time.Second)
		r.expect(r.get("/dash/i.mpd"), 200, o.playlists[1], "")
		synctest.Wait()
		r.expect(r.get("/dash/v/1.m4s"), 200, "/dash/v/1.m4s of version 0", "; hit")
	})
}

// A segment that was cached before its stream began is revalidated, even if no earlier playlist was seen.
func TestSegmentOlderThanStreamIsRevalidated(t *testing.T) {
	f := func(what, playlist, media, text string, headers ...string) {
		t.Helper()
		forEachPlayer(t, func(t bubble) {
			o := &restartingOrigin{playlists: [2]string{1: text}, headers: [2][]string{1: headers}}
			r := startCache(t, o.ServeHTTP, func(o *Options) { o.Prefetch = 0 })
			r.get(media)
			time.Sleep(time.Minute)
			o.version.Store(1)
			r.get(playlist)
			r.expect(r.get(media), 200, media+" of version 1", "fwd=stale")
			r.expect(r.get(media), 200, media+" of version 1", "; hit")
		})
	}
	const halfPast = "Sat, 01 Jan 2000 00:00:30 GMT" // the synctest clock starts at midnight
	f("live in HLS", "/live/i.m3u8", "/live/1.m4s", fmt.Sprintf(twoSegments, "", "4", ""))
	f("VOD in HLS", "/live/i.m3u8", "/live/1.m4s", fmt.Sprintf(twoSegments, "", "4", endList),
		"Last-Modified", halfPast)
	f("live in DASH", "/dash/i.mpd", "/dash/v/1.m4s", fmt.Sprintf(liveMPDText, "2000-01-01T00:00:30Z", "0"))
}

// Changing tokens, the end of a stream and two alternating origins do not cause repeated revalidation.
func TestNoFalseRestarts(t *testing.T) {
	f := func(what string, versions ...string) {
		t.Helper()
		s := media.NewStreamTracker(10, 1<<20)
		for i, text := range versions {
			c := s.Update("/v.mpd", media.Parse("/v.mpd", media.LiveMPD, []byte(text)), atSecond(float64(i)))
			if stale := c.Restarted || len(c.Stale) > 0; stale && i != 1 || stale && len(versions) < 3 {
				t.Errorf("%s: version %d: %+v", what, i, c)
			}
		}
	}
	one, two := fmt.Sprintf(liveMPDText, "2026-01-02T03:04:05Z", "0"),
		fmt.Sprintf(liveMPDText, "2026-01-02T03:04:09Z", "0")
	f("tokens", fmt.Sprintf(staticMPDText, "PT60S", "a"), fmt.Sprintf(staticMPDText, "PT60S", "b"))
	f("the end", one, fmt.Sprintf(staticMPDText, "PT60S", "a"))
	f("origins in turn", one, two, one, two, one)
}

// Signs of a restart that appear in every MPD version are ignored.
func TestFrequentRestartSignsAreIgnored(t *testing.T) {
	f := func(what, text string, vary func(n int) []any) {
		t.Helper()
		s := media.NewStreamTracker(10, 1<<20)
		stale := 0
		for n := range 60 {
			c := s.Update("/v.mpd", media.Parse("/v.mpd", media.LiveMPD, []byte(fmt.Sprintf(text, vary(n)...))),
				atSecond(float64(2*n)))
			if len(c.Stale) > 0 {
				stale++
			}
		}
		if stale > 3 {
			t.Errorf("%s: segments were marked stale %d times in two minutes", what, stale)
		}
	}
	f("availabilityStartTime", liveMPDText, func(n int) []any {
		return []any{atSecond(float64(2 * n)).Format(time.RFC3339), "0"}
	})
	f("Period", liveMPDText, func(n int) []any { return []any{"2026-01-02T03:04:05Z", n} })
}

// A playlist whose Last-Modified is always the current time does not cause its segments to be revalidated.
func TestCurrentLastModifiedIsIgnored(t *testing.T) {
	forEachPlayer(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path != "/v/i.m3u8" {
				serveText("x", "Cache-Control", "max-age=86400")(w, req)
				return
			}
			now := time.Now().UTC().Format(http.TimeFormat)
			serveText(fmt.Sprintf(twoSegments, "", "4", endList), "Last-Modified", now, "Cache-Control",
				"max-age=1")(w, req)
		}, func(o *Options) { o.Prefetch = 0 })
		for range 5 {
			time.Sleep(10 * time.Second)
			r.get("/v/i.m3u8")
			r.get("/v/1.m4s")
		}
		r.expectOriginRequests("/v/i.m3u8", 5)
		r.expectOriginRequests("/v/1.m4s", 1)
	})
}

// atSecond returns a fixed start time plus the given seconds.
func atSecond(seconds float64) time.Time {
	return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).Add(time.Duration(seconds * float64(time.Second)))
}

// A VOD asset that is encoded again is recognized by any change to its segments, or by the playlist's ETag.
func TestReencodedVODRevalidatesSegments(t *testing.T) {
	t.Parallel()
	vod := func(tags, duration string) string { return fmt.Sprintf(twoSegments, tags, duration, endList) }
	key := func(attributes string) string { return "#EXT-X-KEY:METHOD=AES-128," + attributes + "\n" }
	for what, o := range map[string]*restartingOrigin{
		"encrypted":      {playlists: [2]string{vod("", "4"), vod(key(`URI="k"`), "4")}},
		"another key":    {playlists: [2]string{vod(key(`URI="k"`), "4"), vod(key(`URI="l"`), "4")}},
		"another IV":     {playlists: [2]string{vod(key(`URI="k",IV=0x1`), "4"), vod(key(`URI="k",IV=0x2`), "4")}},
		"one frame less": {playlists: [2]string{vod("", "4"), vod("", "3.98")}},
		"another ETag": {
			playlists: [2]string{vod("", "4"), vod("", "4")}, headers: [2][]string{{"Etag", `"a"`}, {"Etag", `"b"`}},
		},
	} {
		o.expectRevalidated(t, what, "/v/i.m3u8", "/v/init.mp4", "/v/1.m4s", "/v/2.m4s")
	}
	o := &restartingOrigin{playlists: [2]string{vod(key(`URI="a.key"`), "4"), vod(key(`URI="a.key"`), "3.98")}}
	o.expectRevalidated(t, "a new key under the old name", "/v/i.m3u8", "/v/a.key")
}

// The second version of a playlist is compared with the first, even if only the cache still knows that one.
func TestSegmentsAfterPlaylistChange(t *testing.T) {
	t.Parallel()
	f := func(what string, isNew, isForgotten bool, playlists ...string) {
		t.Helper()
		forEachPlayer(t, func(t bubble) {
			o := &restartingOrigin{playlists: [2]string(playlists), headers: [2][]string{
				{"Etag", `"a"`, "Cache-Control", "max-age=1, stale-while-revalidate=0"}, {"Etag", `"b"`},
			}}
			r := startCache(t, o.ServeHTTP, func(o *Options) { o.Prefetch = 0 })
			r.get("/v/i.m3u8")
			r.get("/v/30.ts")
			time.Sleep(4 * time.Second)
			if o.version.Store(1); isForgotten {
				r.live.Streams = media.NewStreamTracker(live.MaxStreams, 1<<20)
			}
			r.expect(r.get("/v/i.m3u8"), 200, playlists[1], "")
			if got := r.get("/v/30.ts").body; strings.HasSuffix(got, "version 1") != isNew {
				t.Errorf("%s: viewers get %q", what, got)
			}
		})
	}
	dated := func(first int, at string) string {
		return numberedPlaylist(first, "#EXT-X-PROGRAM-DATE-TIME:2026-01-"+at+"Z\n")
	}
	keyed := func(uri string) string {
		return numberedPlaylist(27, `#EXT-X-KEY:METHOD=AES-128,URI="`+uri+"\"\n") + endList
	}
	f("only the first segment is dated", true, false, dated(27, "01T00:00:00"), dated(29, "02T00:00:04"))
	f("the dates agree", false, false, dated(27, "01T00:00:00"), dated(29, "01T00:00:04"))
	f("another key", true, true, keyed("k"), keyed("l"))
	f("another token", false, false, keyed("k?token=1"), keyed("k?token=2"))
}

// numberedPlaylist returns a live playlist of four 2-second segments.
func numberedPlaylist(first int, tags string) string {
	text := fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n%s", first, tags)
	for n := range 4 {
		text += fmt.Sprintf("#EXTINF:2,\n%d.ts\n", first+n)
	}
	return text
}

// An older version of a live playlist is withheld, at no extra origin requests. A restart is not.
func TestLivePlaylistDoesNotGoBack(t *testing.T) {
	t.Parallel()
	forEachPlayer(t, func(t bubble) {
		var first atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(numberedPlaylist(int(first.Load()), ""))(w, req)
		}, func(o *Options) { o.Prefetch = 0 })
		steps := [][2]int{{100, 100}, {97, 100}, {98, 100}, {101, 101}, {100, 101}, {102, 102}, {0, 0}, {1, 1}}
		for _, step := range steps {
			first.Store(int32(step[0]))
			for range 3 {
				r.expect(r.get("/v/i.m3u8"), 200, numberedPlaylist(step[1], ""), "")
			}
			time.Sleep(2 * time.Second)
		}
		r.expectOriginRequests("", len(steps))
	})
}

func timelineMPD(start string, segments int) string {
	return fmt.Sprintf(`<MPD type="dynamic" availabilityStartTime="1999-12-31T%s:00Z" minimumUpdatePeriod="PT2S">
<Period start="PT0S"><AdaptationSet><Representation id="v"><SegmentTemplate media="$Time$.m4s" timescale="1">
<SegmentTimeline><S t="0" d="2" r="%d"/></SegmentTimeline></SegmentTemplate></Representation></AdaptationSet>
</Period></MPD>`, start, segments-1)
}

func TestLiveMPDDoesNotGoBack(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var text atomic.Value
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			serveText(text.Load().(string), "Etag", fmt.Sprintf(`"%x"`, text.Load()))(w, req)
		})
		f := func(start string, sent, want int) {
			t.Helper()
			text.Store(timelineMPD(start, sent))
			r.expect(r.get("/v/i.mpd"), 200, timelineMPD(start, want), "")
			time.Sleep(2 * time.Second)
		}
		for _, step := range [][2]int{
			{100, 100}, {98, 100}, {101, 101}, {5, 5}, {6, 6}, // 5 is too far back to be a lag
			{4, 6}, {4, 6}, {4, 6}, {4, 4}, // 6 has stalled
		} {
			f("23:00", step[0], step[1])
		}
		for range 5 {
			if r.Status().(Status).Frozen != 0 {
				t.Error("the MPD is frozen before the stall")
			}
			f("22:59", 3, 3) // another broadcast
		}
		if r.Status().(Status).Frozen != 1 {
			t.Error("the frozen MPD is not reported")
		}
	})
}
