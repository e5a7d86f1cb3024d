package subtitle

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	"golang.org/x/text/language"

	"weir/proxy/sys/textfile"
)

// An alphabet is a model of some languages in the code pages in which editors save them.
type alphabet struct {
	names     string              // languages or scripts
	encodings []encoding.Encoding // the usual one first
	letters   string              // outside ASCII, roughly by falling frequency; for CJK, only the most frequent
}

var (
	western  = []encoding.Encoding{charmap.Windows1252, charmap.ISO8859_15, charmap.CodePage850}
	central  = []encoding.Encoding{charmap.Windows1250, charmap.ISO8859_2, charmap.CodePage852}
	baltic   = []encoding.Encoding{charmap.Windows1257, charmap.ISO8859_13}
	cyrillic = []encoding.Encoding{charmap.Windows1251, charmap.KOI8U, charmap.ISO8859_5, charmap.CodePage866}
	chinese  = []encoding.Encoding{simplifiedchinese.GB18030, traditionalchinese.Big5}
)

// alphabets stands in for a detector library. wlynxg/chardet, the maintained one, reads Polish and Turkish as Western.
var alphabets = []alphabet{
	{"en nl af", western, "éëïèáñóüöçíàêâ"}, {"fr", western, "éàèêçôîùûâïœë"}, {"de", western, "üäößé"},
	{"es gl eu", western, "íáéóñúü"}, {"pt", western, "ãéáçêíóúõàâô"}, {"it", western, "èàòùìé"},
	{"ca", western, "éàóíèòçúïü"}, {"sv fi", western, "äöåé"}, {"da no nb nn", western, "åøæé"},
	{"is fo", western, "ðáíþéóæöúýø"}, {"sq", western, "ëç"},
	{"pl", central, "łęążśóćńź"}, {"cs", central, "íáěéžřčšýůúňťďó"}, {"sk", central, "áíčžéýšúťľôňďäóĺŕ"},
	{"hu", central, "éáöóőíüúű"}, {"hr bs sl sr", central, "čšžćđ"}, {"ro", central, "ăţşîâ"},
	{"lt", baltic, "šėžąųįūčę"}, {"lv", baltic, "āēīšūņļžķģč"}, {"et", baltic, "äõüöšž"},
	{"tr az", []encoding.Encoding{charmap.Windows1254}, "ıüşçğöiâî"}, // i is the lower case of İ
	{"vi", []encoding.Encoding{charmap.Windows1258}, "\u0301\u0323\u0300ô\u0309ưđêàâơá\u0303óăíúùéè"},
	{"Cyrl", cyrillic, "оеатнисрвлкмдупяыьзбгчйіжшхюэъцщјфёєїћљњђўќѓџґ"},
	{"Grek", []encoding.Encoding{charmap.Windows1253, charmap.ISO8859_7}, "αοετινσρπκμυίςάηέλόήδγωύθχώφβξζψϊΐϋ"},
	{"Hebr", []encoding.Encoding{charmap.Windows1255}, "יוהאלתמרשבנםכדעחקזפןךסצגטףץ"},
	{"Arab", []encoding.Encoding{charmap.Windows1256, charmap.ISO8859_6},
		"اليمنورتهبدعأكسفقحةکذجشىخصإطزگضغثءئآظپچؤژ\u064b"},
	{"Thai", []encoding.Encoding{charmap.Windows874}, "าน่อรเ้กงมัยีวดลทไตะิสบคหแจปขพืูุชใ็ำโึ์ถผณฉซญศธษภฟๆ"},
	{"Jpan", []encoding.Encoding{japanese.ShiftJIS, japanese.EUCJP}, "いのなたてしはにかでるんだとすがっまをーン"},
	{"Kore", []encoding.Encoding{korean.EUCKR}, "이다는가어요지에하그고을니아나은야해서도"},
	{"Hans Hant", chinese, "的我你是不了一们們这這有在他么麼好个個人来來"},
}

