// Package textfile reads hand-edited text files in UTF-8, or in UTF-16 with a byte order mark. They may have
// LF, CRLF or CR line endings.
//
// It does not guess code pages. Bytes that are not UTF-8 are passed on for the parser to reject. The caller sets the
// size limit.
package textfile

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Size limits for ReadFile, in bytes.
const (
	SmallLimit = 4 << 20  // configuration, keys, certificates
	LargeLimit = 64 << 20 // user and address lists
)

// CheckEncoding needs minHead bytes, and reads up to maxHead.
const minHead, maxHead = 8, 256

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
	b, err := Read(f, limit)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return b, nil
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
	return b, cmp.Or(err, CheckEncoding(b))
}

// CheckEncoding returns an error for text that Clean cannot decode. Once decoded, a quarter of its first bytes are
// still zero, unlike those of a binary key, but never four in a row, unlike those of gzip.
func CheckEncoding(text []byte) error {
	head := Clean(text[:min(len(text), maxHead)])
	zeros := bytes.Count(head, []byte{0})
	if zeros == 0 || 4*zeros < len(head) || bytes.Contains(head, make([]byte, 4)) {
		return nil
	}
	return errors.New("the text is in UTF-32, or in UTF-16 without a byte order mark; save it as UTF-8")
}

// Clean converts b to UTF-8 with LF line endings. It removes all byte order marks, because concatenated files have
// several.
func Clean(b []byte) []byte {
	b, _ = io.ReadAll(decode(bytes.NewReader(b))) // a bytes.Reader does not fail
	return bytes.ReplaceAll(b, bom, nil)
}

// NewReader returns a reader that converts r to UTF-8 with LF line endings. It returns the error of CheckEncoding.
func NewReader(r io.Reader) io.Reader {
	br := bufio.NewReader(r)
	br.Peek(minHead) // the next read repeats the error
	head, _ := br.Peek(br.Buffered())
	if err := CheckEncoding(head); err != nil {
		return failedReader{err}
	}
	return decode(br)
}

func decode(r io.Reader) io.Reader {
	return &newlineNormalizer{r: transform.NewReader(r, unicode.BOMOverride(transform.Nop))}
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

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
