package media_test

import (
	"slices"
	"testing"

	"weir/splitter/internal/media"
)

func TestLanguageTag(t *testing.T) {
	for code, want := range map[string]string{
		"ger": "de", "deu": "de", "fre": "fr", "ENG": "en", "chi": "zh", "dut": "nl", "pt_br": "pt-BR", "qaa": "qaa",
		"nar": "nar", "nor": "no", "nob": "nb", "mul": "mul", "und": "", "": "", "\x00\x00\x00": "", `e"n`: "",
	} {
		if got := media.LanguageTag(code); got != want {
			t.Errorf("LanguageTag(%q) = %q, want %q", code, got, want)
		}
	}
	if de, none := media.ISO639("de-AT"), media.ISO639(""); de != "deu" || none != "und" {
		t.Errorf("ISO639 gives %q and %q", de, none)
	}
}

func TestKeysAreUniqueAndSafe(t *testing.T) {
	got := media.Keys([]media.Track{
		{Kind: media.Video}, {Kind: media.Audio}, {Kind: media.Audio}, {Kind: media.Audio, Language: "pt-BR"},
		{Kind: media.Text, Language: "en", Role: "a/b"}, {Kind: media.Data, Codec: media.ID3},
	})
	want := []string{"video", "audio", "audio-2", "audio-pt-br", "text-en-a-b", "x-id3"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestParseCaptions(t *testing.T) {
	got := media.ParseCaptions("CC3:spa,CC5,CC3,SERVICE63,SERVICE64,")
	if want := []media.Caption{{ID: "CC3", Language: "es"}, {ID: "SERVICE63"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
