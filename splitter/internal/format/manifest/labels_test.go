package manifest

import (
	"testing"

	"weir/splitter/internal/media"
)

func TestNameShowsTheLanguage(t *testing.T) {
	for _, c := range [][3]string{
		{"de", "Stereo", "Deutsch (Stereo)"}, {"de", "German 5.1", "German 5.1"}, {"de", "Deutsch 2.0", "Deutsch 2.0"},
		{"et", "Quiet", "et (Quiet)"}, {"pt-BR", "", "Português BR"}, {"", "Stereo", "Stereo"}, {"", "", "Track 1"},
	} {
		if got := Name(&media.Track{Language: c[0], Label: c[1]}, 1); got != c[2] {
			t.Errorf("%q: got %q", c, got)
		}
	}
}
