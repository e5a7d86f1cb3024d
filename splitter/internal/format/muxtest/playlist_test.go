package muxtest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
)

// playHLS streams the camera into a muxer that starts at the given time, and checks every version of its playlists.
func (c *unsteadyCamera) playHLS(t *testing.T, start float64, o hls.Options) (checker *playlistChecker) {
	synctest.Test(t, func(t *testing.T) {
		defer func() {
			if t.Failed() {
				t.Logf("start at %.2f s, %d B-frames; %s", start, c.bFrames, strings.Join(c.log, "; "))
			}
		}()
		var p *mp4.Packager
		var reader *frames.Reader
		var last *mp4.Fragment
		c.stream(t, func(f *flow.Flow, sections []sdp.Media, at float64) {
			if at < start {
				return
			}
			if p == nil {
				var err error
				p, err = mp4.NewPackager(media.Tracks(sections))
				proxytest.Must(t, err)
				reader, o.Terms.Number = frames.NewReader(new(f.NewHistoryReader()), p), 1
				o.Date = func(x *mp4.Fragment) time.Time { return f.DateOf(x.PTS) }
				o.SourceTime = func(x *mp4.Fragment) time.Duration { return f.SourceTimeOf(x.PTS) }
				last, checker = p.Newest(), newPlaylistChecker(t, hls.New(o))
			}
			if reader.Work(1 << 30); last != p.Newest() {
				checker.muxer.Add(collect(last.After(), (*mp4.Fragment).After)...)
				last = p.Newest()
				checker.reload()
			}
		})
		checker.require(checker.last != nil && checker.last.end() > checker.first.end(), "the playlist never advanced")
	})
	return checker
}

// A camera that slows down or sends fewer keyframes causes no discontinuity, and its keyframes still start segments.
func TestSegmentsOfAnIdleCamera(t *testing.T) {
	f := func(fps, gop float64, want string) {
		t.Helper()
		c := newUnsteadyCamera(0, 60)
		c.bFrames, c.tracks[0] = 0, h264
		c.frameRates, c.gops = []disturbance{{0, 25}, {9.99, fps}}, []disturbance{{0, 1.95}, {9.99, gop - 1.01/fps}}
		checker, got := c.playHLS(t, 0, hls.Options{}), ""
		segments := checker.last.segments
		for _, s := range segments[:len(segments)-1] {
			if checker.samples(s.init, s.uri)[0].sync {
				got += "K"
			}
			got += fmt.Sprintf("%.1f ", s.duration)
		}
		if !strings.Contains(got, want) || segments[len(segments)-1].discontinuities > 0 {
			t.Errorf("%v fps, GOPs of %v s: segments %s, want %s without discontinuities", fps, gop, got, want)
		}
	}
	f(5, 2, "K2.0 K2.0 K2.0")
	f(1, 2, "K2.0 K2.0 K2.0")
	f(1, 3, "K2.0 2.0 2.0 K2.0")
	f(25, 3, "K1.5 1.5 K1.5")
	f(25, 6, "K2.0 2.0 2.0 K2.0")
}

// checkFrames muxes 12 s of 25 fps video with a keyframe every 2 s, after edit has changed each frame's times in ticks.
func checkFrames(t *testing.T, video track, edit func(n int, dts, ptsOffset *int)) *playlistChecker {
	fragments, m := muxMP4(*generate(t, 1, video))
	checker := newPlaylistChecker(t, m)
	for n, dts := 0, 0; n < 300; n++ {
		const duration = 3600
		ptsOffset := 0
		edit(n, &dts, &ptsOffset)
		var b mp4.FragmentBuilder
		b.StartTrack(1, int64(dts))
		b.Add([]byte("frame"), duration, ptsOffset, n%50 == 0)
		m.Add(&mp4.Fragment{
			Head: fragments[0].Head, Key: n%50 == 0, Bytes: b.Fragment(int64(n)),
			Begins: rtp.Duration(int64(dts), 90000), Lasts: rtp.Duration(int64(duration), 90000),
		})
		checker.reload()
		dts += duration
	}
	return checker
}

// A hole in the decode times is a discontinuity only if its segment has no room for it.
func TestHolesInPlaylists(t *testing.T) {
	for ticks, want := range map[int]int{900: 0, 36000: 0, 90000: 0, 900000: 1} {
		c := checkFrames(t, h264, func(n int, dts, _ *int) {
			if n == 160 {
				*dts += ticks
			}
		})
		if got := c.last.segments[len(c.last.segments)-1].discontinuities; got != want {
			t.Errorf("a hole of %d ticks causes %d discontinuities, want %d", ticks, got, want)
		}
	}
}

func TestManifestAttributes(t *testing.T) {
	f := func(c *playlistChecker, want ...string) {
		t.Helper()
		text := string(body(t)(c.dash.Manifest(canceled()))) + string(body(t)(c.muxer.Index(canceled(), "")))
		for _, attribute := range want {
			if !strings.Contains(text, attribute) {
				t.Errorf("%s is missing:\n%s", attribute, text)
			}
		}
	}
	f(checkFrames(t, h264, func(n int, _, ptsOffset *int) { // open GOPs
		*ptsOffset = map[int]int{0: 3600, 1: -3600}[n%50]
	}), `startWithSAP="3"`)
	pal := h264 // 720x576 in 16:9
	pal.fmtp = "sprop-parameter-sets=Z2QAHqzZQLQSb/wBAAC0QAAAAwBAAAAMg8WLZYA=,aOvjyyLA"
	f(checkFrames(t, pal, func(int, *int, *int) {}),
		`startWithSAP="1" par="16:9"`, `width="720" height="576" frameRate="25" sar="64:45"`, "RESOLUTION=1024x576")
}
