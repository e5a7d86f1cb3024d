//go:build e2e

package mp4

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/frames/framestest"
)

// packageAll returns the MP4 stream that a viewer of src receives.
func packageAll(t testing.TB, src framestest.PacketReader, media []sdp.Media) (file []byte) {
	t.Helper()
	p, err := newFed(src, media)
	proxytest.Must(t, err)
	begin := p.tracker.Newest()
	for p.Work(1000) {
	}
	p.Close()
	var head *InitSegment
	for f := begin.Next(t.Context()); f != nil; f = f.Next(t.Context()) {
		if f.Head != head {
			head = f.Head
			file = append(file, head.Bytes...)
		}
		file = append(file, f.Bytes...)
	}
	return file
}

// decode runs ffmpeg on a file and returns its output. Any warning fails the test.
func decode(t testing.TB, file []byte, args ...string) []byte {
	t.Helper()
	name := filepath.Join(t.TempDir(), "film.mp4")
	proxytest.Must(t, os.WriteFile(name, file, 0o644))
	cmd := exec.Command("ffmpeg", slices.Concat([]string{"-v", "warning", "-i", name}, args)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		t.Errorf("ffmpeg: %v\n%s", err, stderr.Bytes())
	}
	return out
}
