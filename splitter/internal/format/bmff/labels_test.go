package bmff

import (
	"slices"
	"testing"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
)

func FuzzTextSamples(f *testing.F) {
	const wvtt = "\x00\x00\x00\x20vttc\x00\x00\x00\x0esttgline:0\x00\x00\x00\x0apaylHi"
	const tx3g = "\x00\x06\xfe\xff\x00<\x00\xe4\x00\x00\x00\x08styl"
	got := slices.Concat(decodeWVTT([]byte(wvtt)), decodeWVTT([]byte("\x00\x00\x00\x08vtte")),
		decodeTimedText([]byte(tx3g)))
	if !slices.Equal(got, []media.Cue{{Settings: "line:0", Text: "Hi"}, {Text: "&lt;ä"}}) {
		f.Errorf("%q", got)
	}
	f.Add([]byte(wvtt))
	f.Add([]byte(tx3g))
	f.Fuzz(func(t *testing.T, sample []byte) {
		for _, c := range append(decodeWVTT(sample), decodeTimedText(sample)...) {
			if len(c.Text) > 5*subtitle.MaxCueSize {
				t.Errorf("a cue has %d bytes", len(c.Text))
			}
		}
	})
}
