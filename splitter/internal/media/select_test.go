package media

import (
	"slices"
	"testing"
)

func TestSelectMain(t *testing.T) {
	audio := func(c Codec, language, title string, isDefault bool) Track {
		x := Track{Kind: Audio, Codec: c, Language: language}
		x.SetTitle(title, isDefault)
		return x
	}
	f := func(name string, want int, tracks ...Track) {
		t.Helper()
		if got := SelectMain(tracks); !slices.Equal(got, []int{want}) {
			t.Errorf("%s: got %v, want %d", name, got, want)
		}
	}
	surround, german := audio(AC3, "en", "Surround", false), audio(AAC, "de", "", false)
	f("role before flag", 1, audio(AAC, "en", "Director's Commentary", true), surround)
	f("flag before order", 1, german, audio(FLAC, "en", "", true))
	f("order before codec", 0, surround, german)
	f("codec within the content", 2, surround, german, audio(AAC, "en", "", false))

	all := []Track{surround, german, audio(AAC, "en", "", false)}
	if got := Select(all, Audio, Is(AAC)); got != &all[2] {
		t.Errorf("an output without AC-3 gets %+v", got)
	}
}

func TestTitleRole(t *testing.T) {
	for title, want := range map[string]Role{
		"Signs & Songs": Forced, "English [SDH]": HardOfHearing, "Commentary": Supplementary,
		"Non-SDH": Main, "Dialogue + Signs": Main, "Designs": Main,
	} {
		if got := (&Track{Kind: Text, Label: title}).TitleRole(); got != want {
			t.Errorf("%s: got %q, want %q", title, got, want)
		}
	}
}
