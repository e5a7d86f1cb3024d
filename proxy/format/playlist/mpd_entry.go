package playlist

import (
	"bytes"
	"encoding/xml"
	"strings"
)

// readEntries passes the S and SegmentURL elements at the start of text to begin, and returns their length. A long MPD
// has little else, and package xml needs five times as long to split them. It is left any element that is not plain.
func (p *mpdParser) readEntries(text []byte) int64 {
	var e xml.StartElement
	for rest := text; ; {
		tag, after, ok := bytes.Cut(rest, []byte(">"))
		tag = bytes.TrimLeft(tag, " \t\r\n")
		if !ok || !bytes.HasPrefix(tag, []byte("<S")) || !splitPlainEntry(&e, string(tag)) {
			return int64(len(text) - len(rest))
		}
		p.begin(e)
		rest = after
	}
}

// splitPlainEntry sets e, and reports whether tag is like `<S t="0" d="2"/`: without content, namespaces or escapes.
func splitPlainEntry(e *xml.StartElement, tag string) bool {
	name, list, _ := strings.Cut(tag[len("<"):], " ")
	if name != "S" && name != "SegmentURL" {
		return false
	}
	e.Name.Local, e.Attr = name, e.Attr[:0]
	for list != "/" {
		key, quoted, _ := strings.Cut(list, `="`)
		value, rest, ok := strings.Cut(quoted, `"`)
		if !ok || key == "" || !isAll(key, isLetter) || !isAll(value, isLiteral) {
			return false
		}
		e.Attr = append(e.Attr, xml.Attr{Name: xml.Name{Local: key}, Value: value})
		list = strings.TrimLeft(rest, " ")
	}
	return true
}

// isLiteral reports whether b is printable ASCII, and stands for itself in an attribute.
func isLiteral(b byte) bool { return ' ' <= b && b <= '~' && b != '&' && b != '<' }

func isAll(s string, is func(byte) bool) bool {
	for i := range len(s) {
		if !is(s[i]) {
			return false
		}
	}
	return true
}
