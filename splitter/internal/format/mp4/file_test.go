package mp4

import (
	"bytes"
	"testing"
)

func TestFLACSamples(t *testing.T) {
	want := []byte("0123456789abcdef")
	for _, at := range []int{0, 0x80, 0x1000, 1 << 35} {
		for _, channels := range []int{1, 2} {
			if got := FLACSamples(flacFrame(at, channels, want)); !bytes.Equal(got, want) {
				t.Errorf("%d channels at %d: got %q", channels, at, got)
			}
		}
	}
}
