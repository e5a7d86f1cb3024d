//go:build e2e

package bmff

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// Transfer characteristics and field coding are read from the SPS.
func TestVideoFormat(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f := func(args, wantRange string, sampleRate, wantRate float64) {
		t.Helper()
		file, err := exec.Command("ffmpeg", strings.Fields("-v error -f lavfi -i color=s=64x64:r=25:d=0.08 "+args+
			" -movflags empty_moov+delay_moov -f mp4 -")...).Output()
		proxytest.Must(t, err)
		got := VideoFormatOf(bytes.ReplaceAll(file, []byte("colr"), []byte("free")))
		if got.Range() != wantRange || got.FrameRate(sampleRate) != wantRate {
			t.Errorf("%s: range %q at %v fps, want %q at %v", args, got.Range(), got.FrameRate(sampleRate),
				wantRange, wantRate)
		}
	}
	f("-c:v libx264", "", 50, 50)
	f("-c:v libx264 -flags +ildct -color_trc arib-std-b67", "HLG", 25, 25)
	f("-c:v libx264 -flags +ildct", "", 50, 25) // as if each field were a sample
	f("-c:v libx265 -x265-params interlace=tff -color_trc smpte2084", "PQ", 50, 25)
}
