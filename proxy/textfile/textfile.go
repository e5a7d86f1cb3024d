// Package textfile reads text that people write, however their editor saved it: with a
// byte-order mark or without, as UTF-8 or UTF-16, with the line ends of Unix, Windows or
// old Macs.
//
// Code pages are not guessed: bytes that are not UTF-8 stay as they are, and parsers say
// what they think of them. Nor is there any limit but the caller's.
package textfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// What may be in a file, in bytes. More is refused before it is parsed.
const (
	SmallLimit = 4 << 20  // configuration, keys, certificates
	LargeLimit = 64 << 20 // users, lists of addresses
)

// mark is a byte-order mark in UTF-8.
var bom = []byte("\uFEFF")

// ReadFile returns a file of at most limit bytes as it is. Clean makes text of it.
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
	return fmt.Errorf("too large: more than the %d MiB that are read", limit>>20)
}

// Read returns all of r as it is, if that is at most limit bytes.
func Read(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(b)) > limit {
		return nil, errTooLarge(limit)
	}
	return b, err
}

// Clean returns text in UTF-8 without byte-order marks, in which each line ends with a
// line feed. Files that were put together have a mark for each of them.
func Clean(b []byte) []byte {
	b, _ = io.ReadAll(NewReader(bytes.NewReader(b))) // memory does not fail
	return bytes.ReplaceAll(b, bom, nil)
}

// NewReader cleans what it reads from r, as it comes.
func NewReader(r io.Reader) io.Reader {
	br := bufio.NewReader(r)
	head, _ := br.Peek(2) // an error comes again
	return &newlineReader{r: transform.NewReader(br, unicode.BOMOverride(guessDecoder(head)))}
}

// unmarked decodes text that has no byte-order mark. Text does not begin with a zero
// byte, so a zero beside a letter is half of a character in UTF-16.
func guessDecoder(head []byte) transform.Transformer {
	switch {
	case len(head) == 2 && head[0] != 0 && head[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder()
	case len(head) == 2 && head[0] == 0 && head[1] != 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder()
	}
	return transform.Nop
}

// A lines is a reader in which each line ends with a line feed.
type newlineReader struct {
	r       io.Reader
	afterCR bool // the last byte was a carriage return: a line feed behind it is none of its own
}

// Read implements io.Reader.
func (l *newlineReader) Read(b []byte) (int, error) {
	n, err := l.r.Read(b)
	kept := b[:0]
	for _, c := range b[:n] {
		second := l.afterCR && c == '\n'
		if l.afterCR = c == '\r'; l.afterCR {
			c = '\n'
		}
		if !second {
			kept = append(kept, c)
		}
	}
	return len(kept), err
}

// Foreign is the number of the first line that is not UTF-8; 0 if there is none. Old
// editors save accents so.
func FirstInvalidLine(text []byte) int {
	n := 0
	for line := range bytes.Lines(text) {
		if n++; !utf8.Valid(line) {
			return n
		}
	}
	return 0
}
