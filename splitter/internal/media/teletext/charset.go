package teletext

import (
	"cmp"
	"strings"

	"golang.org/x/text/language"
	"golang.org/x/text/unicode/norm"
)

// A charset has the characters for the codes 0x20 to 0x7f.
type charset [96]rune

// latin is the Latin G0 set without a national option (§15.6.1).
var latin = func() (set charset) {
	for i := range set {
		set[i] = ' ' + rune(i)
	}
	return *set.with("$|\x7f", "¤¦■")
}()

// with returns a copy of the set that has other characters for the given codes.
func (set charset) with(codes, characters string) *charset {
	for i, c := range []rune(characters) {
		set[codes[i]-' '] = c
	}
	return &set
}

// national returns the Latin set with a national option subset (§15.6.2).
func national(characters string) *charset { return latin.with("#$@[\\]^_`{|}~", characters) }

// alphabet returns the Latin set with other letters, from code 0x40 on (§15.6.4 to §15.6.8).
func alphabet(letters string) *charset {
	set := latin.with("$", "$")
	copy(set['@'-' ':], []rune(letters))
	return set
}

var (
	czech      = national("#ůčťžýířéáěúš")
	english    = national("£$@←½→↑#—¼‖¾÷")
	estonian   = national("#õŠÄÖŽÜÕšäöžü")
	french     = national("éïàëêùî#èâôûç")
	german     = national("#$§ÄÖÜ^_°äöüß")
	italian    = national("£$é°ç→↑#ùàòèì")
	lettish    = national("#$ŠėęŽčūšąųžį")
	polish     = national("#ńąŻŚŁćóężśłź")
	portuguese = national("ç$¡áéíóú¿üñèà")
	romanian   = national("#¤ȚÂȘĂÎıțâșăî")
	croatian   = national("#ËČĆŽĐŠëčćžđš")
	swedish    = national("#¤ÉÄÖÅÜ_éäöåü")
	turkish    = national("₺ğİŞÖÇÜĞışöçü")

	serbian   = alphabet("ЧАБЦДЕФГХИЈКЛМНОПЌРСТУВЃЉЊЗЋЖЂШЏчабцдефгхијклмнопќрстувѓљњзћжђш")
	russian   = alphabet("ЮАБЦДЕФГХИЙКЛМНОПЯРСТУЖВЬЪЗШЭЩЧЫюабцдефгхийклмнопярстужвьъзшэщч").with("&", "ы")
	ukrainian = alphabet("ЮАБЦДЕФГХИЙКЛМНОПЯРСТУЖВЬІЗШЄЩЧЇюабцдефгхийклмнопярстужвьізшєщч").with("&", "ї")
	greek     = alphabet("ΐΑΒΓΔΕΖΗΘΙΚΛΜΝΞΟΠΡʹΣΤΥΦΧΨΩΪΫάέήίΰαβγδεζηθικλμνξοπρςστυφχψωϊϋόύώ").with("<>", "«»")

	unsupported = &charset{}
)

// charsets holds the G0 sets by region and national option (§15.2, table 32).
var charsets = [16][8]*charset{
	0:  {english, german, swedish, italian, french, portuguese, czech},
	1:  {0: polish},
	2:  {6: turkish},
	3:  {5: croatian, 7: romanian},
	4:  {serbian, german, estonian, lettish, russian, ukrainian, czech},
	6:  {6: turkish, 7: greek},
	8:  {7: unsupported},                 // Arabic
	10: {5: unsupported, 7: unsupported}, // Hebrew and Arabic
}

// A locale has the region of a receiver that is sold for a language, and the language's own set.
type locale struct {
	region int
	own    *charset
}

// locales has the languages that region 0 does not serve.
var locales = map[string]locale{
	"pl": {1, polish}, "tr": {2, turkish}, "ro": {3, romanian}, "el": {6, greek},
	"bs": {3, croatian}, "hr": {3, croatian}, "sl": {3, croatian}, "sr": {3, croatian},
	"et": {4, estonian}, "lt": {4, lettish}, "lv": {4, lettish},
	"be": {4, russian}, "bg": {4, russian}, "mk": {4, serbian}, "ru": {4, russian}, "uk": {4, ukrainian},
}

func localeOf(tag string) locale {
	base, _, _ := strings.Cut(tag, "-")
	return locales[base]
}

// Texts for Decoder.Warn.
const (
	GuessWarning  = "the alphabet of teletext is guessed unless the stream designates it, so letters may be wrong"
	scriptWarning = "teletext in Arabic or Hebrew is not supported, and is left out"
)

// NeedsGuess reports whether the national option of a page is ambiguous in a language, which may be unknown.
func NeedsGuess(tag string) bool { return tag == "" || localeOf(tag).own != nil }

// Supports reports whether the script of a language can be decoded. Those that run from right to left cannot.
func Supports(tag string) bool {
	script, _ := language.Make(tag).Script()
	return script.String() != "Arab" && script.String() != "Hebr"
}

// guess returns the set for a national option, and whether the option names it. Encoders often leave the option at 0,
// so the language's own set replaces one of another script, and the Serbian one, which has that option.
func (l locale) guess(option int) (set *charset, isNamed bool) {
	set = charsetOf(l.region, option)
	if l.own != nil && (set == serbian || set['A'-' '] != l.own['A'-' ']) {
		return l.own, set == l.own
	}
	return set, true
}

func charsetOf(region, option int) *charset {
	return cmp.Or(charsets[region][option], charsets[0][option], english)
}

// supplementary is the Latin G2 set (§15.6.3). Its third row has the diacritical marks.
var supplementary = charset([]rune(" ¡¢£$¥#§¤‘“«←↑→↓" + "°±²³×µ¶·÷’”»¼½¾¿" +
	" \u0300\u0301\u0302\u0303\u0304\u0306\u0307\u0308\u0323\u030a\u0327\u0332\u030b\u0328\u030c" +
	"―¹®©™♪€‰α   ⅛⅜⅝⅞" + "ΩÆĐªĦ ĲĿŁØŒºÞŦŊŉ" + "ĸæđðħıĳŀłøœßþŧŋ■"))

// enhancedCharacter returns the character that a column triplet places, or 0 (§12.3.4).
func enhancedCharacter(mode int, code byte) rune {
	const fromG2, withoutMark = 0x0f, 0x10
	switch {
	case code < ' ', mode < fromG2:
		return 0
	case mode == fromG2:
		return supplementary[code-' ']
	case mode == withoutMark && code == '*':
		return '@'
	}
	letter, mark := latin[code-' '], supplementary['@'-' '+mode-withoutMark]
	return []rune(norm.NFC.String(string([]rune{letter, mark})))[0]
}
