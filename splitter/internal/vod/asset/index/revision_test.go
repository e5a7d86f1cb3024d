package index

import (
	"testing"

	"weir/splitter/internal/media"
)

func TestOnlyAnotherChoiceOfAudioRenamesSegments(t *testing.T) {
	f := func(want bool, second media.Track) {
		t.Helper()
		second.Kind = media.Audio
		second.SetTitle(second.Label, false)
		tracks := []media.Track{{Kind: media.Audio, Codec: media.AC3, Language: "en"}, second}
		if got := IsReselected(tracks, media.SelectMain(tracks)[0], FormerFileRanks); got != want {
			t.Errorf("with %+v: got %t", second, got)
		}
	}
	f(false, media.Track{Codec: media.AAC, Language: "en"})
	f(false, media.Track{Codec: media.AC3, Language: "de"})
	f(true, media.Track{Codec: media.AAC, Language: "de"})
	f(true, media.Track{Codec: media.AAC, Language: "en", Label: "Commentary"})
}
