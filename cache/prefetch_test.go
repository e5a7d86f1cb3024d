package cache

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/playlist"
)

// serveTitle serves a manifest, and any other path as a file of the given size.
func serveTitle(manifest func() string, size int) http.HandlerFunc {
	file := serveFile(randomBytes(size), `"a"`)
	return func(w http.ResponseWriter, req *http.Request) {
		if !playlist.Of(req.URL.Path).IsManifest() {
			file(w, req)
			return
		}
		io.WriteString(w, manifest())
	}
}

func staticMPD(representation string) func() string {
	return func() string {
		return `<MPD mediaPresentationDuration="PT8S"><Period><AdaptationSet><Representation id="v1">` + representation +
			`</Representation></AdaptationSet></Period></MPD>`
	}
}

func fragmentedPlaylist() string {
	return "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MAP:URI=\"init.mp4\"\n#EXTINF:2,\n0.m4s\n#EXTINF:2,\n1.m4s\n" +
		"#EXTINF:2,\n2.m4s\n#EXTINF:2,\n3.m4s\n#EXT-X-ENDLIST\n"
}

// The first segment comes beside the init section, and the others once two show that the title plays.
func TestPrefetchOfEachManifest(t *testing.T) {
	t.Parallel()
	f := func(name string, manifest func() string, segments ...string) {
		inBubble(t, func(t bubble) {
			r := startNarrow(t, serveTitle(manifest, 1000))
			r.get("/t/" + name)
			r.get("/t/init.mp4")
			for i, status := range []string{"; hit", "fwd=uri-miss", "; hit", "; hit"} {
				time.Sleep(2 * time.Second)
				r.expect(r.get("/t/"+segments[i]), 200, "*", status)
			}
			time.Sleep(2 * time.Second)
			r.expectOriginRequests("", 6)
		})
	}
	f("a.m3u8", fragmentedPlaylist, "0.m4s", "1.m4s", "2.m4s", "3.m4s")
	f("a.mpd", staticMPD(`<SegmentTemplate duration="2" initialization="init.mp4" `+
		`media="$RepresentationID$/$Number%03d$_720.m4s?v=2"/>`),
		"v1/001_720.m4s?v=2", "v1/002_720.m4s?v=2", "v1/003_720.m4s?v=2", "v1/004_720.m4s?v=2")
	f("a.mpd", staticMPD(`<SegmentTemplate initialization="init.mp4" media="$RepresentationID$$Time$.m4s">`+
		`<SegmentTimeline><S d="2" r="1"/><S d="3" r="1"/></SegmentTimeline></SegmentTemplate>`),
		"v10.m4s", "v12.m4s", "v14.m4s", "v17.m4s")
	f("a.mpd", staticMPD(`<SegmentList><Initialization sourceURL="init.mp4"/><SegmentURL media="a.m4s"/>`+
		`<SegmentURL media="b.m4s"/><SegmentURL media="c.m4s"/><SegmentURL media="d.m4s"/></SegmentList>`),
		"a.m4s", "b.m4s", "c.m4s", "d.m4s")
}

func TestPrefetchOfByteRanges(t *testing.T) {
	t.Parallel()
	const size = 1200_000
	f := func(name string, manifest func() string, status string) {
		inBubble(t, func(t bubble) {
			r := startNarrow(t, serveTitle(manifest, 20*size))
			r.get(name)
			for i, status := range []string{"fwd=", "fwd=", status, status} {
				r.expect(r.get("/all.mp4", "Range", fmt.Sprint("bytes=", i*size, "-", (i+1)*size-1)), 206, "*", status)
				time.Sleep(4 * time.Second)
			}
			if got := r.uplink.Received(); got > 6*size {
				t.Errorf("fetched %d bytes", got)
			}
		})
	}
	f("/a.mpd", staticMPD(`<BaseURL>all.mp4</BaseURL><SegmentBase indexRange="0-99"/>`), "; hit")
	f("/a.m3u8", func() string { return rangedPlaylist(20, size) + "#EXT-X-ENDLIST\n" }, "; hit")
	f("/other.m3u8", fragmentedPlaylist, "fwd=")
}

