package vod

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/asset/index"
)

func TestMountResolvesPaths(t *testing.T) {
	f := func(flag, path string, want ...string) {
		t.Helper()
		x, err := new(Options).parseMount(flag)
		if err != nil {
			t.Errorf("%s: %v", flag, err)
		} else if got := x.resolve(path); !slices.Equal(got, want) {
			t.Errorf("%s: %s is %q, want %q", flag, path, got, want)
		}
	}
	f("/cinema/film=http://o/film.mp4", "/cinema/film", "http://o/film.mp4")
	f("/cinema/film=http://o/film.mp4#every=2m", "/cinema/film", "http://o/film.mp4")
	f("/cinema/film=http://o/film.mp4#mode=near,every=2m", "/cinema/film", "http://o/film.mp4")
	f("/cinema/film=http://o/film.mp4", "/cinema/film/more")
	f("/cinema/*=http://o/films/*.mp4", "/cinema/a", "http://o/films/a.mp4")
	f("/cinema/*=http://o/films/*.mp4", "/cinema/new/a 1?", "http://o/films/new/a%201%3F.mp4")
	f("/cinema/*=http://o/films/*.mp4", "/cinema")
	f("/cinema/*=rtsp://o/vod/*", "/cinema/a b", "rtsp://o/vod/a%20b")
	f("/cinema/film=rtsp:///vod/film", "/cinema/film", "rtsp:///vod/film")
	f("/*-hd=/films/*-{720,1080}.mp4", "/a-hd", "/films/a-720.mp4", "/films/a-1080.mp4")
}

func TestInvalidMounts(t *testing.T) {
	f := func(flag, want string) {
		t.Helper()
		err := (&Options{Mounts: []string{flag}}).Validate()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want %q", flag, err, want)
		}
	}
	f("http://o/film.mp4", "PATH=URL")
	f("/=http://o/film.mp4", "PATH=URL")
	f("/a/*=http://o/film.mp4", "one * each")
	f("/a=http://u:secret@o/*.mp4", "one * each")
	f("/a=ftp://u:secret@o/film", "http://")
	f("/a=rtsp://u:secret@o/{a,b}", "cannot have variants")
	f("/a=film.mp4", "http://")
	f("/a=10.0.0.7:80/film.mp4", "must begin with http://")
	f("/a=u:secret@o:80/film.mp4", "must begin with http://")
	f("/a", "the URL is missing")
	f("/a=http://u:secret@o/film.mp4#mode=live", "mode: must be near or demand")
	f("/a=http://u:secret@o/film.mp4#mode=near,every=5", "every: must be a duration of at least 10s")
	f("/a=http://u:secret@o/film.mp4#every=1s", "every: must be a duration of at least 10s")
	f("/a=http://u:secret@o/{a,b}{c,d}.mp4", "not a URL")
}

// A channel file may have comments, a BOM, tabs and CRLF. Anything but a list of paths is an error.
func TestReadChannelFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "one.yaml")
	f := func(text, want string) {
		t.Helper()
		proxytest.Must(t, os.WriteFile(file, []byte(text), 0o600))
		got, err := readChannelFile(file)
		if message := fmt.Sprint(got, err); !strings.Contains(message, want) {
			t.Errorf("%q: %s, want %s", text, message, want)
		}
	}
	f("- /a\n- /b # the second one\n", "[/a /b] <nil>")
	f("\uFEFF-\t/a\r\n\r\n-\t/b c\r\n-\r\n", "[/a /b c] <nil>")
	f("\t- /a\n\t- /b", "[/a /b] <nil>")
	f("", "a YAML list of asset paths, such as - /vod/movie")
	f("[]", "a YAML list of asset paths")
	f("/a\n/b\n", "a YAML list of asset paths")
	f("films:\n- /a\n", "a YAML list of asset paths")
	f("- /a\n- b.mp4\n", "line 2 is not an asset path")
	f("- /a\n- film: /b\n", "line 2 is not an asset path")
	f("- '/a\n", "yaml: ")
}

func TestInlineChannelList(t *testing.T) {
	for list, want := range map[string]string{
		"#asset=/a,asset=%2Fb%2C%20c,asset=/a": "[/a /b, c /a] <nil>",
		"#asset=/a,asset=b.mp4":                "number 2 is not a path",
		"#asset=/100%":                         "write a literal % as %25",
	} {
		if got := fmt.Sprint(readChannelList(list)); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", list, got, want)
		}
	}
}

// A segment name survives a round trip, and no other spelling of it is accepted.
func TestSegmentNamesAreCanonical(t *testing.T) {
	for _, p := range []segmentName{
		{variant: 0, version: "ab12", track: index.AllTracks, number: -1},
		{variant: 3, version: "ab12", track: index.AllTracks, number: 700},
		{variant: 0, version: "ab12", track: 1, number: 0},
		{version: "ab12", track: index.AllTracks, key: "text-de-2", revision: "cd34", isWebVTT: true},
		{variant: 0, version: "ab12", track: 0, number: -1},
		{variant: 0, version: "ab12", track: index.AllTracks, number: 3, loop: 70000},
	} {
		if got, ok := parseSegmentName(p.String()); !ok || got != p {
			t.Errorf("%s: %+v, %v, want %+v", p, got, ok, p)
		}
	}
	for _, name := range []string{
		"film_0.m4s", "film_0_ab12_all_01.m4s", "film_0_ab12_all_-2.m4s", "film_0_ab12_x_1.m4s",
		"film_0_ab12_all_1.ts", "film_0_ab12_all_init.m4s", "film_-1_ab12_all_1.m4s", "film_0_ab12_all_1_0.m4s",
		"film_0_ab12_all_init_3.mp4",
	} {
		if p, ok := parseSegmentName(name); ok {
			t.Errorf("%s is %+v, want none", name, p)
		}
	}
}

func TestRecordingWindowFlag(t *testing.T) {
	f := func(s string, want RecordingBufferLimits, text string) {
		t.Helper()
		w := defaultWindow
		if err := w.Set(s); err != nil || w != want || w.String() != text {
			t.Errorf("%s is %v (%v), want %s", s, w, err, text)
		}
	}
	f("30s", RecordingBufferLimits{30 * time.Second, 256 << 20}, "30s,256MiB")
	f("1GiB", RecordingBufferLimits{time.Minute, 1 << 30}, "1m0s,1GiB")
	f("2m, 512MiB", RecordingBufferLimits{2 * time.Minute, 512 << 20}, "2m0s,512MiB")
	for _, s := range []string{"", "soon", "1m,2m", "1MiB", "-5s"} {
		w := defaultWindow
		if err := errors.Join(w.Set(s), w.validate()); err == nil {
			t.Errorf("%q is %v", s, w)
		}
	}
}
