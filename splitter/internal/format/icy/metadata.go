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

// metadataStripper removes the ICY metadata blocks that a server inserts after every interval bytes of audio.
type metadataStripper struct {
	io.Reader
	interval, remaining int
	onTitle             func(string)
}

// newMetadataReader returns a reader of the audio in body. It is body itself if there is no Icy-Metaint header.
func newMetadataReader(h http.Header, body io.Reader, onTitle func(string)) io.Reader {
	interval, err := strconv.Atoi(strings.TrimSpace(h.Get("Icy-Metaint")))
	if err != nil || interval <= 0 {
		return body
	}
	return &metadataStripper{body, interval, interval, onTitle}
}

// Read implements io.Reader.
func (m *metadataStripper) Read(b []byte) (int, error) {
	if m.remaining == 0 {
		if err := m.readMetadata(); err != nil {
			return 0, err
		}
		m.remaining = m.interval
	}
	n, err := m.Reader.Read(b[:min(len(b), m.remaining)])
	m.remaining -= n
	return n, err
}

// readMetadata reads one metadata block. An empty block means that the title has not changed.
func (m *metadataStripper) readMetadata() error {
	var block [1 + 255*16]byte
	if _, err := io.ReadFull(m.Reader, block[:1]); err != nil {
		return err
	}
	b := block[1 : 1+16*int(block[0])]
	if _, err := io.ReadFull(m.Reader, b); err != nil {
		return err
	}
	if title, ok := parseStreamTitle(b); ok {
		m.onTitle(title)
	}
	return nil
}

// parseStreamTitle extracts the title from "StreamTitle='…';StreamUrl='…';". Quotes in the title are not escaped.
func parseStreamTitle(b []byte) (title string, ok bool) {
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
	return strings.TrimSpace(decodeText(b)), true
}

// decodeText converts text in an undeclared encoding to UTF-8. Invalid UTF-8 is read as Windows-1251 if most letters
// are not ASCII, and as Windows-1252 otherwise.
func decodeText(b []byte) string {
	if utf8.Valid(b) {
		return string(b)
	}
	ascii, high := 0, 0
	for _, c := range b {
		switch {
		case c >= 0xc0:
			high++
		case c|0x20 >= 'a' && c|0x20 <= 'z':
			ascii++
		}
	}
	from := charmap.Windows1252
	if high > ascii {
		from = charmap.Windows1251
	}
	text, _ := from.NewDecoder().Bytes(b) // a code page decodes any bytes
	return string(text)
}
