// Package textfile reads hand-edited text files in any common encoding: UTF-8, UTF-16 or UTF-32, with or without a byte
// order mark, and with LF, CRLF or CR line endings.
//
// It does not guess code pages. Bytes that are not UTF-8 are passed on for the parser to reject. The caller sets the
// size limit.
package textfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// Size limits for ReadFile, in bytes.
const (
	SmallLimit = 4 << 20  // configuration, keys, certificates
	LargeLimit = 64 << 20 // user and address lists
)

// bom is the UTF-8 byte order mark.
var bom = []byte("\uFEFF")

// ReadFile returns the raw contents of a file, or an error if it is larger than limit. Use [Clean] to decode them.
func ReadFile(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > limit {
		return nil, fmt.Errorf("read %s: %w", name, errTooLarge(limit))
	}
	return Read(f, limit)
}

func errTooLarge(limit int64) error {
	return fmt.Errorf("too large: more than the limit of %d MiB", limit>>20)
}

// Read returns the raw contents of r, or an error if there are more than limit bytes.
func Read(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(b)) > limit {
		return nil, errTooLarge(limit)
	}
	return b, err
}

// Clean converts b to UTF-8 with LF line endings. It removes all byte order marks, because concatenated files have
// several.
func Clean(b []byte) []byte {
	b, _ = io.ReadAll(NewReader(bytes.NewReader(b))) // a bytes.Reader does not fail
	return bytes.ReplaceAll(b, bom, nil)
}

// NewReader returns a reader that converts r to UTF-8 with LF line endings.
func NewReader(r io.Reader) io.Reader {
	br := bufio.NewReader(r)
	head, _ := br.Peek(4) // the next read repeats the error
	return &newlineNormalizer{r: transform.NewReader(br, decoderFor(head))}
}

// decoderFor returns the decoder for text that starts with head. A 16-bit zero in it indicates UTF-32.
func decoderFor(head []byte) transform.Transformer {
	zero := []byte{0, 0}
	switch {
	case len(head) == 4 && bytes.HasPrefix(head, zero):
		return utf32.UTF32(utf32.BigEndian, utf32.UseBOM).NewDecoder()
	case len(head) == 4 && bytes.HasSuffix(head, zero):
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM).NewDecoder()
	}
	return unicode.BOMOverride(guessDecoder(head))
}

// guessDecoder returns the decoder for text without a byte order mark. A zero byte beside the first character indicates
// UTF-16.
func guessDecoder(head []byte) transform.Transformer {
	switch {
	case len(head) >= 2 && head[0] != 0 && head[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder()
	case len(head) >= 2 && head[0] == 0 && head[1] != 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder()
	}
	return transform.Nop
}

// A newlineNormalizer converts CRLF and CR to LF.
type newlineNormalizer struct {
	r       io.Reader
	afterCR bool // the last byte was CR, so a following LF is dropped
}

// Read implements io.Reader.
func (nn *newlineNormalizer) Read(b []byte) (int, error) {
	n, err := nn.r.Read(b)
	kept := b[:0]
	for _, c := range b[:n] {
		second := nn.afterCR && c == '\n'
		if nn.afterCR = c == '\r'; nn.afterCR {
			c = '\n'
		}
		if !second {
			kept = append(kept, c)
		}
	}
	return len(kept), err
}

// FirstInvalidLine returns the number of the first line that is not valid UTF-8, or 0 if all are. Old editors save
// accented letters in a code page.
func FirstInvalidLine(text []byte) int {
	n := 0
	for line := range bytes.Lines(text) {
		if n++; !utf8.Valid(line) {
			return n
		}
	}
	return 0
}
