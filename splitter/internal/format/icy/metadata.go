package icy

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// titled is sound that has titles in between, every so many bytes (ICY). It reads as the sound alone.
type titled struct {
	io.Reader
	every, left int
	tell        func(string)
}

// newTitled returns the sound of an answer.
func newTitled(h http.Header, body io.Reader, tell func(string)) io.Reader {
	every, err := strconv.Atoi(strings.TrimSpace(h.Get("Icy-Metaint")))
	if err != nil || every <= 0 {
		return body
	}
	return &titled{body, every, every, tell}
}

// Read implements io.Reader.
func (t *titled) Read(b []byte) (int, error) {
	if t.left == 0 {
		if err := t.title(); err != nil {
			return 0, err
		}
		t.left = t.every
	}
	n, err := t.Reader.Read(b[:min(len(b), t.left)])
	t.left -= n
	return n, err
}

// title reads what comes between the sound. No bytes mean that nothing has changed.
func (t *titled) title() error {
	var block [1 + 255*16]byte
	if _, err := io.ReadFull(t.Reader, block[:1]); err != nil {
		return err
	}
	b := block[1 : 1+16*int(block[0])]
	if _, err := io.ReadFull(t.Reader, b); err != nil {
		return err
	}
	if title, ok := streamTitle(b); ok {
		t.tell(title)
	}
	return nil
}

// streamTitle reads "StreamTitle='…';StreamUrl='…';". There is no rule for quotes within.
func streamTitle(b []byte) (title string, ok bool) {
	_, b, ok = bytes.Cut(b, []byte("StreamTitle="))
	if !ok {
		return "", false
	}
	b = bytes.TrimPrefix(b, []byte("'"))
	if end := bytes.Index(b, []byte("';Stream")); end >= 0 {
		b = b[:end]
	} else {
		b = bytes.TrimSuffix(bytes.TrimRight(b, "\x00 ;"), []byte("'"))
	}
	return strings.TrimSpace(decode(b)), true
}

// decode returns text whose encoding nobody names: UTF-8 if it can be that, else that of Windows, which is Cyrillic where most
// letters are none of ours.
func decode(b []byte) string {
	if utf8.Valid(b) {
		return string(b)
	}
	ours, others := 0, 0
	for _, c := range b {
		switch {
		case c >= 0xc0:
			others++
		case c|0x20 >= 'a' && c|0x20 <= 'z':
			ours++
		}
	}
	from := charmap.Windows1252
	if others > ours {
		from = charmap.Windows1251
	}
	text, err := from.NewDecoder().Bytes(b)
	if err != nil {
		return strings.ToValidUTF8(string(b), "�")
	}
	return string(text)
}
