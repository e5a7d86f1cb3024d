package wire

import (
	"bufio"
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// NewLenientReader returns a Reader for what a server sends. It reads as players do: a status line
// may be of any version, lines that are no field are passed over, and so is what is left where a body
// is longer than it says. Viewers' requests are not for it: a gate has to see the same message as
// whoever is behind it.
func NewLenientReader(br *bufio.Reader) *Reader { return &Reader{br: br, lenient: true} }

// Resume has a lenient Reader go on with another stream of bytes; begun tells whether a message has been
// read from that before. What does not even begin with one is not RTSP.
func (r *Reader) Resume(begun bool) { r.begun = begun }

// looseStatus reads a status line for its code alone.
func parseStatusLenient(s string) (msg any, h *Header, body *[]byte, err error) {
	proto, rest, _ := strings.Cut(s, " ")
	rest = strings.TrimLeft(rest, " \t")
	digits := leadingDigits(rest)
	code, err := strconv.Atoi(digits)
	if err != nil || code < 100 || code > 999 {
		return nil, nil, nil, fmt.Errorf("%w: status line %.40q", ErrMalformed, s)
	}
	res := &Response{Proto: proto, Code: code, Phrase: stripControl(rest[len(digits):])}
	return res, &res.Header, &res.Body, nil
}

// addLoosely adds a line of a header, or makes the field before it longer.
func (h *Header) addLenient(line []byte) {
	name, value, ok := bytes.Cut(line, []byte(":"))
	switch key := trim(name); {
	case line[0] == ' ' || line[0] == '\t':
		if text := stripControl(string(line)); len(*h) > 0 && text != "" {
			last := &(*h)[len(*h)-1]
			last.Value = strings.TrimLeft(last.Value+" "+text, " ")
		}
	case ok && isToken(key):
		h.Add(key, stripControl(string(value)))
	}
}

// settleLength leaves one Content-Length, as it should be written. Where two of them differ nobody
// knows where the message ends.
func (h *Header) normalizeContentLength() error {
	found := ""
	for i := 0; i < len(*h); i++ {
		f := &(*h)[i]
		if !strings.EqualFold(f.Name, "Content-Length") {
			continue
		}
		digits := leadingDigits(f.Value)
		if found != "" && digits != "" && digits != found {
			return fmt.Errorf("%w: Content-Length %s and %s", ErrMalformed, found, digits)
		}
		if found != "" || digits == "" {
			*h = slices.Delete(*h, i, i+1)
			i--
			continue
		}
		f.Value, found = digits, digits
	}
	return nil
}

func leadingDigits(s string) string {
	return s[:len(s)-len(strings.TrimLeft(s, "0123456789"))]
}

// printable is text without control bytes, which would break the line that it is repeated in. All other
// bytes stay: a URL need not be UTF-8.
func stripControl(s string) string {
	control := func(c byte) bool { return c < ' ' && c != '\t' || c == 0x7f }
	return strings.Trim(string(slices.DeleteFunc([]byte(s), control)), " \t")
}
