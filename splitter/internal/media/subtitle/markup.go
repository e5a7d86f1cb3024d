package subtitle

import (
	"html"
	"regexp"
	"strings"
)

var (
	// override matches the codes of SubStation Alpha and MicroDVD, such as {\an8} and {y:i}.
	override  = regexp.MustCompile(`\{(\\|[CcFfoPSsYy]:)[^}]*\}`)
	alignment = regexp.MustCompile(`\{[^}]*\\an([1-9])`)
	lineBreak = regexp.MustCompile(`(?i:</?br */?>)|\\N`)
	// knownTag matches the tags that are found in SRT. Any other < is text.
	knownTag = regexp.MustCompile(
		`(?i)< ?(/?)([bius]|em|strong|ruby|rt|c(?:\.[\w.-]+)?|(?:font|span|div|p|v)(?: [^<>\n]*)?) ?>`)
	entity  = regexp.MustCompile(`&#?\w+;`)
	escaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "\uFEFF", "")
)

// Escape converts plain text to cue text.
func Escape(text string) string { return escaper.Replace(text) }

// FromSRT converts the text of an SRT cue to WebVTT. It keeps bold, italics, underlining and the position, and drops
// fonts and other markup.
func FromSRT(markup string) (settings, text string) {
	markup = markup[:min(len(markup), MaxCueSize)]
	if m := alignment.FindStringSubmatch(markup); m != nil {
		key := m[1][0] - '1' // as on a numeric keypad
		settings = []string{"", "line:50%", "line:0"}[key/3] + []string{" align:left", "", " align:right"}[key%3]
	}
	isOpen := map[string]bool{} // by tag
	for line := range strings.Lines(lineBreak.ReplaceAllString(override.ReplaceAllString(markup, ""), "\n")) {
		line, at := strings.TrimSpace(line), 0
		for _, m := range knownTag.FindAllStringSubmatchIndex(line, -1) {
			slash, name := line[m[2]:m[3]], line[m[4]:m[5]]
			text += styled(line[at:m[0]], isOpen)
			isOpen[strings.ToLower(name)], at = slash == "", m[1]
		}
		text += styled(line[at:], isOpen) + "\n"
	}
	return strings.TrimSpace(settings), cleanText(text)
}

// styled returns a run of text in its own tags, so that those of a cue are always balanced.
func styled(text string, isOpen map[string]bool) string {
	text = Escape(entity.ReplaceAllStringFunc(text, html.UnescapeString))
	for _, tag := range []string{"b", "i", "u"} {
		if isOpen[tag] && strings.TrimSpace(text) != "" {
			text = "<" + tag + ">" + text + "</" + tag + ">"
		}
	}
	return text
}

// assHidden matches what SubStation Alpha does not show as text: a vector drawing, or a comment.
var assHidden = regexp.MustCompile(`\{[^}]*\\p[1-9][^}]*\}[^{]*|\{[^\\}][^}]*\}`)

var assEscapes = strings.NewReplacer(`\n`, " ", `\h`, "\u00a0", "<", "&lt;")

// FromASS is like FromSRT for the text of a SubStation Alpha event. It drops all styles.
func FromASS(markup string) (settings, text string) {
	return FromSRT(assEscapes.Replace(assHidden.ReplaceAllString(markup, "")))
}
