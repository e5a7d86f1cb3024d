package cache

import (
	"fmt"
	"net/http"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
)

func mpdWith(kind, template, end string) string {
	born := time.Now().Add(-21 * time.Second).UTC().Format(time.RFC3339)
	return `<MPD type="` + kind + `" availabilityStartTime="` + born + `" minimumUpdatePeriod="PT2S"><Period>` +
		`<AdaptationSet><Representation id="v">` + template + `</Representation></AdaptationSet></Period>` + end +
		`</MPD>`
}

func TestNextDASHSegmentIsCoalescedButNotStored(t *testing.T) {
	const timeline = `<SegmentTimeline><S t="0" d="2000" r="9"/></SegmentTimeline></SegmentTemplate>`
	const (
		byTime   = `<SegmentTemplate timescale="1000" media="v-$Time$.m4s">` + timeline
		byNumber = `<SegmentTemplate timescale="1000" media="v-$Number$.m4s">` + timeline
		byClock  = `<SegmentTemplate duration="2" media="v-$Number$.m4s"/>`
	)
	f := func(kind, template, segment string, isStored bool) {
		inBubble(t, func(t bubble) {
			var exists atomic.Bool
			mpd := mpdWith(kind, template, "")
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if path.Ext(req.URL.Path) == ".mpd" {
					fmt.Fprint(w, mpd)
					return
				}
				pass(10 * time.Millisecond)
				if !exists.Load() {
					w.WriteHeader(http.StatusNotFound)
				}
			}, func(o *Options) { o.Prefetch = 0 }).public().withoutViewer()
			r.expect(r.get("/live/a.mpd"), 200, mpd, "")
			var viewers sync.WaitGroup
			for range 20 {
				viewers.Go(func() { r.expect(r.get(segment), 404, "", "") })
			}
			viewers.Wait()
			r.expectOriginRequests(segment, 1)
			exists.Store(true)
			if got := r.get(segment); (got.StatusCode == http.StatusNotFound) != isStored {
				t.Errorf("%s MPD with %s: %s gets %d once it exists", kind, template, segment, got.StatusCode)
			}
		})
	}
	f("dynamic", byTime, "/live/v-20000.m4s", false)
	f("dynamic", byTime, "/live/v-21960.m4s", false) // the cached MPD is one segment behind
	f("dynamic", byNumber, "/live/v-11.m4s", false)
	f("dynamic", byClock, "/live/v-10.m4s", false)
	f("dynamic", byClock, "/live/v-11.m4s", false)

	f("dynamic", byTime, "/live/v-2000.m4s", true)
	f("dynamic", byTime, "/live/v-90000.m4s", true)
	f("dynamic", byNumber, "/live/v-40.m4s", true)
	f("dynamic", byClock, "/live/v-2.m4s", true)
	f("dynamic", byNumber, "/live/other-11.m4s", true)
	f("static", byNumber, "/live/v-11.m4s", true)
}

// startClockOrigin starts a cache that has stored /time.txt and /page.txt for a minute, and then served an MPD.
func startClockOrigin(t bubble, kind, scheme, value string) *testCache {
	mpd := mpdWith(kind, "", `<UTCTiming schemeIdUri="urn:mpeg:dash:utc:`+scheme+`" value="`+value+`"/>`)
	r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		switch path.Base(req.URL.Path) {
		case "a.mpd":
			fmt.Fprint(w, mpd)
		case "time.txt":
			fmt.Fprint(w, time.Now().UTC().Format(time.RFC3339))
		default:
			fmt.Fprint(w, "a page")
		}
	}).withoutViewer()
	r.get("/time.txt")
	r.get("/page.txt")
	pass(time.Minute)
	r.expect(r.get("/live/a.mpd"), 200, mpd, "")
	return r
}

func (r *testCache) isFastHit(name string, isHead bool) bool {
	res := r.Hit(&proxy.FastRequest{Viewer: &proxy.Viewer{Path: name}, Path: name, Head: isHead})
	if res != nil {
		res.Done(0)
	}
	return res != nil
}

func TestHeadForClockGetsCurrentDate(t *testing.T) {
	f := func(kind, scheme, value string, isClock bool) {
		inBubble(t, func(t bubble) {
			r := startClockOrigin(t, kind, scheme, value)
			date, _ := http.ParseTime(r.do("HEAD", "/page.txt").Header.Get("Date"))
			if date.Equal(time.Now()) != isClock || r.isFastHit("/page.txt", true) == isClock {
				t.Errorf("%s MPD with %s at %s: the date is %v old", kind, scheme, value, time.Since(date))
			}
			r.get("/page.txt") // it may be a clock until its body has been seen
			r.expect(r.get("/page.txt"), 200, "a page", "hit")
			r.expect(r.do("HEAD", "/time.txt"), 200, "", "hit")
		})
	}
	f("dynamic", "http-head:2014", "/page.txt", true)
	f("dynamic", "http-head:2012", "https://other.example/x https://edge.example/page.txt", true)
	f("dynamic", "http-head:2014", "../page.txt", true)
	f("dynamic", "http-head:2014", "/page.txt?other", false)
	f("dynamic", "http-iso:2014", "/page.txt", false)
	f("static", "http-head:2014", "/page.txt", false)
}

func TestTimeIsNotServedFromCache(t *testing.T) {
	f := func(kind, scheme, value string, isClock bool) {
		inBubble(t, func(t bubble) {
			r := startClockOrigin(t, kind, scheme, value)
			for range 3 {
				pass(time.Second)
				at, _ := time.Parse(time.RFC3339, r.get("/time.txt").body)
				if at.Equal(time.Now()) != isClock || r.isFastHit("/time.txt", false) == isClock {
					t.Errorf("%s MPD with %s at %s: the time is %v old", kind, scheme, value, time.Since(at))
				}
			}
			r.get("/page.txt")
			r.expect(r.get("/page.txt"), 200, "a page", "hit")
		})
	}
	f("dynamic", "http-xsdate:2014", "/time.txt", true)
	f("dynamic", "http-iso:2014", "https://edge.example/time.txt", true)
	f("dynamic", "http-iso:2014", "https://time.example/page.txt", false)
	f("dynamic", "http-head:2014", "/time.txt", false)
	f("static", "http-iso:2014", "/time.txt", false)
}

func TestNextDASHSegmentExpiresMPD(t *testing.T) {
	const timeline = `<SegmentTemplate media="v-$Time$.m4s"><SegmentTimeline><S t="0" d="2" r="9"/></SegmentTimeline>` +
		`</SegmentTemplate>`
	f := func(template, segment string, mpdRequests int) {
		inBubble(t, func(t bubble) {
			mpd := mpdWith("dynamic", template, "")
			r := startCache(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, mpd) },
				func(o *Options) { o.Prefetch = 0 }).public().withoutViewer()
			for range 3 {
				r.expect(r.get("/live/a.mpd"), 200, mpd, "")
				r.expect(r.get(segment), 200, "*", "")
			}
			r.expectOriginRequests("/live/a.mpd", mpdRequests)
		})
	}
	f(timeline, "/live/v-20.m4s", 2)
	f(timeline, "/live/v-18.m4s", 1)
	f(`<SegmentTemplate duration="2" media="v-$Number$.m4s"/>`, "/live/v-10.m4s", 1) // it never lists one
}
