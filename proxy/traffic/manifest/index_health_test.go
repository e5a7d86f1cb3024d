package manifest_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/manifest"
)

const mpd = `<MPD type="dynamic" availabilityStartTime="2000-01-01T00:00:00Z"><Period start="PT0S"><AdaptationSet>
<Representation id="a"><SegmentTemplate media="$Number$.m4s" %s</SegmentTemplate></Representation>
</AdaptationSet></Period></MPD>`

// listedUntil returns a live playlist with the segments of 4 s that are complete at a position.
func listedUntil(position time.Duration) []byte {
	first := int(position / (4 * time.Second))
	text := fmt.Appendf(nil, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	for i := range 5 {
		text = fmt.Appendf(text, "#EXTINF:4,\n%d.ts\n", first+i)
	}
	return text
}

// A stream is healthy for a minute. It reaches the wanted state within another, and has no other state meanwhile.
func TestHealth(t *testing.T) {
	const name, start = "/live/index.m3u8", time.Minute
	f := func(what, want string, reload func(x *manifest.Index, age time.Duration)) {
		synctest.Test(t, func(t *testing.T) {
			x := manifest.NewIndex()
			for began := time.Now(); time.Since(began) < 10*time.Minute; <-time.After(4100 * time.Millisecond) {
				age, got := time.Since(began), ""
				if age < start {
					x.Add(name, listedUntil(age))
				} else {
					reload(x, age)
				}
				switch h := x.Health()["/live"]; {
				case !h.FrozenSince.IsZero():
					got = "frozen"
				case !h.GoneSince.IsZero():
					got = "gone"
				case !h.BehindSince.IsZero():
					got = "behind"
				}
				if got != want && (got != "" || age > 2*start) {
					t.Fatalf("%s: %q after %v, want %q", what, got, age, want)
				}
			}
		})
	}
	f("a paused player reloads", "", func(x *manifest.Index, age time.Duration) { x.Add(name, listedUntil(age)) })
	f("a paused player is silent", "", func(*manifest.Index, time.Duration) {})
	f("restarts", "", func(x *manifest.Index, age time.Duration) { x.Add(name, listedUntil(age%start)) })
	f("a slow encoder", "behind", func(x *manifest.Index, age time.Duration) {
		x.Add(name, listedUntil(start+(age-start)*6/10))
	})
	f("the same version", "frozen", func(x *manifest.Index, _ time.Duration) { x.Add(name, listedUntil(start)) })
	f("an MPD that follows the clock", "", func(x *manifest.Index, _ time.Duration) {
		x.Add("/live/index.mpd", fmt.Appendf(nil, mpd, `duration="4">`))
	})
	f("the same timeline", "frozen", func(x *manifest.Index, _ time.Duration) {
		x.Add("/live/index.mpd", fmt.Appendf(nil, mpd, `><SegmentTimeline><S t="0" d="4" r="4"/></SegmentTimeline>`))
	})
	f("304", "frozen", func(x *manifest.Index, _ time.Duration) {
		x.NoteResponse(name, &http.Response{StatusCode: 304})
	})
	over := &http.Response{StatusCode: 200, Header: http.Header{stream.EventOverHeader: {"1"}}}
	f("an upper tier waits for another encoder", "", func(x *manifest.Index, _ time.Duration) {
		x.NoteResponse(name, over)
		x.Add(name, listedUntil(start))
	})
	f("that encoder freezes", "frozen", func(x *manifest.Index, age time.Duration) {
		if age < start+30*time.Second {
			x.NoteResponse(name, over)
		}
		x.Add(name, listedUntil(start))
	})
	f("an event that ends", "", func(x *manifest.Index, _ time.Duration) {
		x.Add(name, append(listedUntil(start), "#EXT-X-ENDLIST\n"...))
	})
	f("404", "gone", func(x *manifest.Index, _ time.Duration) { x.NoteGone(name) })
	f("404 for one viewer", "", func(x *manifest.Index, age time.Duration) {
		x.Add(name, listedUntil(age))
		x.NoteGone(name)
	})
}

func TestLiveSegmentDuration(t *testing.T) {
	x := manifest.NewIndex()
	x.Add("/live/i.m3u8", listedUntil(0))
	x.Add("/vod/i.m3u8", append(listedUntil(0), "#EXT-X-ENDLIST\n"...))
	x.Add("/dash/i.mpd", fmt.Appendf(nil, mpd, `duration="4">`))
	x.Add("/ll/i.m3u8", append(listedUntil(0), `#EXT-X-PART-INF:PART-TARGET=1
#EXT-X-PART:DURATION=1,URI="part5.ts"
#EXT-X-PRELOAD-HINT:TYPE=PART,URI="part6.ts"
`...))
	x.Add("/uneven/i.m3u8", []byte("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:3.8,\n1.ts\n#EXTINF:0.2,\n2.ts\n"))
	for name, want := range map[string]time.Duration{
		"/uneven/1.ts": 3800 * time.Millisecond, "/uneven/2.ts": 2 * time.Second,
		"/live/1.ts": 4 * time.Second, "/ll/1.ts": 4 * time.Second,
		"/live/i.m3u8": 0, "/vod/1.ts": 0, "/dash/1.m4s": 0, "/ll/part5.ts": 0, "/ll/part6.ts": 0, "/other/1.ts": 0,
	} {
		if got := x.LiveSegmentDuration(name); got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}