func rangedPlaylist(segments, size int) string {
	var text strings.Builder
	for i := range segments {
		fmt.Fprintf(&text, "#EXTINF:2,\n#EXT-X-BYTERANGE:%d@%d\nall.mp4\n", size, i*size)
	}
	return "#EXTM3U\n#EXT-X-TARGETDURATION:2\n" + text.String()
}

func TestPrefetchAtTheLiveEdge(t *testing.T) {
	t.Parallel()
	f := func(name string, manifest func(segments int) string, get func(r *testCache, n int) testResponse) {
		inBubble(t, func(t bubble) {
			began := time.Now()
			current := func() string { return manifest(3 + int(time.Since(began)/(2*time.Second))) }
			r := startNarrow(t, serveTitle(current, 10_000))
			for n, status := range []string{"fwd=", "; hit", "; hit"} {
				r.get(name)
				time.Sleep(100 * time.Millisecond)
				got := get(r, 2+n)
				r.expect(got, got.StatusCode, "*", status)
				time.Sleep(2 * time.Second)
				r.expectOriginRequests("", 2*(n+1))
			}
		})
	}
	f("/a.mpd", func(segments int) string {
		return fmt.Sprintf(`<MPD type="dynamic" minimumUpdatePeriod="PT2S"><Period><AdaptationSet><Representation>
			<SegmentTemplate media="$Time$.m4s"><SegmentTimeline><S d="2" r="%d"/></SegmentTimeline></SegmentTemplate>
			</Representation></AdaptationSet></Period></MPD>`, segments-1)
	}, func(r *testCache, n int) testResponse { return r.get(fmt.Sprint("/", 2*n, ".m4s")) })
	f("/a.m3u8", func(segments int) string { return rangedPlaylist(segments, 1000) },
		func(r *testCache, n int) testResponse {
			return r.get("/all.mp4", "Range", fmt.Sprintf("bytes=%d000-%[1]d999", n))
		})
}

// serveWithShortInit is serveTitle with segments that take much longer than the init section.
func serveWithShortInit(manifest func() string) http.HandlerFunc {
	title := serveTitle(manifest, 1000_000)
	return func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/init.mp4" {
			io.WriteString(w, "init")
			return
		}
		title(w, req)
	}
}

func TestGuessStopsWhenThePlayerStartsElsewhere(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startNarrow(t, serveWithShortInit(fragmentedPlaylist))
		for _, name := range []string{"/a.m3u8", "/init.mp4", "/2.m4s"} {
			r.get(name)
		}
		time.Sleep(time.Minute)
		if got := r.uplink.Received(); got > 1200_000 {
			t.Errorf("fetched %d bytes", got)
		}
		r.expect(r.get("/0.m4s"), 200, randomBytes(1000_000), "")
	})
}

func TestGuessGoesOnWhenALivePlayerStartsBeforeIt(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		live := func() string { return strings.TrimSuffix(fragmentedPlaylist(), "#EXT-X-ENDLIST\n") }
		r := startNarrow(t, serveWithShortInit(live))
		for _, name := range []string{"/a.m3u8", "/init.mp4", "/0.m4s", "/1.m4s"} {
			r.get(name)
		}
		r.expectOriginRequests("/1.m4s", 1)
	})
}

func TestViewerOvertakesWarming(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startNarrow(t, serveTitle(nil, 2<<20))
		together(5, func(i int) {
			if i < 4 {
				r.expect(r.get(fmt.Sprint("/", i, ".m4s"), "User-Agent", warmUserAgent), 200, "*", "stored")
				return
			}
			time.Sleep(time.Second / 2)
			began := time.Now()
			r.expect(r.get("/0.m4s"), 200, "*", "")
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("the viewer waited for %v", took)
			}
		})
	})
}

func TestListedSegmentIsNotSliced(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startNarrow(t, serveTitle(fragmentedPlaylist, 3<<20))
		r.get("/a.m3u8")
		r.expect(r.get("/0.m4s", "Range", "bytes=0-"), 206, randomBytes(3<<20), "")
		r.expectOriginRequests("/0.m4s", 1)
	})
}