// ToUTF8 converts a file from Unicode, or else from the code page in which its text is the most likely. It returns the
// name of that as guess. The language tag, which may be empty or wrong, decides only close calls.
func ToUTF8(data []byte, tag string) (text []byte, guess string) {
	data = textfile.Clean(bytes.ReplaceAll(data, []byte("\r\r\n"), []byte("\n"))) // CRLF converted once more
	if isMostlyUTF8(data) {
		return data, ""
	}
	sample, best, lowest := sampleWords(data), western[0], math.Inf(1)
	for _, a := range alphabets {
		for i, e := range a.encodings {
			text, _ = e.NewDecoder().Bytes(sample) // invalid bytes become U+FFFD
			cost := a.cost(string(text)) + float64(i)
			if !a.isFor(tag) {
				cost += foreignCost
			}
			if cost < lowest {
				best, lowest = e, cost
			}
		}
	}
	text, _ = best.NewDecoder().Bytes(data)
	return text, fmt.Sprint(best)
}

// sampleWords returns the first words that are not ASCII. Each counts once, or a foreign name could decide.
func sampleWords(data []byte) (sample []byte) {
	const size = 4 << 10
	isHigh, isKnown := func(c byte) bool { return c >= utf8.RuneSelf }, map[string]bool{}
	for word := range bytes.FieldsFuncSeq(data, func(r rune) bool { return r < '0' }) {
		if len(sample) < size && slices.ContainsFunc(word, isHigh) && !isKnown[string(word)] {
			sample = append(append(sample, word[:min(len(word), size)]...), ' ')
			isKnown[string(word)] = true
		}
	}
	return sample
}

func (a *alphabet) isFor(tag string) bool {
	t, names := language.Make(tag), strings.Fields(a.names)
	base, _, _ := t.Raw()
	script, _ := t.Script()
	return slices.Contains(names, base.String()) || slices.Contains(names, script.String())
}

// Costs are negative natural logarithms of probabilities.
const (
	punctuationCost = 3
	oddPairCost     = 4
	ideographCost   = 8
	foreignCost     = 10
)

const punctuation = "\u00a0’‘“”„«»…–—¿¡°ºª£€´،؟，。、？！：「」"

// cost is lower for a text that fits the alphabet, whose letters are taken to follow Zipf's law.
func (a *alphabet) cost(text string) (sum float64) {
	letters, previous := []rune(a.letters), ' '
	scale := math.Log(float64(len(letters)+2) / 2)
	for _, r := range text {
		switch rank := slices.Index(letters, unicode.ToLower(r)); {
		case r < utf8.RuneSelf:
		case rank >= 0:
			sum += math.Log(scale * (float64(rank) + 2.5))
		case strings.ContainsRune(punctuation, r):
			sum += punctuationCost
		case r < 0xff00 && unicode.In(r, unicode.Han, unicode.Hangul, unicode.Hiragana, unicode.Katakana):
			sum += ideographCost
		default:
			sum += foreignCost
		}
		if isOddPair(previous, r) {
			sum += oddPairCost
		}
		previous = r
	}
	return sum
}

// isOddPair reports whether a word changes its script between two characters, or changes to upper case.
func isOddPair(a, b rune) bool {
	if !unicode.IsLetter(a) || !unicode.IsLetter(b) {
		return a == '’' && unicode.Is(unicode.Greek, b) // in ISO 8859-7, it has the code of Ά in Windows-1253
	}
	return unicode.Is(unicode.Latin, a) != unicode.Is(unicode.Latin, b) || unicode.IsLower(a) && unicode.IsUpper(b)
}

// isMostlyUTF8 reports whether data is UTF-8, but for a few damaged characters.
func isMostlyUTF8(data []byte) bool {
	valid, invalid := 0, 0
	for _, r := range string(data) {
		if r == utf8.RuneError {
			invalid++
		} else if r >= utf8.RuneSelf {
			valid++
		}
	}
	return valid >= 8*invalid || utf8.Valid(data)
}
