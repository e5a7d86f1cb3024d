package hlssource

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/format/playlist"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

func TestLowerVariants(t *testing.T) {
	h, err := playlist.ReadHLS([]byte(strings.ReplaceAll(`#EXTM3U
@9,CODECS="avc1,mp4a"
best
@9,CODECS="avc1,mp4a"
backup
@8,CODECS="avc1,mp4a"
best
@7,CODECS="av01,mp4a"
av1
@6,CODECS="hvc1,mp4a"
h265
#EXT-X-I-FRAME-STREAM-INF:BANDWIDTH=5,URI="iframes"
@4
unknown
@1,CODECS="mp4a"
audio`, "@", "#EXT-X-STREAM-INF:BANDWIDTH=")))
	proxytest.Must(t, err)
	for limit, want := range map[int]string{1: "", 2: " h265=H265", 8: " h265=H265 unknown=H264"} {
		got := ""
		for _, v := range lowerVariants(rankVariants(h), limit) {
			got += fmt.Sprint(" ", v.URI, "=", videoOf(&v).Codec)
		}
		if got != want {
			t.Errorf("at most %d: got %q, want %q", limit, got, want)
		}
	}
}

// A variant is declared at once, downloaded only while it is wanted, and starts at a keyframe.
func TestVariantOnDemand(t *testing.T) {
	const s = time.Second
	c := demuxClip(t)
	video := stationRendition{segments: tsSegments(t, c, 0, 2*s), duration: 2 * s}
	audio := stationRendition{segments: tsSegments(t, c, 1, 2*s), duration: 2 * s}
	for _, group := range []string{"", "a"} { // MPEG-TS is passed through, or demuxed
		st := &station{
			renditions: map[string]stationRendition{"high": video, "low": video, "audio": audio},
			multivariant: fmt.Sprintf(`#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",URI="audio/list"
#EXT-X-STREAM-INF:BANDWIDTH=2000,AUDIO=%q
high/list
#EXT-X-STREAM-INF:BANDWIDTH=1000,AUDIO=%[1]q
low/list
`, group),
		}
		r := st.record(t, 6*s)
		low := r.tracks[len(r.tracks)-1]
		if r.tracks[0].BitRate != 2000 || low.BitRate != 1000 || low.IsSidecar != (group == "") {
			t.Errorf("tracks %+v", r.tracks)
		}
		key := media.Keys(r.tracks)[low.ID]
		whole := r.packets[key]

		st = &station{renditions: st.renditions, multivariant: st.multivariant}
		st.isWanted = func(at time.Duration) bool { return at > 5*s && at < 9*s }
		r = st.record(t, 20*s)
		got := r.packets[key]
		if len(got) == 0 || r.warnings != "" {
			t.Fatalf("%d packets, warnings %q", len(got), r.warnings)
		}
		first, last := got[0], got[len(got)-1]
		if first.at < 5*s || first.at > 5500*time.Millisecond || (last.at-9*s).Abs() > 300*time.Millisecond {
			t.Errorf("it plays from %v to %v", first.at, last.at)
		}
		hasPTS := func(p recorded) bool { return p.pts == first.pts }
		if !rtp.H264.HasParameterSets([]byte(first.payload)) || !slices.ContainsFunc(whole, hasPTS) {
			t.Errorf("it starts with %.8q at %v", first.payload, first.pts)
		}
		if n := st.requests["low"]; n > 7 {
			t.Errorf("%d segments were downloaded for 4 s", n)
		}
	}
}

