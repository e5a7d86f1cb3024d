package media

import (
	"cmp"
	"regexp"
	"strings"
	"unicode"
)

// Words splits a title or a file name at everything but letters and digits.
func Words(title string) []string {
	return strings.FieldsFunc(title, func(r rune) bool { return !unicode.In(r, unicode.L, unicode.M, unicode.N) })
}

// roleWords has the words that give a track a role, by its kind.
var roleWords = map[Kind]map[string]Role{
	Audio: {
		"commentary": Supplementary, "kommentar": Supplementary, "audiokommentar": Supplementary,
		"commentaire": Supplementary, "description": Description, "descriptive": Description,
		"audiodescription": Description, "audiodeskription": Description,
	},
	Text: {
		"commentary": Supplementary, "forced": Forced, "foreign": Forced, "signs": Forced,
		"sdh": HardOfHearing, "cc": HardOfHearing, "hi": HardOfHearing, "impaired": HardOfHearing,
	},
}

var (
	negatedWord   = regexp.MustCompile(`\b(no|non|not|without)[ -]\w+`)
	completeTitle = regexp.MustCompile(`\bfull\b|dialog.*signs|signs.*dialog`)
)

// TitleRole returns the role that the words in the track's Label give it.
func (t *Track) TitleRole() Role {
	title := negatedWord.ReplaceAllString(strings.ToLower(t.Label), "")
	for _, word := range Words(title) {
		switch role := roleWords[t.Kind][word]; {
		case role == Main, word == t.Language: // "hi" is also Hindi
		case role == Forced && completeTitle.MatchString(title):
		default:
			return role
		}
	}
	return Main
}

// SetTitle labels a track of a file. Few files flag roles, so the title gives one to a track that has none. The role
// outranks the file's default flag.
func (t *Track) SetTitle(title string, hasDefaultFlag bool) {
	t.Label = title
	if t.Role == Main {
		t.Role = t.TitleRole()
		t.IsRoleGuessed = t.Role != Main
	}
	t.IsDefault = hasDefaultFlag && t.Role == Main
}

// languageNames are the tags for the English names and the obsolete or informal codes that people use.
var languageNames = map[string]string{
	"arabic": "ar", "bulgarian": "bg", "chinese": "zh", "croatian": "hr", "czech": "cs", "danish": "da", "dutch": "nl",
	"english": "en", "finnish": "fi", "french": "fr", "german": "de", "greek": "el", "hebrew": "he", "hindi": "hi",
	"hungarian": "hu", "indonesian": "id", "italian": "it", "japanese": "ja", "korean": "ko", "norwegian": "no",
	"persian": "fa", "polish": "pl", "portuguese": "pt", "romanian": "ro", "russian": "ru", "serbian": "sr",
	"slovak": "sk", "spanish": "es", "swedish": "sv", "thai": "th", "turkish": "tr", "ukrainian": "uk",
	"vietnamese": "vi", "estonian": "et", "latvian": "lv", "lithuanian": "lt", "slovenian": "sl", "icelandic": "is",
	"brazilian": "pt-BR", "pob": "pt-BR", "pb": "pt-BR", "chs": "zh-Hans", "cht": "zh-Hant", "scr": "hr", "scc": "sr",
}

// LanguageOfWord is like LanguageTag, but also knows languageNames.
func LanguageOfWord(word string) string {
	return cmp.Or(languageNames[strings.ToLower(word)], LanguageTag(word))
}
