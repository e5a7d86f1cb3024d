package uplink

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

const lowLatencyHead = "#EXTM3U\n#EXT-X-TARGETDURATION:4\r\n#EXT-X-PART-INF:PART-TARGET=0.2\n"

func TestSegmentsBesideALiveManifest(t *testing.T) {
	f := func(manifest, name string, want time.Duration) {
		t.Helper()
		whole, byLine := New(), New()
		whole.NoteManifest("/a/index", []byte(manifest))
		for line := range strings.Lines(manifest) {
			byLine.NoteManifest("/a/index", []byte(line))
		}
		for _, s := range []*Scheduler{whole, byLine} {
			if got := s.segmentOf(httptest.NewRequest("GET", name, nil)).Duration; got != want {
				t.Errorf("%s after %q: %v, want %v", name, manifest, got, want)
			}
		}
	}
	f(lowLatencyHead, "/a/i7.ts", 4*time.Second)
	f(lowLatencyHead, "/a/x_video1_seg7.mp4", 4*time.Second)
	f(lowLatencyHead, "/a/x_video1_part7.mp4", time.Second/5)
	for _, name := range []string{"/a/movie.ts", "/a/movie2.mp4", "/a/init1.m4s", "/b/7.ts", "/a/b/7.ts"} {
		f(lowLatencyHead, name, 0)
	}
	f(lowLatencyHead+"#EXT-X-ENDLIST\n", "/a/7.ts", 0)
	f(`<MPD type="dynamic" maxSegmentDuration="PT2S"/>`, "/a/video/7.m4s", 2*time.Second)
	f(`<MPD maxSegmentDuration="PT2S"/>`, "/a/7.m4s", 0)
}

func FuzzNoteManifest(f *testing.F) {
	f.Add([]byte(lowLatencyHead))
	f.Fuzz(func(t *testing.T, text []byte) {
		s := New()
		s.NoteManifest("/index", text)
		if seg := s.segmentOf(httptest.NewRequest("GET", "/7.ts", nil)); seg.Duration < 0 {
			t.Errorf("got %+v", seg)
		}
	})
}
