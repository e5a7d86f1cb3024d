//go:build e2e

package ffmpeg

import (
	"encoding/binary"
	"os/exec"
	"slices"
	"testing"

	"weir/proxy/proxytest"
)

func TestDownmix(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f := func(pan, codec string, low, high float32) {
		t.Helper()
		input, err := exec.Command("ffmpeg", "-f", "lavfi", "-i", "aevalsrc=0.8*sin(6000*t):s=48000:d=1,pan="+pan,
			"-c:a", codec, "-f", "matroska", "-").Output()
		proxytest.Must(t, err)
		raw := Encoder{Name: "pcm_f32le", options: "-f f32le"}
		output, err := Find("ffmpeg").Output(t.Context(), raw.Args("matroska"), input, 1<<20)
		proxytest.Must(t, err)
		samples := make([]float32, len(output)/4)
		_, err = binary.Decode(output, binary.LittleEndian, samples)
		proxytest.Must(t, err)
		if peak := slices.Max(samples); peak < low || peak > high {
			t.Errorf("%s in %s: the peak is %.2f, want %.2f to %.2f", pan, codec, peak, low, high)
		}
	}
	f("stereo|FL=c0|FR=c0", "flac", 0.79, 0.81)
	f("5.1(side)|FC=c0", "pcm_s16le", 0.55, 0.58)
	f("7.1|FC=c0", "flac", 0.55, 0.58)
	f("5.1(side)|FC=c0", "ac3", 0.46, 0.58) // the stream may ask for -4.5 dB
	f("5.1(side)|FL=c0|FR=c0|FC=c0|SL=c0|SR=c0", "ac3", 0.8, 0.91)
}
