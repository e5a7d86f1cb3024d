package httprule

import (
	"path"
	"strings"
	"testing"

	"weir/proxy"
)

func flatSet(t testing.TB, rules string) *Set {
	s := &Set{}
	if err := s.Set(rules); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestFlatStream(t *testing.T) {
	s := flatSet(t, "/hls/#flat /off/#flat=false")
	f := func(want string, paths ...string) {
		t.Helper()
		for _, escaped := range paths {
			canonical, _ := proxy.CleanHTTPPath(escaped)
			got, isAmbiguous := s.FlatStream(path.Clean(canonical), escaped)
			if isAmbiguous {
				got = "ambiguous"
			} else if got == canonical {
				got = "itself"
			}
			if got != want {
				t.Errorf("%s belongs to %q, want %q", escaped, got, want)
			}
		}
	}
	f("/hls/cam", "/hls/cam.m3u8", "/hls/cam.M3U8", "/hls/cam.mpd", "/hls/cam.flv", "/hls/cam.ts", "/hls/cam.aac",
		"/hls/cam-0.ts", "/hls/cam-12.key", "/hls/cam-12.m4a", "/hls/cam-12.vtt", "/hls/cam-init.m4v",
		"/hls/cam-init.mp4", "//hls/./%63am-1.ts", "/hls/cam.m3u8/")
	f("/hls/cam-2", "/hls/cam-2.m3u8", "/hls/cam-2.mpd", "/hls/cam-2-7.ts", "/hls/cam-2.flv", "/hls/cam-2.aac")
	f("/hls/cam-init", "/hls/cam-init.m3u8", "/hls/cam-init.mpd", "/hls/cam-init-1.ts")
	f("/hls/cam-", "/hls/cam-.ts")
	f("/hls/cam_low", "/hls/cam_low.m3u8", "/hls/cam_low-1.ts")
	f("/hls/my cam", "/hls/my%20cam-1.ts")
	f("itself", "/hls/cam", "/hls/cam.jpg", "/hls/cam-2.mp4", "/hls/-1.ts", "/hls/.m3u8", "/hls/..m3u8", "/hls/...m3u8")
	f("", "/", "/hls", "/hls/cam/1.ts", "/hls2/cam-1.ts", "/off/cam-1.ts", "/vod/a;b.ts")
	f("ambiguous", "/HLS/cam.m3u8", "/hls./cam.m3u8", "/hls;a/cam.m3u8", "/hls;%2Fa/cam.m3u8", "/hls/paid.m3u8;-1.ts",
		"/hls/paid.m3u8%3F.ts", "/hls/p%2561id.m3u8", "/hls/paid.m3u8.", "/hls/cam/%252e%252e/paid.m3u8")
}

func TestFlatNeedsAFolder(t *testing.T) {
	if err := new(Set).Set("/hls/*.ts#flat"); err == nil || !strings.Contains(err.Error(), "must be a folder") {
		t.Errorf("a pattern: %v", err)
	}
	if got, isAmbiguous := flatSet(t, "/#flat").FlatStream("/cam-1.ts", "/cam-1.ts"); got != "/cam" || isAmbiguous {
		t.Errorf("in the root folder: %q, %v", got, isAmbiguous)
	}
}

func FuzzFlatStream(f *testing.F) {
	s := flatSet(f, "/#flat /hls/#flat")
	f.Add("/hls/cam-init.mp4")
	f.Add("/-1.ts")
	f.Fuzz(func(t *testing.T, escaped string) {
		canonical, err := proxy.CleanPath(escaped)
		if err != nil {
			return
		}
		stream, _ := s.FlatStream(canonical, escaped)
		isSibling := path.Dir(stream) == path.Dir(canonical) && stream != "/" && strings.HasPrefix(canonical, stream)
		if stream != "" && !isSibling {
			t.Errorf("%s belongs to %s", canonical, stream)
		}
	})
}