// While the best variant fails, the main track continues with the next one, without a pause or a repeated frame.
func TestBestVariantFailsAndReturns(t *testing.T) {
	const s = time.Second
	c := demuxClip(t)
	video := stationRendition{segments: tsSegments(t, c, 0, 2*s), duration: 2 * s}
	audio := stationRendition{segments: tsSegments(t, c, 1, 2*s), duration: 2 * s}
	renumbered := video
	renumbered.header = "#EXT-X-MEDIA-SEQUENCE:500\n"
	dated := video
	dated.tags = map[int]string{0: "#EXT-X-PROGRAM-DATE-TIME:2020-01-01T00:00:00Z\n"}
	offByOne := dated
	offByOne.header = "#EXT-X-MEDIA-SEQUENCE:1\n"
	gone := func(w http.ResponseWriter, r *http.Request) bool { http.NotFound(w, r); return true }
	for name, test := range map[string]struct {
		low   stationRendition
		from  time.Duration
		fault func(http.ResponseWriter, *http.Request) bool
	}{
		"gone":          {video, 3 * s, gone},
		"gone at first": {video, 0, gone},
		"other numbers": {renumbered, 3 * s, gone},
		"off by one":    {offByOne, 3 * s, gone},
		"no segments": {video, 3 * s, func(w http.ResponseWriter, r *http.Request) bool {
			return r.URL.Path != "/high/list" && gone(w, r)
		}},
		"gaps": {video, 3 * s, func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path == "/high/list" {
				fmt.Fprint(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:6\n#EXTINF:2,\n6\n")
				fmt.Fprint(w, strings.Repeat("#EXT-X-GAP\n#EXTINF:2,\ngap\n", (time.Now().Second()-2)/2))
			}
			return r.URL.Path == "/high/list"
		}},
		"frozen": {video, 3 * s, func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path == "/high/list" {
				fmt.Fprint(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:6\n#EXTINF:2,\n6\n")
			}
			return r.URL.Path == "/high/list"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var lastHigh atomic.Int64
			st := &station{
				renditions: map[string]stationRendition{"high": dated, "low": test.low, "audio": audio},
				multivariant: `#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",URI="audio/list"
#EXT-X-STREAM-INF:BANDWIDTH=2000,AUDIO="a"
high/list
#EXT-X-STREAM-INF:BANDWIDTH=1000,AUDIO="a"
low/list
`,
				isWanted: func(time.Duration) bool { return false },
			}
			st.fault = func(w http.ResponseWriter, r *http.Request, at time.Duration) bool {
				if !strings.HasPrefix(r.URL.Path, "/high/") {
					return false
				}
				lastHigh.Store(int64(at))
				return at >= test.from && at < 10*s && test.fault(w, r)
			}
			r := st.record(t, 24*s)
			key := media.Keys(r.tracks)[0]
			if pause := r.longestPause(key); pause > 300*time.Millisecond || r.tracks[0].BitRate != 2000 {
				t.Errorf("the video pauses for %v, and has the track %+v", pause, r.tracks[0])
			}
			first := r.packets[key][0]
			for _, p := range r.packets[key] {
				if drift := p.pts - first.pts - (p.at - first.at); drift.Abs() > 300*time.Millisecond {
					t.Fatalf("at %v, the video is off by %v", p.at, drift)
				}
			}
			if n := st.requests["low"]; n == 0 || n > 10 || time.Duration(lastHigh.Load()) < 21*s {
				t.Errorf("%d segments of the second variant; the best was last requested at %v",
					n, time.Duration(lastHigh.Load()))
			}
		})
	}
}

// Only the wanted variants are downloaded, and each segment once, also while one of them replaces the best.
func TestVariantsAreDownloadedOnce(t *testing.T) {
	const s = time.Second
	video := stationRendition{segments: tsSegments(t, demuxClip(t), 0, 2*s), duration: 2 * s}
	for _, failsAt := range []time.Duration{0, 3 * s} {
		st := &station{
			renditions: map[string]stationRendition{"high": video, "middle": video, "low": video},
			multivariant: "#EXT-X-STREAM-INF:BANDWIDTH=3000\nhigh/list\n" +
				"#EXT-X-STREAM-INF:BANDWIDTH=2000\nmiddle/list\n#EXT-X-STREAM-INF:BANDWIDTH=1000\nlow/list\n",
			variants: []int{0},
			fault: func(w http.ResponseWriter, r *http.Request, at time.Duration) bool {
				isGone := at >= failsAt && strings.HasPrefix(r.URL.Path, "/high/")
				if isGone {
					http.NotFound(w, r)
				}
				return isGone
			},
		}
		r := st.record(t, 20*s)
		// 13 are listed, and a switch tries one first.
		if n := st.requests["middle"]; n > 15 || st.requests["low"] > 0 {
			t.Errorf("the segments that were downloaded: %v", st.requests)
		}
		for _, i := range []int{0, len(r.tracks) - 2} {
			got := r.packets[media.Keys(r.tracks)[i]]
			if len(got) == 0 || got[len(got)-1].at < 19*s {
				t.Errorf("track %d ends early, after %d packets", i, len(got))
			}
		}
	}
}

