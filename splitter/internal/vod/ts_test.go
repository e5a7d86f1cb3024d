package vod

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts"
)

var uriLine = regexp.MustCompile(`(?m)^film_.*`)

// The segments of ts.m3u8 have all frames, and their continuity counters and PCRs run on.
func TestTSSegments(t *testing.T) {
	l := libraryOver(t, testMedia(t), proxytest.Logger(t))
	for _, file := range []string{"progressive.mp4", "h265_ac3.mp4", "single.ts", "fmp4.m3u8"} {
		v := viewer{t, l, "/vod/" + file}
		playlist := v.expect(uriLine.FindString(v.expect("ts.m3u8", "VERSION:3")), "VERSION:3", "ENDLIST")
		var ts []byte
		for _, name := range uriLine.FindAllString(playlist, -1) {
			ts = append(ts, v.get(name)...)
		}
		checkTSContinuity(t, ts)
		streams, err := mpegts.ReadAll(0, ts)
		proxytest.Must(t, err)
		video, _ := v.samples("film_0_video.m3u8")
		if len(streams) != 2 || len(streams[0].Frames) != len(video) {
			t.Errorf("%s: %d tracks, and %d of %d frames", file, len(streams), len(streams[0].Frames), len(video))
		}
	}
	v := viewer{t, l, "/vod/progressive.mp4"}
	v.get(uriLine.FindString(v.get(uriLine.FindString(v.get("near.ts.m3u8")))))
	status, body := httpGet(t.Context(), l, "/vod/vp9_opus.mp4/ts.m3u8")
	if status != http.StatusUnsupportedMediaType || !strings.Contains(body, "vp09") {
		t.Errorf("VP9: %d %s", status, body)
	}
}

func checkTSContinuity(t *testing.T, ts []byte) {
	t.Helper()
	counters, pcr := map[int]byte{}, ""
	for p := range slices.Chunk(ts, 188) {
		pid := int(p[1]&31)<<8 | int(p[2])
		if last, ok := counters[pid]; ok && (last+p[3]>>4&1)&15 != p[3]&15 {
			t.Fatalf("PID %d: counter %d follows %d", pid, p[3]&15, last)
		}
		counters[pid] = p[3] & 15
		if p[3]&0x20 != 0 && p[4] >= 7 && p[5]&0x10 != 0 {
			if string(p[6:12]) < pcr {
				t.Fatalf("PCR %x follows %x", p[6:12], pcr)
			}
			pcr = string(p[6:12])
		}
	}
}

// The page gets what it needs to name a track that does not play.
func TestPageKnowsTheCodecs(t *testing.T) {
	v := viewer{t, libraryOver(t, testMedia(t), proxytest.Logger(t)), "/vod/h265_ac3.mp4"}
	v.expect("", `data-video="H.265 video"`, `data-audio="[^"]*default[^"]*AC-3[^"]*ac-3`)
}
