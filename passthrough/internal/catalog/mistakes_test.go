package catalog

import (
	"strings"
	"testing"
)

func TestSourceErrorsNameTheCause(t *testing.T) {
	f := func(want string, targets ...string) {
		t.Helper()
		for _, target := range targets {
			_, err := ParseSources([]string{"/a=" + target})
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "4711") {
				t.Errorf("%s: %v, want %q and no password", target, err, want)
			}
		}
	}
	f("does not transcode", "ffmpeg:cam#audio=opus", "ffmpeg:rtsp://me:4711@cam/a", "exec:rpicam-vid",
		"rtsp://cam#backup=ffmpeg:a")
	f("-publish", "publisher")
	f("with -vod", "./clip.mp4", "clip.MP4", "videos/clip.mkv", "/srv/clip.ts", "file:///srv/clip.mp4#always")
	f("absolute path", "./one.sdp", "../videos")
	f("rtsp:// is missing", "10.0.0.1/clip.mp4", "cam/stream1", "ffmpeg:4711@cam/a")
	f("%2F", "rtsp://admin:4711/ab@host", "rtsp://admin:/4711@host/a", "http://root:4711?a@cam.example/a",
		"rtsp://anna:4711/ab@10.0.0.1:554/a", "rtsp://admin:471100/a@host")
}

func TestSourcePathMayContainAt(t *testing.T) {
	for _, target := range []string{
		"rtsp://nvr:554/user=admin_password=a@b", "http://cdn:8080/i/show_1@12345/master.m3u8",
		"rtsp://admin:pw@nvr:554/a@10.0.0.1", "rtsp://admin:554/stream1", "http://cdn/live.ts",
	} {
		if _, err := ParseSources([]string{"/a=" + target}); err != nil {
			t.Errorf("%s: %v", target, err)
		}
	}
}