const twoVariants = "#EXT-X-STREAM-INF:BANDWIDTH=2000\nhigh/list\n#EXT-X-STREAM-INF:BANDWIDTH=1000\nlow/list\n"

// When all variants stop growing, none of them is a way out, however they number their segments.
func TestDeadVariantsRepeatNothing(t *testing.T) {
	const s = time.Second
	high := stationRendition{segments: tsSegments(t, demuxClip(t), 0, 2*s)[:7], duration: 2 * s}
	for _, first := range []int{0, 1, 500} {
		low := high
		low.header = fmt.Sprintf("#EXT-X-MEDIA-SEQUENCE:%d\n", first)
		st := &station{
			renditions:   map[string]stationRendition{"high": high, "low": low},
			multivariant: twoVariants, variants: []int{},
		}
		r := st.record(t, 30*s)
		got := r.packets[media.Keys(r.tracks)[0]]
		if end := got[len(got)-1].at; end > 9*s {
			t.Errorf("numbered from %d: 8 s of media play for %v", first, end)
		}
	}
}

func TestFlappingVariantDoesNotReturn(t *testing.T) {
	const s = time.Second
	video := stationRendition{segments: tsSegments(t, demuxClip(t), 0, 2*s), duration: 2 * s}
	st := &station{
		playlistServer: playlistServer{failback: 10 * s},
		renditions:     map[string]stationRendition{"high": video, "low": video},
		multivariant:   twoVariants, variants: []int{},
		fault: func(w http.ResponseWriter, r *http.Request, at time.Duration) bool {
			isGone := at%(12*s) < 3*s && strings.HasPrefix(r.URL.Path, "/high/")
			if isGone {
				http.NotFound(w, r)
			}
			return isGone
		},
	}
	st.record(t, 21*s)
	if st.requests["low"] != 13 || st.requests["high"] == 0 {
		t.Errorf("downloaded %v, want all 13 segments of the lower variant, and tests of the best", st.requests)
	}
}

// The token of a variant expires while it is unused, and the new one comes with another BANDWIDTH.
func TestUnusedVariantGetsANewToken(t *testing.T) {
	const s = time.Second
	video := stationRendition{segments: tsSegments(t, demuxClip(t), 0, 2*s), duration: 2 * s}
	var sessions atomic.Int32
	st := &station{
		renditions: map[string]stationRendition{"high": video, "low2": video},
		isWanted:   func(at time.Duration) bool { return at > 5*s },
		fault: func(w http.ResponseWriter, r *http.Request, _ time.Duration) bool {
			switch r.URL.Path {
			case "/list":
				n := sessions.Add(1)
				fmt.Fprint(w, "#EXTM3U\n", strings.Replace(twoVariants, "0\nlow", fmt.Sprint(n, "\nlow", n), 1))
			case "/low1/list":
				w.WriteHeader(http.StatusForbidden)
			default:
				return false
			}
			return true
		},
	}
	r := st.record(t, 12*s)
	if got := r.packets[media.Keys(r.tracks)[len(r.tracks)-1]]; len(got) == 0 || sessions.Load() != 2 {
		t.Errorf("%d packets of the lower variant, in %d sessions", len(got), sessions.Load())
	}
}
