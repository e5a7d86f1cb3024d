package proxytest

import (
	"encoding/binary"
	"iter"
	"strings"
	"unicode/utf16"
)

// TextEncodings yields text, which has LF line endings, in each encoding and line-ending style that editors produce,
// with a name for each.
func TextEncodings(text string) iter.Seq2[string, []byte] {
	wide := func(order binary.AppendByteOrder) []byte {
		b := order.AppendUint16(nil, 0xFEFF)
		for _, u := range utf16.Encode([]rune(strings.ReplaceAll(text, "\n", "\r\n"))) {
			b = order.AppendUint16(b, u)
		}
		return b
	}
	return func(yield func(string, []byte) bool) {
		_ = yield("UTF-8", []byte(text)) &&
			yield("UTF-8 with BOM", []byte("\uFEFF"+text)) &&
			yield("UTF-16 LE", wide(binary.LittleEndian)) &&
			yield("UTF-16 BE", wide(binary.BigEndian)) &&
			yield("Windows line ends", []byte(strings.ReplaceAll(text, "\n", "\r\n"))) &&
			yield("Macintosh line ends", []byte(strings.ReplaceAll(text, "\n", "\r"))) &&
			yield("no end of the last line", []byte(strings.TrimSuffix(text, "\n"))) &&
			yield("empty lines", []byte("\n"+text+"\n\n"))
	}
}
