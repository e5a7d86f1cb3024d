//go:build e2e

package bmff

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// ffmpeg's segments are parsed, also with B-frames, and audio and video stay in sync.
func TestFFmpegSegments(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f := func(name string, config [2]string, args ...string) {
		t.Helper()
		dir := t.TempDir()
		args = slices.Concat([]string{
			"-v", "error", "-f", "lavfi", "-i", "testsrc=size=160x120:rate=25:duration=2", "-f", "lavfi", "-i",
			"sine=frequency=440:sample_rate=48000:duration=2",
		},
			args, []string{
				"-g", "25", "-f", "hls", "-hls_segment_type", "fmp4", "-hls_time", "1", "-hls_list_size",
				"0", "list.m3u8",
			})
		cmd := exec.Command("ffmpeg", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
		file := func(name string) []byte {
			b, err := os.ReadFile(filepath.Join(dir, name))
			proxytest.Must(t, err)
			return b
		}
		h, all := parse(t, file("init.mp4"), file("list0.m4s"))
		_, more := parse(t, file("init.mp4"), file("list1.m4s"))
		if len(h.Tracks) != 2 || h.Tracks[0].RTPMap() != config[0] || h.Tracks[1].RTPMap() != config[1] {
			t.Fatalf("%s: %+v", name, h.Tracks)
		}
		var first, last [2]time.Duration
		var n [2]int
		for _, s := range append(all, more...) {
			if n[s.Track] == 0 {
				first[s.Track] = s.PTS
			}
			n[s.Track]++
			last[s.Track] = max(last[s.Track], s.PTS+s.Duration)
		}
		if skew := first[1] - first[0]; n[0] != 50 || n[1] < 60 || skew.Abs() > 22*time.Millisecond ||
			(last[0]-first[0]).Round(time.Millisecond) != 2*time.Second {
			t.Errorf("%s: %v samples, which begin at %v and end at %v", name, n, first, last)
		}
	}
	f("H.264 with B-frames, AAC", [2]string{"H264/90000", "MPEG4-GENERIC/48000/1"}, "-c:v", "libx264", "-preset",
		"ultrafast", "-bf", "3", "-c:a", "aac")
	f("H.265, AC-3", [2]string{"H265/90000", "AC3/48000/1"}, "-c:v", "libx265", "-preset", "ultrafast", "-x265-params",
		"log-level=none", "-c:a", "ac3")
}
