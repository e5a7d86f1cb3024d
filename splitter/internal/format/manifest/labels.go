package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/media"
)

// maxLabel limits the name of a rendition, in characters.
const maxLabel = 64

// LabelsOf returns a track that has only the kind and the labels of an audio or subtitle rendition.
func LabelsOf(m *playlist.Media) media.Track {
	t := media.Track{
		Kind: media.Audio, Language: media.LanguageTag(m.Language), Label: fmt.Sprintf("%.*s", maxLabel, m.Name),
		IsDefault: m.IsDefault,
	}
	has := func(characteristic string) bool { return strings.Contains(m.Characteristics, characteristic) }
	if m.Type == playlist.SubtitlesMedia {
		t.Kind = media.Text
	}
	switch {
	case t.Kind == media.Audio && has("describes-video"):
		t.Role, t.IsDefault = media.Description, false
	case t.Kind == media.Audio && has("auxiliary-content"):
		t.Role = media.Supplementary
	case t.Kind == media.Audio:
	case m.IsForced:
		t.Role = media.Forced
	case has("describes-music-and-sound"):
		t.Role = media.HardOfHearing
	}
	return t
}

// autonyms are the names of common languages in themselves. x/text/language/display has all, but adds 2.2 MB.
var autonyms = map[string]string{
	"ar": "العربية", "bg": "Български", "ca": "Català", "cs": "Čeština", "da": "Dansk", "de": "Deutsch",
	"el": "Ελληνικά", "en": "English", "es": "Español", "fa": "فارسی", "fi": "Suomi", "fr": "Français", "he": "עברית",
	"hi": "हिन्दी", "hr": "Hrvatski", "hu": "Magyar", "id": "Indonesia", "it": "Italiano", "ja": "日本語", "ko": "한국어",
	"nl": "Nederlands", "no": "Norsk", "pl": "Polski", "pt": "Português", "ro": "Română", "ru": "Русский",
	"sk": "Slovenčina", "sr": "Српски", "sv": "Svenska", "th": "ไทย", "tr": "Türkçe", "uk": "Українська",
	"vi": "Tiếng Việt", "zh": "中文", "qaa": "Original",
}

// languageName returns a name such as "Deutsch" or "Português BR", or else the tag.
func languageName(tag string) string {
	base, subtags, _ := strings.Cut(tag, "-")
	if autonyms[base] == "" {
		return tag
	}
	return strings.TrimSpace(autonyms[base] + " " + subtags)
}

// showsLanguage reports whether a label has the name of a language, in English or in that language.
func showsLanguage(label, tag string) bool {
	base, _, _ := strings.Cut(tag, "-")
	isEnglishName := func(word string) bool { return len(word) > 3 && media.LanguageOfWord(word) == base }
	hasAutonym := autonyms[base] != "" && strings.Contains(strings.ToLower(label), strings.ToLower(autonyms[base]))
	return hasAutonym || strings.HasPrefix(label, tag+" (") || slices.ContainsFunc(media.Words(label), isEnglishName)
}

var roleNames = map[media.Role]string{
	media.Description: " (audio description)", media.Supplementary: " (supplementary)", media.Forced: " (forced)",
	media.HardOfHearing: " (SDH)",
}

// Name returns the name of an audio or subtitle track in a player's menu. number counts the tracks of its kind from 1.
// The name shows the language, if that is known, and is safe in a quoted attribute of HLS.
func Name(t *media.Track, number int) string {
	label := strings.Map(func(r rune) rune {
		if r == '"' || !unicode.IsGraphic(r) {
			return -1
		}
		return r
	}, fmt.Sprintf("%.64s", t.Label))
	switch label = strings.TrimSpace(label); {
	case label == "", label == t.Language, label == languageName(t.Language):
		return cmp.Or(languageName(t.Language), fmt.Sprint("Track ", number)) + roleNames[t.Role]
	case t.Language == "", showsLanguage(label, t.Language):
		return label
	}
	return languageName(t.Language) + " (" + label + ")"
}
