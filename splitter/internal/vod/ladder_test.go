package vod

import (
	"regexp"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

func ladderOver(t *testing.T, origin memoryOrigin, files string) viewer {
	t.Helper()
	l, err := New(Options{Mounts: []string{"/vod/a=/{" + files + "}.mp4"}},
		&proxytest.Upstream{RoundTripFunc: origin.RoundTrip}, proxytest.Logger(t))
	proxytest.Must(t, err)
	l.ReadThrough(passthroughMode{l})
	return viewer{t, l, "/vod/a"}
}

var durations = regexp.MustCompile(`TARGETDURATION:\d+|EXTINF:\d+\.\d`)

// One file has B-frames and a keyframe every 2 s. The other has neither, but keyframes at 5 and 6 s.
func TestLadderSharesItsSegments(t *testing.T) {
	origin := tracksOrigin(t)
	origin["regular.mp4"] = testMedia(t)["progressive.mp4"]
	v := ladderOver(t, origin, "regular,scenes")
	v.expect("manifest.mpd", `video/mp4" segmentAlignment="true"`)
	var starts [2]float64
	for i, name := range []string{"film_0", "film_1"} {
		got := durations.FindAllString(v.get(name+".m3u8"), -1)
		if strings.Join(got, " ") != "TARGETDURATION:6 EXTINF:6.0 EXTINF:3.0" {
			t.Errorf("%s: %v", name, got)
		}
		_, starts[i] = v.samples(name + "_video.m3u8")
	}
	if starts[0] != starts[1] {
		t.Errorf("the variants start at %v s", starts)
	}
	v.expectWarnings()

	playlist := v.get("film_0.m3u8")
	other := ladderOver(t, origin, "regular,scenes") // an edge that has served no playlist
	other.get(mediaURI.FindAllString(playlist, -1)[1])
	delete(origin, "scenes.mp4")
	if v.get("index.m3u8"); v.get("film_0.m3u8") != playlist {
		t.Error("a missing file has changed the segments of another")
	}
}

func TestAlignedLadderKeepsItsNames(t *testing.T) {
	origin := testMedia(t)
	alone := ladderOver(t, origin, "progressive").get("film_0.m3u8")
	if got := ladderOver(t, origin, "progressive,progressive").get("film_0.m3u8"); got != alone {
		t.Errorf("%s\nwant\n%s", got, alone)
	}
}
